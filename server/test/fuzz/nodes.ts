/** The three nodes under test: what they cost, and whether one has come to harm. */
import { readFileSync } from 'node:fs';
import { type Client, connect } from '@tuplet/client';
import { encodeTuple, limits } from '@tuplet/proto';
import { present } from '../../src/base/assert.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { BareClient, methods } from '../gateway/client.ts';
import { cpuMs, stretchesIn } from './loop-watch.ts';

const serveArguments = [
  ['--partitions', '3'],
  ['--listen-http', '127.0.0.1:0'],
  ['--memory-bytes', '1500MB'],
  // Every large tuple moves to a file.
  ['--large-memory-bytes', '0'],
  // A busy machine must not close a link.
  ['--heartbeat', '500ms'],
].flat();
/** For calls that must succeed. */
const patient = { timeoutMs: 60_000 };

/** The output of a node. */
class NodeOutput {
  /** The last lines. */
  lines: string[] = [];
  metricsUrl = '';
  #unfinished = '';

  /** Returns the lines that this text completes. */
  add(text: string): string[] {
    const lines = (this.#unfinished + text).split('\n');
    this.#unfinished = lines.pop() ?? '';
    for (const line of lines) {
      this.metricsUrl = /metrics at (http:[^"]*)/.exec(line)?.[1] ?? this.metricsUrl;
      if (stretchesIn(line).length === 0) this.lines = [...this.lines.slice(-20), line];
    }
    return lines;
  }
}

export class FuzzedNodes {
  readonly faults: string[] = [];
  /** Long stretches of CPU time. The reader removes them. */
  readonly stretches: { ms: number; atMs: number; node: number }[] = [];
  /** The largest work of an entry, as a share of the limit. */
  workRatio = 0;
  partitions = 0;
  readonly #cluster: ServerCluster;
  readonly #client: Client;
  readonly #outputs: readonly NodeOutput[];
  #isRestarting = false;

  private constructor(cluster: ServerCluster, client: Client, outputs: readonly NodeOutput[]) {
    this.#cluster = cluster;
    this.#client = client;
    this.#outputs = outputs;
    for (const [at, node] of cluster.nodes.entries())
      void node.closed().then(({ code, signal }) => {
        if (this.#isRestarting) return;
        const lines = outputs[at]?.lines.join('\n');
        this.faults.unshift(
          `node ${at + 1} exited with code ${code} and signal ${signal}:\n${lines}`,
        );
      });
  }

  static async start(): Promise<FuzzedNodes> {
    const outputs = [new NodeOutput(), new NodeOutput(), new NodeOutput()];
    let nodes: FuzzedNodes | undefined;
    const cluster = await ServerCluster.start(3, {
      arguments: serveArguments,
      log: (node, text) => {
        for (const line of outputs[node - 1]?.add(text) ?? []) if (nodes) nodes.#check(node, line);
      },
    });
    nodes = new FuzzedNodes(cluster, await connect(cluster.url()), outputs);
    return nodes;
  }

  #check(node: number, line: string): void {
    const isLinkLost = !this.#isRestarting && line.includes('"lost connection to ');
    if (isLinkLost || /"level":"(error|fatal)"/.test(line))
      this.faults.push(`node ${node} logged ${line}`);
    if (!this.#isRestarting)
      this.stretches.push(...stretchesIn(line).map((each) => ({ ...each, node })));
  }

  /** Node 1, which gets all calls. */
  get gateway(): { readonly address: string; readonly pid: number } {
    return present(this.#cluster.nodes[0], 'the cluster must have a node');
  }

  /** The CPU time of all main threads so far, and the bytes that node 1 has received. */
  usage(): { cpuMs: number; receivedBytes: number } {
    const { pid } = this.gateway;
    // Other threads read the files.
    const io = readFileSync(`/proc/${pid}/task/${pid}/io`, 'latin1');
    return {
      cpuMs: this.#cluster.nodes.reduce((sum, node) => sum + cpuMs(node.pid), 0),
      receivedBytes: Number(/rchar: (\d+)/.exec(io)?.[1]),
    };
  }

  /** Whether no main thread runs or waits for a core. */
  isIdle(): boolean {
    return this.#cluster.nodes.every(({ pid }) =>
      readFileSync(`/proc/${pid}/stat`, 'latin1').includes(') S '),
    );
  }

  /** Checks the work of each entry that a node has applied, and returns their total. */
  async work(node = 1): Promise<number> {
    const url = `${this.#outputs[node - 1]?.metricsUrl}/metrics`;
    const metrics = await (await fetch(url, { headers: { connection: 'close' } })).text();
    const read = (name: string): number =>
      Number(new RegExp(`^${name}\\S* (.+)`, 'm').exec(metrics)?.[1]);
    const ratio = read('tuplet_entry_work_max_ratio');
    this.workRatio = Math.max(this.workRatio, ratio);
    if (!(ratio <= 1))
      this.faults.push(`an entry took ${ratio} times the limit of work on node ${node}`);
    return read('tuplet_entry_work_total');
  }

  /** Undoes administrative calls, takes all leaderships from node 1, and replaces all spaces with a new one. */
  async reset(space: string): Promise<void> {
    const { admin } = this.#client;
    const { nodes, groups, replicaCount } = await admin.describeCluster(patient);
    this.partitions = groups.length - 1;
    if (replicaCount !== 3) await admin.setReplicaCount(3, patient);
    // A draining node gets no leaderships. It keeps its replicas, because no other node can take them.
    const hasAll = groups.every(
      ({ replicas }) => replicas.filter(({ role }) => role === 'voter').length === 3,
    );
    for (const { node, state } of nodes) {
      const wanted = node === 1 && hasAll ? 'draining' : 'member';
      if (state !== wanted) await admin.setNodeState(node, wanted, patient);
    }
    await admin.setLevel(0, patient);
    for (const { group, leader } of groups) {
      // This can fail while replicas move. The next round tries again.
      if (leader === 1)
        await admin.transferLeadership(group, 2 + (group % 2)).catch(() => undefined);
    }
    for (const { name } of await admin.listSpaces(patient)) await admin.dropSpace(name, patient);
    await admin.createSpace(
      space,
      { maxBytes: 100e6, keepDone: '1m', tupleBytesMax: limits.tupleBytesMax },
      patient,
    );
  }

  /** Kills all nodes, so that they apply their logs again. Each must then serve calls to every partition. */
  async restart(): Promise<void> {
    const { nodes } = this.#cluster;
    for (const node of this.#cluster.numbers) await this.work(node);
    await this.#client.admin.createSpace('last', {}, patient);
    await this.#client.close();
    this.#isRestarting = true;
    await Promise.all(nodes.map((node) => node.kill()));
    await Promise.all(nodes.map((node) => node.restart()));
    for (const [at, { address }] of nodes.entries()) {
      // Unlike the SDK, this client cannot turn to another node.
      const client = new BareClient(address);
      const space = 'last';
      const serve = async (): Promise<void> => {
        await client.call(
          methods.write,
          { space, items: [{ tuple: encodeTuple([at]) }] },
          patient.timeoutMs,
        );
        await client.call(methods.count, { space }, patient.timeoutMs);
      };
      // The first calls can come before the elections.
      await serve()
        .catch(serve)
        .catch(serve)
        .finally(() => client.close());
      await this.work(at + 1);
    }
  }

  async dispose(): Promise<void> {
    this.#isRestarting = true;
    await this.#cluster.dispose();
  }
}
