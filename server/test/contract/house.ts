/**
 * The fixture of the API tests: a node in this process, the SDK, and a bare gRPC client. The node can
 * stand for a cluster: see setups.ts.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, type ConnectOptions, connect, t as formal, type Space } from '@tuplet/client';
import * as contract from '@tuplet/proto/contract';
import type { ExecutionContext } from 'ava';
import { present } from '../../src/base/assert.ts';
import type { PartitionId } from '../../src/base/ids.ts';
import {
  startTestNode,
  type TestNode,
  type TestNodeOptions,
} from '../../src/lifecycle/test-node.ts';
import { BareClient, methods } from '../gateway/client.ts';
import { waitForTurn } from '../gateway/turn.ts';
import { initialPartitions, setup } from '../setup.ts';
import { type ContractServer, failing, punctual, startServer } from './setups.ts';

/** The test space, as bare calls name it. */
export const jobs = 'jobs';
/** A wait of zero, and a cursor at the present. */
export const ifExists = { seconds: 0, nanos: 0 };
export const fromNow = { kind: 'now', value: {} } as const;

/** A node and its clients; all of them end with the test. */
export interface House {
  readonly node: TestNode;
  readonly client: Client;
  /** The space `jobs`. */
  readonly space: Space;
  /** A connection without retries that shows all answers. */
  readonly bare: BareClient;
  /** Opens another such connection. */
  bareClient(): BareClient;
  /** Opens another SDK client. */
  sdkClient(options?: ConnectOptions): Promise<Client>;
  /** The partitions, as their leaders describe them. In a cluster, `describeNode` shows none. */
  partitions(): Promise<Partitions>;
  /** Undoes the split that has created this partition. The clock moves a little. */
  merge(child: PartitionId): Promise<void>;
  /** Undoes all splits at once. The clock moves a little. */
  mergeAll(): Promise<void>;
  /**
   * How many splits and merges have begun. A test needs it for what semantics 6.17 lets each of them repeat or reset, so that
   * it stays exact without them.
   */
  changes(): number;
  /** Whether a split or a merge has begun, and has not ended. */
  isChanging(): boolean;
  /** The server itself, for tests that control its churn or count its work. */
  readonly server: ContractServer;
}

type Partitions = contract.DescribeNodeResponse['partitions'];

export interface HouseOptions extends TestNodeOptions {
  /** Why the test cannot run on a cluster. It then gets a single node, which can still split and merge. */
  readonly needsOneNode?: string;
  /** Why the test cannot run while partitions split and merge at random. It can still split them itself. */
  readonly needsOneLayout?: string;
}

/** For tests that count on each tuple of a quota. */
export const exactQuotas: HouseOptions =
  setup === 'churning'
    ? {
        needsOneNode: 'other nodes report their use late (10.11)',
        needsOneLayout: 'writes during a split or a merge can exceed a quota (10.11)',
      }
    : {};

/** A node, and the test that uses it at the moment. */
interface Host {
  readonly node: TestNode;
  readonly server: ContractServer;
  readonly user: { test: ExecutionContext };
  /** Whether its test has closed it. */
  isClosed: boolean;
}

let isSharing = false;
let sharedChangesMax = 0;
/** The host that the next test without options gets. */
let idle: Host | undefined;

/**
 * Lets the tests of a file reuse a node in turn, because a cluster needs longer to start than most tests to run. Each
 * test gets a new space `jobs` and new clients, but the clock and the counters of the node continue. A test gets its
 * own node if it passes options, even `{}`. A node is not used again after a failure, a restart, or more than
 * `changesMax` splits and merges.
 */
export function shareNodes(changesMax = 0): void {
  // Churn would use up the numbers of partitions.
  isSharing = setup !== 'churning' || changesMax > 0;
  sharedChangesMax = changesMax;
}

