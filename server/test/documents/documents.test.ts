/**
 * Kills the processes of client/examples/documents.ts and their server. A provider and a receiver of
 * webhooks keep their own books.
 */
import { createHash, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import { connect, t as m, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { Example } from '../example.ts';
import { ServerProcess } from '../process/server-process.ts';
import { repositoryRoot } from '../repository.ts';

const kills = 20;
const serverKills = [4, 10, 16];
/** These two must match the example. */
const chunkLength = 8_000;
const batchSize = 5;
const states = ['ready', 'handed', 'claimed', 'delayed', 'waiting', 'dead'] as const;

interface Webhook {
  readonly key: string;
  readonly tenant: string;
  readonly name: string;
  readonly version: number;
  readonly vectors: string[];
  readonly at: number;
}

/** The books. A path is `tenant/name/version`, and a place is `path#chunk`. */
const calls: { at: number; places: string[] }[] = [];
const rejected = { busy: 0, tooFast: 0, stuck: 0 };
const webhooks: Webhook[] = [];
const announced = new Set<string>();
/** `endedAt`: when the service confirmed a newer version, or the deletion of the tenant. */
const uploads = new Map<string, { chunks: string[]; endedAt?: number }>();
const newest = new Map<string, number>();
const deletedAt = new Map<string, number>();
/** The processes of the service that listen. */
const services: { example: Example; url: string }[] = [];

/** The largest document gets 1,536 floats for each chunk, as from real providers. */
const vectorOf = (chunk: string) =>
  createHash('shake256', { outputLength: chunk.includes('largest') ? 6_144 : 48 })
    .update(chunk)
    .digest('base64');
/** Each chunk begins with its place, so that the provider can tell the chunks apart. */
const chunksOf = (path: string, bytes: number) =>
  Array.from({ length: Math.ceil(bytes / chunkLength) }, (_, at) =>
    `${path}#${at} `.padEnd(Math.min(chunkLength, bytes - at * chunkLength), 'lorem ipsum\n'),
  );

/** The test's timeout ends this wait. */
async function until(isMet: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await isMet())) await pause(50);
}

