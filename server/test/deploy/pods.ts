/**
 * Installs the chart, scales it up, down and up again, and checks that no tuple is lost. Run it in a
 * network namespace of its own: `unshare --net node pods.js`.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { addBridge, addressOf, apiAddress, Pod, type PodOptions } from './pod.ts';
import { render } from './tools.ts';

const tuples = 100;

/** An API server that only knows how many pods there should be. */
async function startApi(folder: string): Promise<{ pods: number; certificate: string }> {
  const [key, certificate] = [join(folder, 'api.key'), join(folder, 'api.crt')];
  const request = '-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=api';
  const names = ['-addext', `subjectAltName=IP:${apiAddress}`];
  const files = ['-keyout', key, '-out', certificate];
  execFileSync('openssl', ['req', '-x509', ...request.split(' '), ...names, ...files], {
    stdio: 'pipe',
  });
  const state = { pods: 0, certificate: readFileSync(certificate, 'utf8') };
  const path = '/apis/apps/v1/namespaces/default/statefulsets/tuplet';
  createServer(
    { key: readFileSync(key), cert: state.certificate },
    ({ url, headers }, response) => {
      const isKnown = url === path && headers.authorization === 'Bearer secret';
      response.writeHead(isKnown ? 200 : 403);
      response.end(JSON.stringify({ spec: { replicas: state.pods } }));
    },
  )
    .listen(443, apiAddress)
    .unref();
  return state;
}

async function until(
  what: string,
  pods: readonly Pod[],
  isTrue: () => Promise<boolean>,
): Promise<void> {
  const endMs = Date.now() + 120_000;
  while (!(await isTrue())) {
    if (Date.now() > endMs)
      throw new Error(`not ${what}:\n${pods.map(({ log }) => log).join('\n')}`);
    await pause(200);
  }
  process.stdout.write(`${what}\n`);
}

async function main(folder: string, pods: Pod[]): Promise<void> {
  addBridge();
  const api = await startApi(folder);
  const domain = 'tuplet-nodes.default.svc';
  const options: Omit<PodOptions, 'ordinal'> = {
    folder,
    manifests: render(),
    hosts: `127.0.0.1 localhost\n${[0, 1, 2, 3].map((each) => `${addressOf(each)} tuplet-${each}.${domain}\n`).join('')}`,
    account: { token: 'secret', namespace: 'default', 'ca.crt': api.certificate },
  };
  const scaleTo = async (count: number): Promise<void> => {
    api.pods = count;
    for (const pod of pods.splice(count)) {
      const code = await pod.stop();
      const log = pod.log.split('\n').filter((line) => line.startsWith('{"msg"'));
      process.stdout.write(`${pod.name} ended with ${code}\n${log.join('\n')}\n`);
    }
    const added: Pod[] = [];
    for (let ordinal = pods.length; ordinal < count; ordinal += 1)
      added.push(new Pod({ ...options, ordinal }));
    pods.push(...added);
    await Promise.all(added.map((pod) => pod.plug()));
    const ready = async (): Promise<boolean> =>
      (await Promise.all(pods.map((pod) => pod.isReady()))).every((each) => each);
    await until(`${count} pods are ready`, pods, ready);
    await pods[0]?.run('tuplet', 'cluster', 'status', '--wait', '2m');
  };
  const nodes = async (): Promise<string> => {
    const status = JSON.parse(
      (await pods[0]?.run('tuplet', 'cluster', 'status', '--wait', '-o', 'json')) ?? '',
    );
    const current = status.nodes.filter(({ state }: { state: string }) => state !== 'removed');
    return current
      .map(({ peerAddress }: { peerAddress: string }) => peerAddress.split('.')[0])
      .sort()
      .join();
  };
  const check = async (expected: string): Promise<void> => {
    const [found, count] = [await nodes(), await pods[0]?.run('tuplet', 'count')];
    if (found !== expected) throw new Error(`expected the nodes ${expected}, got ${found}`);
    if (Number(count) !== tuples) throw new Error(`expected ${tuples} tuples, got ${count}`);
  };
  await scaleTo(3);
  const jobs = Array.from({ length: tuples }, (_, at) => `job,${at}`);
  await pods[0]?.run('tuplet', 'write', ...jobs);
  await check('tuplet-0,tuplet-1,tuplet-2');
  await scaleTo(4);
  await check('tuplet-0,tuplet-1,tuplet-2,tuplet-3');
  // While the other nodes cannot take its replicas, the pod must stay.
  const others = ['1', '2', '3'];
  for (const node of others) await pods[0]?.run('tuplet', 'cluster', 'drain', node, '--no-wait');
  const leaving = pods.slice(3);
  const scaled = scaleTo(3);
  await until('waiting to drain', leaving, async () =>
    leaving.every(({ log }) => log.includes('will be retried')),
  );
  for (const node of others) await pods[0]?.run('tuplet', 'cluster', 'undrain', node);
  await scaled;
  await check('tuplet-0,tuplet-1,tuplet-2');
  // The new pod gets the volume of the one that left.
  await scaleTo(4);
  await check('tuplet-0,tuplet-1,tuplet-2,tuplet-3');
  // Three pods cannot leave a single one behind: all stop, and keep their data.
  await scaleTo(0);
}

const folder = mkdtempSync(join(tmpdir(), 'tuplet-pods-'));
const pods: Pod[] = [];
try {
  await main(folder, pods);
} finally {
  for (const pod of pods) pod.kill();
  rmSync(folder, { recursive: true, force: true });
}
