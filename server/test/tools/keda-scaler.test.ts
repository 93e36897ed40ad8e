/** Asks the scaler as KEDA does, with a gRPC client and codecs that share no code with it. */
import { on } from 'node:events';
import { credentials, Client as GrpcClient, status } from '@grpc/grpc-js';
import test, { type ExecutionContext } from 'ava';
import protobuf from 'protobufjs';
import { parseTemplate } from '../../src/cli/language/parse.ts';
import { type ScalerOptions, startScaler } from '../../src/cli/scaler/keda-scaler.ts';
import { startTestNode } from '../../src/lifecycle/test-node.ts';
import { Authority } from '../transport/authority.ts';

const { root } = protobuf.parse(`
syntax = "proto3";
message Ref { string name = 1; string namespace = 2; map<string, string> metadata = 3; }
message MetricsRequest { Ref ref = 1; string name = 2; }
message Activity { bool result = 1; }
message Metric { string name = 1; int64 whole = 2; double float = 3; }
message Metrics { repeated Metric metrics = 1; }`);

const encoder = (name: string) => (value: object) =>
  Buffer.from(root.lookupType(name).encode(value).finish());
const decoder = (name: string) => (bytes: Buffer) => {
  const type = root.lookupType(name);
  return type.toObject(type.decode(bytes), { longs: Number, defaults: true });
};
const service = '/externalscaler.ExternalScaler';
const metrics = (value: number) => ({
  metrics: [{ name: 'tuplet-jobs', whole: value, float: value }],
});

function refOf(metadata: Record<string, string>): object {
  const usual = {
    scalerAddress: 'a:1',
    space: 'default',
    template: 'mail,...',
    jobsPerReplica: '5',
  };
  return { name: 'mailer', namespace: 'shop', metadata: { ...usual, ...metadata } };
}

async function start(
  t: ExecutionContext,
  tls?: ScalerOptions['tls'],
  its = credentials.createInsecure(),
) {
  const node = await startTestNode();
  const client = await node.connect();
  const allowed = [parseTemplate('mail, "urgent", ...')];
  const scaler = await startScaler(client, { listen: '127.0.0.1:0', allowed, tls });
  const keda = new GrpcClient(`127.0.0.1:${scaler.port}`, its, {
    'grpc.ssl_target_name_override': 'scaler',
  });
  t.teardown(() => {
    keda.close();
    scaler.close();
    return node.close();
  });
  const call = (method: string, request: string, response: string, value: object) =>
    new Promise((resolve, reject) => {
      const path = `${service}/${method}`;
      keda.makeUnaryRequest(path, encoder(request), decoder(response), value, (error, answer) =>
        error ? reject(error) : resolve(answer),
      );
    });
  return {
    client,
    space: client.space('default'),
    isActive: (its = {}) => call('IsActive', 'Ref', 'Activity', refOf(its)),
    spec: (its = {}) => call('GetMetricSpec', 'Ref', 'Metrics', refOf(its)),
    count: (its = {}) =>
      call('GetMetrics', 'MetricsRequest', 'Metrics', { ref: refOf(its), name: 'tuplet-jobs' }),
    stream: (its = {}) => {
      const path = `${service}/StreamIsActive`;
      const stream = keda.makeServerStreamRequest(
        path,
        encoder('Ref'),
        decoder('Activity'),
        refOf(its),
      );
      stream.on('error', () => undefined);
      return on(stream, 'data');
    },
  };
}

test('KEDA gets the number of ready and claimed jobs that match its template', async (t) => {
  const { space, isActive, spec, count } = await start(t);
  await space.write(['other']);
  await space.write(['mail', 'later'], { delayMs: 3_600_000 });
  t.deepEqual([await isActive(), await count()], [{ result: false }, metrics(0)]);
  await space.write(['mail', 'urgent']);
  await space.claim(['mail', 'urgent']);
  t.deepEqual(await isActive(), { result: true });
  await space.writeMany(Array(200).fill(['mail', 'plain']));
  t.deepEqual([await spec(), await count()], [metrics(5), metrics(201)]);
});

