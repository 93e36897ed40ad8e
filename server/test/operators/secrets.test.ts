/** What the log must never contain. */
import { createPrivateKey, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { connect as openHttp2 } from 'node:http2';
import { join } from 'node:path';
import { credentials, type ServiceError } from '@grpc/grpc-js';
import { type Client, Timestamp } from '@tuplet/client';
import { createToken, type Role } from '@tuplet/client/admin';
import type * as contract from '@tuplet/proto/contract';
import { omitIpServerName } from '@tuplet/proto/grpc-internals';
import test from 'ava';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';
import { Heard } from '../cluster/heard.ts';
import { BareClient, failureOf, methods } from '../gateway/client.ts';
import { connect } from '../patient-client.ts';
import { runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { tuple } from '../router/bench.ts';
import { Authority } from '../transport/authority.ts';

const space = 'default';
const linesMin = 10_000;

/** A secret as text, in hex, and in base64 at each of the three places where it can begin. */
function formsOf(secret: string | Buffer): readonly string[] {
  const bytes = Buffer.from(secret);
  const hex = bytes.toString('hex');
  const encoded = [0, 1, 2].flatMap((before) => {
    const whole = Buffer.concat([Buffer.alloc(before), bytes]);
    // The first and the last characters also depend on what is next to the secret.
    const of = (encoding: 'base64' | 'base64url'): string =>
      whole
        .toString(encoding)
        .replace(/=+$/, '')
        .slice(before === 0 ? 0 : 4, -1);
    return [of('base64'), of('base64url')];
  });
  const text = typeof secret === 'string' ? [secret] : [];
  return [...text, hex, hex.toUpperCase(), ...encoded];
}

function isIn(log: string, secret: string | Buffer): boolean {
  return formsOf(secret).some((form) => log.includes(form));
}

/** The private number of a key file, and the lines of the file that contain it. */
function keySecrets(file: string): readonly (string | Buffer)[] {
  const pem = readFileSync(file, 'utf8');
  const { d = '' } = createPrivateKey(pem).export({ format: 'jwk' });
  // The first line of the content is the same for all keys of this kind.
  return [Buffer.from(d, 'base64url'), ...pem.trim().split('\n').slice(2, -1)];
}

/** Tokens of a user: one that works, one that has expired, and one that was deleted. */
async function tokensOf(admin: Client, name: string) {
  const [valid, expired, deleted] = [createToken(), createToken(), createToken()];
  const expiresAt = new Timestamp(1_600_000_000);
  const role: Role = {
    ...{ name: 'reader', admin: false },
    grants: [{ spaces: '*', rights: ['read'] }],
  };
  const tokens = [{ hash: valid.hash }, { hash: expired.hash, expiresAt }];
  for (const more of [[{ hash: deleted.hash }], []])
    await admin.admin.changeAccess(() => ({
      roles: [role],
      users: [
        { name, roles: ['reader'], tokens: [...tokens, ...more] },
        { name: 'client', roles: ['reader'], tokens: [] },
        { name: 'revoked', roles: ['reader'], tokens: [] },
      ],
    }));
  return { valid: valid.token, expired: expired.token, deleted: deleted.token };
}

/** Opens and closes sessions, each of which leaves a line in the log. */
async function fillLog(client: BareClient, name: string): Promise<void> {
  const exchange = client.exchange();
  const batch = 1_000;
  for (let lines = 0; lines < linesMin; lines += batch) {
    const callIds = Array.from({ length: batch }, (_, at) => 2 * lines + at + 1);
    const opening = { kind: 'openSession', value: { name } } as const;
    exchange.send(...callIds.map((callId) => ({ callId, request: opening })));
    const closing: contract.CallInit[] = [];
    for (const callId of callIds) {
      const reply = await exchange.reply(callId);
      if (reply?.kind !== 'openSession') throw new Error(`no session: ${JSON.stringify(reply)}`);
      const request = { kind: 'closeSession', value: reply.value } as const;
      closing.push({ callId: callId + batch, request });
    }
    exchange.send(...closing);
    for (const { callId = 0 } of closing) await exchange.reply(callId);
  }
  exchange.stream.end();
}

/** JSON Web Tokens, and the private number of the key that has signed them. */
async function webTokensFor(keysFile: string) {
  const { publicKey, privateKey } = await generateKeyPair('ES256', { extractable: true });
  writeFileSync(keysFile, JSON.stringify({ keys: [await exportJWK(publicKey)] }));
  const signed = (endsIn: string): Promise<string> =>
    new SignJWT({ sub: 'alice', aud: 'tuplet' })
      .setProtectedHeader({ alg: 'ES256' })
      .setExpirationTime(endsIn)
      .sign(privateKey);
  const [valid, expired] = [await signed('1h'), await signed('-1h')];
  const forged = `${valid.slice(0, valid.lastIndexOf('.'))}.${randomBytes(64).toString('base64url')}`;
  const { d = '' } = await exportJWK(privateKey);
  return { valid, expired, forged, key: Buffer.from(d, 'base64url') };
}

/** Makes a call with an authorization that grpc-js cannot read. Resolves when it is answered. */
async function sendBroken(url: string, ca: Buffer, authorization: string): Promise<void> {
  const session = openHttp2(url, { ca });
  const headers = { ':method': 'POST', ':path': methods.count.path, authorization };
  const call = session.request({ ...headers, 'content-type': 'application/grpc' });
  await once(call, 'response');
  session.destroy();
}

/** Why a client without the right to write cannot count, either. Empty: it can. */
async function reasonOf(client: BareClient): Promise<string> {
  const writing = client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  const rejection = await writing.then(() => 'written', reasonIn);
  const problem = await client.call(methods.count, { space }).then(() => '', reasonIn);
  return rejection === (problem || 'PERMISSION_DENIED') ? problem : `${rejection}, ${problem}`;
}

function reasonIn(error: ServiceError): string {
  return failureOf(error).reasonText;
}

test('10,000 lines of the debug log contain no token and no key, valid or not', async (t) => {
  const by = Authority.for(t);
  const other = Authority.for(t);
  const fileOf = (name: string): string => join(by.folder, name);
  const [adminToken, wrong] = [randomBytes(20).toString('hex'), randomBytes(20).toString('hex')];
  writeFileSync(fileOf('admin-token'), adminToken);
  const webTokens = await webTokensFor(fileOf('keys.json'));
  const certificates = {
    server: by.sign('server', { names: 'IP:127.0.0.1,DNS:localhost' }),
    valid: by.sign('client'),
    revoked: by.sign('revoked'),
    expired: by.sign('old', { valid: ['20200101000000Z', '20200201000000Z'] }),
    wrong: other.sign('client'),
  };
  copyFileSync(by.file, fileOf('authorities.pem'));
  appendFileSync(fileOf('authorities.pem'), by.revoke('revoked'));
  const log = new Heard();
  const { certificate, key } = certificates.server;
  const server = await ServerProcess.start({
    arguments: [
      ...['--partitions', '2', '--log-level', 'debug', '--slow', '1ms'],
      ...['--client-tls-cert', certificate, '--client-tls-key', key, '--client-auth', 'optional'],
      ...['--client-tls-ca', fileOf('authorities.pem'), '--jwt-keys', fileOf('keys.json')],
      ...['--admin-token-file', fileOf('admin-token')],
    ],
    log: (text) => log.add(text),
  });
  t.teardown(() => server.dispose());
  const tls = { ca: readFileSync(by.file) };
  await using admin = await connect(`tuplets://${server.address}`, { tls, token: adminToken });
  const tokens = await tokensOf(admin, 'alice');
  const clientWith = (token?: string, files?: { certificate: string; key: string }): BareClient => {
    const own =
      files === undefined ? [] : [files.key, files.certificate].map((f) => readFileSync(f));
    const address = server.address.replace('127.0.0.1', 'localhost');
    const client = new BareClient(
      address,
      token,
      omitIpServerName(credentials.createSsl(tls.ca, ...own)),
    );
    t.teardown(() => client.close());
    return client;
  };
  for (const token of [tokens.valid, webTokens.valid]) t.is(await reasonOf(clientWith(token)), '');
  t.is(await reasonOf(clientWith(undefined, certificates.valid)), '');
  const invalid = [tokens.expired, tokens.deleted, webTokens.expired, webTokens.forged, wrong];
  for (const token of invalid) t.is(await reasonOf(clientWith(token)), 'UNAUTHENTICATED');
  for (const files of [certificates.expired, certificates.wrong, certificates.revoked])
    t.is(await reasonOf(clientWith(undefined, files)), 'UNAUTHENTICATED');
  await sendBroken(`https://${server.address}`, tls.ca, `Bearer ${adminToken}\u00ff`);
  // Only administrators can open so many sessions within a minute.
  await fillLog(clientWith(adminToken), 'a name that is in the log');
  t.is(await server.stop(), 0);

  const { text } = log;
  t.true(text.split('\n').length > linesMin);
  t.true(isIn(text, 'a name that is in the log'), 'the search finds what is there');
  const keys = Object.values(certificates).flatMap((files) => keySecrets(files.key));
  const secrets = [
    adminToken,
    wrong,
    ...Object.values(tokens),
    ...Object.values(webTokens),
    ...keys,
  ];
  for (const [at, secret] of secrets.entries()) t.false(isIn(text, secret), `secret ${at}`);
});

test('a start that fails because of the wrong file does not show its content', async (t) => {
  const by = Authority.for(t);
  const secret = randomBytes(20).toString('hex');
  const file = join(by.folder, 'admin-token');
  writeFileSync(file, secret);
  const { certificate } = by.sign('server');
  for (const [flags, message] of [
    [['--admin-token-file', file, '--jwt-keys', file], /cannot read a JSON Web Key Set/],
    [['--client-tls-cert', certificate, '--client-tls-key', file], /key/],
    [['--config', file], /admin-token/],
  ] as const) {
    const { code, said } = await runCommand(['serve', '--data', join(by.folder, 'data'), ...flags]);
    t.not(code, 0);
    t.regex(said.join('\n'), message);
    // Errors of parsers quote a few characters.
    t.false(said.join('\n').includes(secret.slice(0, 6)), said.join('\n'));
  }
});
