/**
 * Splits documents into chunks, embeds them in batches, and announces each finished document:
 *
 *     PROVIDER_URL=http://… WEBHOOK_URL=http://… node client/dist/examples/documents.js
 *     curl -T report.txt http://ADDRESS/ann/report/1    # tenant, name and version
 *     curl -X DELETE http://ADDRESS/ann
 *
 * Start it several times, and kill some of the processes: the newest version of each document is
 * still announced, and the webhooks of a tenant stay in order. Repeat a request that got no answer.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text as readText } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import { Failure, open, t } from 'tuplet';

const { TUPLET_SERVER = './data', SESSION_LEASE_MS = '10000' } = process.env;
const { PROVIDER_URL = '', WEBHOOK_URL = '', PORT = '0' } = process.env;
const uploadBytesMax = 2 * 1024 * 1024;
// A job can wait for 3 MiB of tuples. That is enough for 263 chunks with vectors of 8 KiB.
const chunkPattern = /.{1,8000}/gsu;

const sessionLeaseMs = Number(SESSION_LEASE_MS);
await using tuplet = await open(TUPLET_SERVER, { name: 'documents', sessionLeaseMs });
const { client } = tuplet;
await client.admin.createSpace('documents', {
  tupleBytesMax: 3 * 1024 * 1024,
  maxErrors: 0, // a 429 counts as an error, and must never make a job dead
  ifNotExists: true,
});
const space = client.space('documents');
// All tuples begin with [tag, tenant, name, version].
await space.define('upload', { key: [1, 2], ordered: true });
await space.define('newest', { key: [1, 2], unique: true });
await space.define('chunk', { key: 1, fair: true, rate: { total: '5/50ms' } });
await space.define('announce', { key: 1, ordered: true });

const splitter = space.worker(
  ['upload', t.string, t.string, t.int, t.string],
  async ([, tenant, name, version, text], claim) => {
    // The uploads of a document run one at a time, so no other job changes its newest version.
    const newest = await space.get('newest', [tenant, name]);
    if (newest !== undefined && Number(newest[3]) >= version) return;
    // A version that is already finished is still announced, before this one.
    const work = t.oneOf('chunk', 'vector', 'join');
    await space.delete([work, tenant, name, t.lessThan(version), t.rest]);
    const chunks = text.match(chunkPattern) ?? [];
    await claim.complete((tx) => {
      tx.put(['newest', tenant, name, version]);
      tx.write(['join', tenant, name, version, chunks.length]);
      tx.writeMany(chunks.map((chunk, at) => ['chunk', tenant, name, version, at, chunk]));
    });
  },
);

const embedder = space.worker(
  ['chunk', t.string, t.string, t.int, t.int, t.string],
  async (chunks, _claims, batch) => {
    const vectors = await batch.step('embed', (jobs) => embed(jobs.map((job) => job[5])));
    return chunks.map(([, tenant, name, version, at], index) => [
      ['vector', tenant, name, version, at, vectors[index] as string],
    ]);
  },
  { batch: 5, batchWaitMs: 500 },
);

const joiner = space.worker(
  ['join', t.string, t.string, t.int, t.int],
  async ([, tenant, name, version, count], claim) => {
    const vector = ['vector', tenant, name, version, t.int, t.string] as const;
    const parts = await claim.waitFor('vectors', vector, { count });
    const vectors = parts.sort((a, b) => a[4] - b[4]).map((part) => part[5]);
    return [['announce', tenant, name, version, vectors]];
  },
);

const announcer = space.worker(
  ['announce', t.string, t.string, t.int, t.listOf(t.string)],
  async ([, tenant, name, version, vectors], claim) => {
    // After a crash, the receiver gets the last webhook of a tenant again, with the same key.
    await claim.step('post', async (key) => {
      await post(WEBHOOK_URL, { key, tenant, name, version, vectors });
    });
  },
  { concurrency: 10, onDead: () => [] }, // `onDead` removes the jobs that `deleteTenant` cancels
);

const server = createServer((request, response) => {
  route(request).then(
    (status) => response.writeHead(status).end(),
    (error) => response.writeHead(503).end(String(error)),
  );
}).listen(Number(PORT), '127.0.0.1');
await once(server, 'listening');
console.log(`listening at http://127.0.0.1:${(server.address() as AddressInfo).port}`);

const workers = [splitter, embedder, joiner, announcer];
const stop = () => Promise.all(workers.map((worker) => worker.close()));
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, stop);
await Promise.all(workers.map((worker) => worker.done)).finally(() => server.close());

async function route(request: IncomingMessage): Promise<number> {
  const [, tenant, name, version = ''] = (request.url ?? '').split('/');
  if (request.method === 'DELETE' && tenant && name === undefined) {
    await deleteTenant(tenant);
    return 204;
  }
  if (request.method !== 'PUT' || !tenant || !name || !/^\d{1,15}$/.test(version)) return 404;
  const bytes = Number(request.headers['content-length'] ?? 0);
  if (bytes === 0 || bytes > uploadBytesMax) return bytes === 0 ? 400 : 413;
  await space.write(['upload', tenant, name, Number(version), await readText(request)]);
  return 202;
}

async function deleteTenant(tenant: string): Promise<void> {
  // This also removes the results that running jobs write meanwhile.
  await space.delete([t.not('announce'), tenant, t.rest]);
  // `delete` would not wait for a webhook that is being sent. A cancelled job stays until it has ended.
  await space.cancel(['announce', tenant, t.rest], { reason: 'the tenant was deleted' });
  while ((await space.count(['announce', tenant, t.rest])) > 0) await pause(100);
}

/** Returns a vector in base64 for each text. */
async function embed(texts: string[]): Promise<string[]> {
  return JSON.parse(await post(PROVIDER_URL, texts));
}

async function post(url: string, content: unknown): Promise<string> {
  const body = JSON.stringify(content);
  const response = await fetch(url, { method: 'POST', body, signal: AbortSignal.timeout(20_000) });
  const answer = await response.text();
  if (response.ok) return answer;
  if (response.status !== 429) throw new Error(`${url} answered ${response.status}`);
  const retryInMs = 1_000 * (Number(response.headers.get('retry-after')) || 1);
  throw new Failure(`${url} is busy`, { retryInMs });
}