/** A test whose title speaks of partitions would show nothing on a single one. */
function partitionsFor({ title }: ExecutionContext): number {
  return setup === 'one-partition' && title.includes('partition') ? 16 : initialPartitions;
}

async function startHost(t: ExecutionContext, options: HouseOptions = {}): Promise<Host> {
  const { needsOneNode, needsOneLayout, ...rest } = options;
  const user = { test: t };
  let server: ContractServer | undefined;
  const started = await startTestNode(
    { partitions: partitionsFor(t), spreadsKeys: false, ...rest },
    async (all) => {
      server = await startServer(t, all, all.clock, {
        needsOneNode: needsOneNode !== undefined,
        needsOneLayout: needsOneLayout !== undefined,
        onFailure: (message) => failing(user.test)(message),
      });
      return server;
    },
  );
  const running = present(server, 'the node has started');
  const close = (): Promise<void> => {
    host.isClosed = true;
    return started.close();
  };
  const node = { ...punctual(started, running), close };
  const host = { node, server: running, user, isClosed: false };
  return host;
}

/** Removes all that a test has stored. */
async function dropSpaces({ node }: Host): Promise<void> {
  await using client = await connect(node.url);
  for (const { name } of await client.admin.listSpaces()) await client.admin.dropSpace(name);
  await client.admin.createSpace('default');
}

/** Starts a node with the space `jobs`, or on a disk of an earlier node, which has it. */
export async function startHouse(t: ExecutionContext, options?: HouseOptions): Promise<House> {
  await waitForTurn(t);
  const isShared = isSharing && options === undefined && partitionsFor(t) === initialPartitions;
  const reused = isShared ? idle : undefined;
  if (isShared) idle = undefined;
  const host = reused ?? (await startHost(t, options));
  host.user.test = t;
  const { node, server } = host;
  const ends: (() => unknown)[] = [];
  t.teardown(async () => {
    for (const end of ends) await end();
    if (
      !isShared ||
      idle !== undefined ||
      !t.passed ||
      host.isClosed ||
      changes() > sharedChangesMax
    )
      return node.close();
    await dropSpaces(host);
    idle = host;
  });
  const bareClient = (address = node.address): BareClient => {
    const bare = new BareClient(address);
    ends.push(() => bare.close());
    return bare;
  };
  const sdkClient = async (more: ConnectOptions = {}): Promise<Client> => {
    // The test advances the node's clock but not the client's. Sessions must not expire because of
    // that.
    const client = await connect(node.url, { sessionLeaseMs: 3_600_000, ...more });
    ends.push(() => client.close());
    return client;
  };
  const client = await sdkClient();
  if (options?.disk === undefined) await client.admin.createSpace(jobs);
  const space = client.space(jobs);
  const bare = bareClient();
  const leaders = server.leaderAddresses?.map(bareClient) ?? [bare];
  const partitions = (): Promise<Partitions> => ledPartitions(leaders);
  const merge = (child: PartitionId): Promise<void> => undoSplit(node, server, child);
  const mergeAll = (): Promise<void> => undoSplits(node, server);
  const { map } = server;
  const changes = (): number => map.lineage.layout + (map.pendingChange === undefined ? 0 : 1);
  const isChanging = (): boolean => map.pendingChange !== undefined;
  const layout = { merge, mergeAll, changes, isChanging };
  return { node, client, space, bare, bareClient, sdkClient, partitions, server, ...layout };
}

async function undoSplit(
  node: TestNode,
  server: ContractServer,
  child: PartitionId,
): Promise<void> {
  while (server.map.lineage.partitions.includes(child)) await tryMerge(node, server, child);
}

async function tryMerge(
  node: TestNode,
  { map, peerTransport }: ContractServer,
  child: PartitionId,
): Promise<void> {
  if (map.pendingChange === undefined)
    peerTransport.change({ kind: 'begin-merge', child }, () => undefined);
  await node.advance(20);
}

