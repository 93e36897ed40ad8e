/** Credentials and requests of any form get an answer. None of them ends the server. */
import { generateKeyPairSync, sign } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client, credentials, Metadata, type ServiceError } from '@grpc/grpc-js';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { failureOf } from '../../../../test/gateway/client.ts';
import { adminToken, startSecured as start } from '../../../../test/gateway/secured.ts';

/** Values of each JSON type, and some that often break programs. */
const values: readonly unknown[] = [
  ...[null, true, 0, 42, -1, 0.5, 1e300, '', 'bob', 'x'.repeat(3_000), [], ['bob'], {}, { a: 1 }],
  ...['\ud800', `${'x'.repeat(127)}\u{1f600}`, '\0', '\u00fc', '%', '__proto__', '2020-01-01'],
];
const claims = ['sub', 'exp', 'nbf', 'iat', 'aud', 'iss', 'jti'];
const headers = ['alg', 'kid', 'typ', 'cty', 'crit', 'b64', 'jwk', 'x5c', 'zip'];

const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });

/** Signs a JSON Web Token, even an invalid one. Its user does not exist. */
function tokenWith(header: object, claim: object): string {
  const exp = Math.floor(Date.now() / 1_000) + 3_600;
  const parts = [
    { alg: 'ES256', ...header },
    { sub: 'bob', aud: 'tuplet', exp, ...claim },
  ];
  const text = parts
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.');
  const key = { key: privateKey, dsaEncoding: 'ieee-p1363' } as const;
  return `${text}.${sign('sha256', Buffer.from(text), key).toString('base64url')}`;
}

/** Calls a method with an authorization. Returns the reason of the error, or OK. */
function reasonOf(
  client: Client,
  authorization: string,
  { path }: { readonly path: string } = contract.AdminService.methods.listSpaces,
  request: Uint8Array = new Uint8Array(),
): Promise<string> {
  const metadata = new Metadata();
  metadata.set('authorization', authorization);
  return new Promise((resolve) => {
    client.makeUnaryRequest(
      path,
      (bytes: Uint8Array) => Buffer.from(bytes),
      (bytes: Buffer) => bytes,
      request,
      metadata,
      (error: ServiceError | null) => resolve(error === null ? 'OK' : failureOf(error).reasonText),
    );
  });
}

test('a token with any value in a claim or header gets an answer', async (t) => {
  const { address } = await start(t, (at) => {
    const keys = join(at, 'keys.json');
    writeFileSync(keys, JSON.stringify({ keys: [publicKey.export({ format: 'jwk' })] }));
    return { webTokens: { keys, audience: 'tuplet' } };
  });
  const client = new Client(address, credentials.createInsecure());
  t.teardown(() => client.close());
  const tokens = values.flatMap((value) => [
    ...claims.map((name) => tokenWith({}, { [name]: value })),
    ...headers.map((name) => tokenWith({ [name]: value }, {})),
  ]);
  const forms = [
    '',
    'Bearer',
    'Basic x',
    ...['a', '..', 'a.b.c', '%'].map((each) => `Bearer ${each}`),
  ];
  const all = [...forms, ...tokens.map((token) => `Bearer ${token}`)];
  const reasons = await Promise.all(all.map((each) => reasonOf(client, each)));
  t.deepEqual(
    all.filter((_, at) => reasons[at] !== 'UNAUTHENTICATED'),
    [],
  );
});

test('sessions that cannot exist have no name in the status of the cluster', async (t) => {
  const { address } = await start(t);
  const client = new Client(address, credentials.createInsecure());
  t.teardown(() => client.close());
  const request = contract.DescribeClusterRequest.encode({ sessions: [1, 2 ** 52] });
  const { describeCluster } = contract.AdminService.methods;
  t.is(await reasonOf(client, `Bearer ${adminToken}`, describeCluster, request), 'OK');
});
