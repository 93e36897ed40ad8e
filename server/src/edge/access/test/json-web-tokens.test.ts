import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { exportJWK, generateKeyPair, type JWK, type JWTPayload, SignJWT } from 'jose';
import { isFailure } from '../../../schema/failure.ts';
import { JsonWebTokens } from '../json-web-tokens.ts';

interface Signer {
  readonly jwk: JWK;
  sign(claims?: JWTPayload): Promise<string>;
}

/** A key of an identity provider. `kid`: its name in the key set and in tokens. */
async function signer(kid?: string): Promise<Signer> {
  const { publicKey, privateKey } = await generateKeyPair('ES256');
  const name = kid === undefined ? {} : { kid };
  const exp = Math.floor(Date.now() / 1_000) + 3_600;
  return {
    jwk: { ...(await exportJWK(publicKey)), ...name },
    sign: (claims) =>
      new SignJWT({ sub: 'alice', aud: 'tuplet', exp, ...claims })
        .setProtectedHeader({ alg: 'ES256', ...name })
        .sign(privateKey),
  };
}

/** An identity provider. It fails while `signers` is undefined. */
async function provider(t: ExecutionContext, signers: readonly Signer[] | undefined) {
  const state = { signers, requests: 0 };
  const server = createServer((_, response) => {
    state.requests += 1;
    if (state.signers === undefined) response.writeHead(503).end();
    else response.end(JSON.stringify({ keys: state.signers.map(({ jwk }) => jwk) }));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close());
  const keys = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const tokens = new JsonWebTokens({ keys, audience: 'tuplet' }, () => undefined);
  return { state, tokens };
}

/** The user of a token, or the reason why it is rejected. */
async function userOf(tokens: JsonWebTokens, token: Promise<string>): Promise<string> {
  const known = await tokens.verify(await token);
  return isFailure(known) ? known.reason : known.user;
}

test('a new key of the identity provider is accepted at once, and so are keys without a name', async (t) => {
  for (const names of [
    ['one', 'two'],
    [undefined, undefined],
    ['same', 'same'],
  ]) {
    const [first, second] = await Promise.all(names.map(signer));
    if (first === undefined || second === undefined) return t.fail();
    const { state, tokens } = await provider(t, [first]);
    t.is(await userOf(tokens, first.sign()), 'alice');
    state.signers = [first, second];
    t.is(await userOf(tokens, second.sign()), 'alice');
    t.is(await userOf(tokens, first.sign()), 'alice');
    state.signers = [second];
    t.is(await userOf(tokens, second.sign()), 'alice');
  }
});

test('while the identity provider is unreachable, known keys stay valid and others are not the fault of the caller', async (t) => {
  const [known, other] = [await signer('known'), await signer('other')];
  const { state, tokens } = await provider(t, undefined);
  t.is(await userOf(tokens, known.sign()), 'AUTHENTICATION_UNAVAILABLE');
  state.signers = [known];
  let outcome = await tokens.verify(await known.sign());
  // Like a client, repeat the call after the pause in the error.
  while (isFailure(outcome) && outcome.retryMs !== undefined) {
    await pause(outcome.retryMs);
    outcome = await tokens.verify(await known.sign());
  }
  t.like(outcome, { user: 'alice' });
  state.signers = undefined;
  t.is(await userOf(tokens, other.sign()), 'AUTHENTICATION_UNAVAILABLE');
  const { now } = Date;
  t.teardown(() => {
    Date.now = now;
  });
  // jose forgets keys after 10 minutes by default.
  Date.now = () => now() + 3_600_000;
  t.is(await userOf(tokens, known.sign()), 'alice');
});

test('tokens are valid if the clock of the identity provider differs by some seconds', async (t) => {
  const key = await signer();
  const { tokens } = await provider(t, [key]);
  const now = Math.floor(Date.now() / 1_000);
  t.is(await userOf(tokens, key.sign({ nbf: now + 15, iat: now + 15 })), 'alice');
  t.is(await userOf(tokens, key.sign({ exp: now - 5 })), 'alice');
  const message = 'the JSON Web Token is invalid: it has expired';
  t.like(await tokens.verify(await key.sign({ exp: now - 60 })), { message });
});

test('forged tokens share the requests to the identity provider', async (t) => {
  const [key, forger] = [await signer('a'), await signer('b')];
  const { state, tokens } = await provider(t, [key]);
  const forged = Array.from({ length: 200 }, () => userOf(tokens, forger.sign()));
  t.deepEqual(new Set(await Promise.all(forged)), new Set(['UNAUTHENTICATED']));
  t.true(state.requests <= 3, `${state.requests} requests`);
  t.is(await userOf(tokens, key.sign()), 'alice');
});

test('a changed file with keys is used for new tokens, and an invalid one does not replace it', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-keys-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const keys = join(folder, 'keys.json');
  const [first, second] = [await signer(), await signer()];
  const store = ({ jwk }: Signer): void => writeFileSync(keys, JSON.stringify({ keys: [jwk] }));
  store(first);
  const problems: string[] = [];
  const tokens = new JsonWebTokens({ keys, audience: 'tuplet' }, (text) => problems.push(text));
  t.is(await userOf(tokens, first.sign()), 'alice');
  store(second);
  t.is(await userOf(tokens, second.sign()), 'alice');
  t.is(await userOf(tokens, first.sign()), 'UNAUTHENTICATED');
  t.deepEqual(problems, []);
  writeFileSync(keys, 'a secret');
  t.is(await userOf(tokens, second.sign()), 'alice');
  t.is(await userOf(tokens, first.sign()), 'AUTHENTICATION_UNAVAILABLE');
  t.regex(
    problems.join(),
    /^cannot read a JSON Web Key Set from .*; the previous keys stay valid$/,
  );
  t.notRegex(problems.join(), /secret/);
  t.throws(() => new JsonWebTokens({ keys, audience: 'tuplet' }, t.fail), {
    message: /does not contain JSON/,
  });
});