async function undoSplits(node: TestNode, server: ContractServer): Promise<void> {
  const { map } = server;
  for (let last = map.lineage.splits.at(-1); last; last = map.lineage.splits.at(-1))
    await tryMerge(node, server, last.child);
  // Leaders drop their messages for merged partitions at their next ticks (M5).
  await node.advance(1_000);
}

async function ledPartitions(nodes: readonly BareClient[]): Promise<Partitions> {
  const { describeNode } = contract.AdminService.methods;
  const answers = await Promise.all(nodes.map((node) => node.call(describeNode, {})));
  return answers
    .flatMap(({ partitions }) => partitions.filter(({ term }) => term > 0))
    .sort((one, other) => one.partition - other.partition);
}

/**
 * Defines a tag with its second field as the key, and splits it into four partitions. Leaves no
 * tuples.
 */
export async function splitTag(client: Client, name: string, tag: string): Promise<void> {
  const space = client.space(name);
  await space.define(tag, { key: 1 });
  await space.writeMany(Array.from({ length: 100 }, (_, key) => [tag, key]));
  for (let splits = 0; splits < 3; splits += 1)
    await client.admin.splitPartition({ space: name, tag });
  await space.delete([tag, formal.int]);
}

/**
 * Advances the clock until the promise has settled, and returns its result. Use it if something must
 * expire whose start depends on another client: its last messages can arrive late.
 */
export async function advanceUntil<Result>(
  node: TestNode,
  result: Promise<Result>,
): Promise<Result> {
  let isOver = false;
  const end = (): void => {
    isOver = true;
  };
  result.then(end, end);
  while (!isOver) {
    await node.advance(200);
    // Otherwise the clock could be hours ahead when a slow message arrives.
    await pause(5);
  }
  return result;
}

/** Reads statistics until they are as expected. A new leader needs a moment to collect them. */
export async function eventuallyLike(
  t: ExecutionContext,
  read: () => Promise<unknown>,
  expected: object,
): Promise<void> {
  for (let triesLeft = 100; ; triesLeft -= 1) {
    const found = await read();
    const attempt = await t.try((its) => void its.like(found, expected));
    if (attempt.passed || triesLeft === 0) return attempt.commit();
    attempt.discard();
    await pause(20);
  }
}

/** A session of bare calls, and the ids of its operations. */
export class BareSession {
  readonly id: number;

  private constructor(id: number) {
    this.id = id;
  }

  static async open(client: BareClient, leaseSeconds = 10): Promise<BareSession> {
    const { openSession } = contract.SessionService.methods;
    const lease = { seconds: leaseSeconds, nanos: 0 };
    return new BareSession((await client.call(openSession, { lease })).sessionId);
  }

  /** An operation. The default low watermark is 1: all operations are open. */
  operation(
    sequence: number,
    { lowWatermark = 1 }: { readonly lowWatermark?: number } = {},
  ): contract.OperationIdInit {
    const value = { sessionId: this.id, sequence, lowWatermark };
    return { kind: { kind: 'session', value } };
  }
}

/** The transaction that completes a claim, and writes these tuples. */
export function completion(
  claim: contract.ClaimTokenInit | null,
  ...tuples: readonly Uint8Array[]
): contract.TransactionInit {
  const writes = tuples.map((tuple) => ({ kind: { kind: 'write', value: { tuple } } }) as const);
  return { changes: [{ kind: { kind: 'complete', value: claim ?? {} } }, ...writes] };
}

/** The request of a commit in the test space, without checks. */
export function commitOf(...kinds: contract.ChangeInit['kind'][]): contract.CommitRequestInit {
  return { space: jobs, transaction: { changes: kinds.map((kind) => ({ kind })) } };
}

/** The number of tuples in these states. */
export async function countOf(
  client: BareClient,
  ...states: readonly contract.TupleState[]
): Promise<number> {
  return (await client.call(methods.count, { space: jobs, states: [...states] })).count;
}