async function serve<Body>(
  t: ExecutionContext,
  handle: (body: Body, to: ServerResponse) => unknown,
): Promise<string> {
  const server = createServer(async (request, response) => {
    const body = await json(request).catch(() => undefined); // the sender was killed
    if (body !== undefined) await handle(body as Body, response);
  }).listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** The provider. Rejects every 15th request, and those beyond 25 a second. */
async function embed(chunks: string[], response: ServerResponse): Promise<unknown> {
  const at = performance.now();
  const isTooFast = at - (calls.at(-25)?.at ?? -1_000) < 1_000;
  const places = chunks.map((chunk) => chunk.slice(0, chunk.indexOf(' ')));
  // These versions can never be finished, so the service must stop their work.
  const isStuck = places.some((place) => /stuck\d*\/1#20$/.test(place));
  if (isTooFast || isStuck || (calls.length + rejected.busy) % 15 === 14) {
    rejected[isTooFast ? 'tooFast' : isStuck ? 'stuck' : 'busy'] += 1;
    return response.writeHead(429, { 'retry-after': '1' }).end();
  }
  calls.push({ at, places });
  await pause(randomInt(10, 60));
  return response.end(JSON.stringify(chunks.map(vectorOf)));
}

async function receive(webhook: Webhook, response: ServerResponse): Promise<void> {
  webhooks.push({ ...webhook, at: performance.now() });
  await pause(randomInt(50, 300));
  response.end();
}

/** Repeats a request until a process confirms it. It ends the other uploads with this prefix. */
async function send(path: string, init: RequestInit, prefix?: string): Promise<void> {
  await until(async () => {
    const url = services[randomInt(services.length || 1)]?.url;
    return (await fetch(`${url}/${path}`, init).catch(() => undefined))?.ok === true;
  });
  for (const [other, upload] of uploads)
    if (prefix && other.startsWith(prefix) && other !== path) upload.endedAt ??= performance.now();
}

async function upload(document: string, bytes: number): Promise<void> {
  const version = (newest.get(document) ?? 0) + 1;
  const path = `${document}/${version}`;
  const chunks = chunksOf(path, bytes);
  newest.set(document, version);
  uploads.set(path, { chunks });
  await send(path, { method: 'PUT', body: chunks.join('') }, `${document}/`);
}

/** What the tenants do between two kills. */
async function play(round: number): Promise<void> {
  const tenant = round < 12 && round % 3 === 0 ? `gone${Math.floor(round / 6)}` : `t${round % 2}`;
  const large = `${tenant}/${round % 4 === 2 ? 'stuck' : 'large'}${round}`;
  await upload(`${tenant}/small`, randomInt(1, 10) * 7_900);
  await upload(large, 200_000);
  if (round % 4 === 2) await pause(randomInt(1_000)).then(() => upload(large, 150_000));
  // A late copy of an old request must not replace a newer version.
  if (round === 14) await send(`${large}/1`, { method: 'PUT', body: 'late copy' });
  if (round !== 3 && round !== 9) return;
  await until(() => webhooks.some((webhook) => webhook.tenant === tenant));
  await upload(`${tenant}/stuck`, 200_000);
  await send(tenant, { method: 'DELETE' }, `${tenant}/`);
  deletedAt.set(tenant, performance.now());
}

function checkWebhooks(t: ExecutionContext): void {
  const lastKeys = new Map<string, string>();
  const versions = new Map<string, number>();
  for (const { tenant, name, version, key, vectors, at } of webhooks) {
    const path = `${tenant}/${name}/${version}`;
    t.true(vectors.join() === uploads.get(path)?.chunks.map(vectorOf).join(), `vectors of ${path}`);
    t.true(at < (deletedAt.get(tenant) ?? Infinity), `${path} came after the deletion`);
    if (announced.has(path)) t.true(key === lastKeys.get(tenant), `${path} was repeated later`);
    else t.true(version > (versions.get(`${tenant}/${name}`) ?? 0), `${path} is outdated`);
    announced.add(path);
    lastKeys.set(tenant, key);
    versions.set(`${tenant}/${name}`, version);
  }
  t.is(new Set(webhooks.map(({ key }) => key)).size, announced.size);
  const repeats = webhooks.length - announced.size;
  t.log(`${uploads.size} uploads, ${announced.size} announced, ${repeats} repeated webhooks`);
}

/** Only the newest version numbers are left, and the webhooks came as the documents were finished. */
async function checkSpace(t: ExecutionContext, space: Space): Promise<void> {
  const kept = [...newest].map((entry) => entry.join('/')).filter((path) => !/^gone/.test(path));
  for (const path of kept) t.true(announced.has(path), `${path} was not announced`);
  const left = await space.readMany([m.any, m.rest], { states });
  const paths = left.map((tuple) => tuple.slice(0, 5).join('/'));
  t.deepEqual(paths.sort(), kept.map((path) => `newest/${path}`).sort());

  const events = ['tuplet/event', 'finished', m.any, m.as<unknown[]>(), m.rest] as const;
  const finished: string[] = [];
  await until(async () => {
    finished.length = 0;
    for await (const [, , , tuple] of space.readEach(events, { states }))
      finished.push(tuple.slice(1, 4).join('/'));
    return [...announced].every((path) => finished.includes(path));
  });
  for (const tenant of new Set(webhooks.map((webhook) => webhook.tenant))) {
    const isOwn = (path: string) => path.startsWith(`${tenant}/`);
    const [got, due] = [[...announced].filter(isOwn), finished.filter(isOwn)];
    t.deepEqual(got, deletedAt.has(tenant) ? due.slice(0, got.length) : due);
  }
}

/**
 * A chunk is needed once if its version was announced, or had not ended at the time of the call. The
 * needed calls are full batches of these chunks.
 */
function checkCalls(t: ExecutionContext): void {
  const needed = new Set<string>();
  for (const { at, places } of calls)
    for (const place of places) {
      const [path = ''] = place.split('#');
      if (announced.has(path) || at < (uploads.get(path)?.endedAt ?? 0)) needed.add(place);
    }
  const callsNeeded = Math.ceil(needed.size / batchSize);
  const embedded = calls.flatMap(({ places }) => places).length;
  const used = [...announced].flatMap((path) => uploads.get(path)?.chunks).length;
  t.log(`${calls.length} calls for ${callsNeeded} needed, and 429s: ${JSON.stringify(rejected)}`);
  t.log(`${embedded} chunks embedded for ${needed.size} needed, ${used} in announced versions`);
  t.true(calls.length <= 1.3 * callsNeeded);
}

test('the newest version of each document is announced in order, despite 20 kills', async (t) => {
  t.timeout(230_000);
  const server = await ServerProcess.start({ firstArguments: ['--partitions', '2'] });
  t.teardown(() => server.dispose());
  const env = {
    TUPLET_SERVER: `tuplet://${server.address}`,
    PROVIDER_URL: await serve(t, embed),
    WEBHOOK_URL: await serve(t, receive),
    SESSION_LEASE_MS: '2000',
    PORT: '0',
    NODE_NO_WARNINGS: '1',
  };
  const program = [process.execPath, `${repositoryRoot}/client/dist/examples/documents.js`];
  const start = async (): Promise<void> => {
    const example = await Example.run(t, program, env);
    await Promise.race([example.printed(/listening/), example.end()]);
    const url = example.lines[0]?.split(' ').at(-1);
    // A process ends if the server is away for too long while it connects.
    if (url === undefined) return services.length > 0 ? await start() : t.fail('no service runs');
    services.push({ example, url });
  };
  const pending = [start(), start(), start()];
  await Promise.all(pending);
  const client = await connect(env.TUPLET_SERVER);
  t.teardown(() => client.close());
  const space = client.space('documents');
  await space.readers.create('finished', ['announce', m.rest], { kinds: ['written'] });
  await upload('t2/largest', 2 * 1024 * 1024);

  let played = Promise.resolve();
  for (let round = 0; round < kills; round += 1) {
    played = played.then(() => play(round));
    // The kills follow requests of the service, so they spread over the work on any machine.
    const due = Math.max(calls.length + webhooks.length, 8 * round);
    pending.push(upload(`t3/extra${round}`, 40_000));
    await until(() => calls.length + webhooks.length > due && services.length > 1);
    await pause(randomInt(200));
    if (serverKills.includes(round)) await server.kill().then(() => server.restart());
    else {
      await services.splice(randomInt(services.length), 1)[0]?.example.end('SIGKILL');
      pending.push(start());
    }
  }
  await Promise.all([played, ...pending]);
  const jobs = m.oneOf('upload', 'chunk', 'join', 'announce');
  await until(async () => (await space.count([jobs, m.rest], { states })) === 0);
  checkWebhooks(t);
  await checkSpace(t, space);
  checkCalls(t);
});