test('KEDA gets no jobs that a limit holds back', async (t) => {
  const { space, count } = await start(t);
  await space.define('mail', { concurrency: { total: 3 } });
  await space.writeMany([...Array(200).fill(['mail', 'plain']), ['other']]);
  await space.claim(['mail', 'plain']);
  t.deepEqual(await count(), metrics(3));
});

test('a stream tells KEDA when the first job comes and the last one goes', async (t) => {
  const { space, stream } = await start(t);
  const answers = stream();
  t.deepEqual((await answers.next()).value, [{ result: false }]);
  const written = await space.write(['mail']);
  t.deepEqual((await answers.next()).value, [{ result: true }]);
  await space.delete(written);
  t.deepEqual((await answers.next()).value, [{ result: false }]);
});

test('a template that would reveal the content of jobs must be allowed', async (t) => {
  const { space, count, isActive, stream } = await start(t);
  await space.write(['mail', 'urgent']);
  for (const template of ['mail,urgent,...', 'mail,?string', 'mail,*;sms,?int', '...'])
    t.deepEqual(await count({ template }), metrics(1));
  const denied = { code: status.PERMISSION_DENIED, message: /--allow/ };
  for (const template of [
    'mail,^u',
    'mail,urgent',
    '^m,...',
    'a;mail,>t',
    'mail,{k: 1}',
    'a,[x]',
  ]) {
    await t.throwsAsync(count({ template }), denied);
    await t.throwsAsync(isActive({ template }), denied);
    await t.throwsAsync(stream({ template }).next(), denied);
  }
});

test('a mistake or a failure is an error, and never a count of 0', async (t) => {
  const { client, count } = await start(t);
  const code = status.INVALID_ARGUMENT;
  await t.throwsAsync(count({ space: '' }), { code, message: /lacks "space"/ });
  await t.throwsAsync(count({ jobsPerReplica: '0' }), { code, message: /got "0"/ });
  await t.throwsAsync(count({ template: 'mail,?text' }), { code, message: /unknown kind/ });
  await t.throwsAsync(count({ template: 'a;a;a;a;a;a;a;a;a' }), { code });
  await t.throwsAsync(count({ template: 'a'.repeat(20_000) }), { code: status.RESOURCE_EXHAUSTED });
  await t.throwsAsync(count({ space: 'missing' }), { code: status.NOT_FOUND });
  await client.close();
  await t.throwsAsync(count());
});

test('with TLS, only a caller with a certificate of the CA gets an answer', async (t) => {
  const [ours, other] = [Authority.for(t), Authority.for(t)];
  const own = ours.certificates('scaler', { names: 'DNS:scaler' });
  const tls = {
    ca: Buffer.from(own.authority),
    cert: Buffer.from(own.certificate),
    key: Buffer.from(own.key),
  };
  const signedBy = (authority: Authority) => {
    const { key, certificate } = authority.certificates('keda');
    return credentials.createSsl(tls.ca, Buffer.from(key), Buffer.from(certificate));
  };
  t.deepEqual(await (await start(t, tls, signedBy(ours))).count(), metrics(0));
  for (const its of [signedBy(other), credentials.createSsl(tls.ca), credentials.createInsecure()])
    await t.throwsAsync((await start(t, tls, its)).count(), { code: status.UNAVAILABLE });
});

test('callers cannot make the servers count more than 100 times at once', async (t) => {
  const { client, count } = await start(t);
  let answer = (_: number): void => {};
  const counted = new Promise<number>((resolve) => {
    answer = resolve;
  });
  Object.assign(client, { space: () => ({ definitions: async () => [], count: () => counted }) });
  const calls = Array.from({ length: 101 }, () => count());
  await t.throwsAsync(Promise.race(calls), { code: status.RESOURCE_EXHAUSTED });
  answer(7);
  await Promise.allSettled(calls);
  t.deepEqual(await count(), metrics(7));
});
