/**
 * Makes a node part of a cluster: it joins an existing cluster, or creates a new one with other
 * initial members.
 */

import type { Clock, Disk, Random } from '../base/environment.ts';
import { dataFormat } from '../base/format-error.ts';
import { type NodeId, randomId } from '../base/ids.ts';
import type { JoinOutcome } from '../node/network/connections/join-request.ts';
import { hasIdentity } from '../node/storage/log-identity.ts';
import { hasSegments } from '../node/storage/segments.ts';
import { removeStorage } from '../node/storage/storage.ts';
import { StartError } from '../node/system/start-error.ts';
import type { JoinRequest, JoinResponse } from '../schema/gen/peer.ts';
import { levels } from '../schema/levels.ts';
import { type NodeIdentity, readNodeIdentity, writeNodeIdentity } from './identity.ts';
import type { Bootstrapper } from './initial-members.ts';

/** Pause between rounds of join requests, in ms. */
const joinAgainMs = 500;
/**
 * If a starting node has waited for other nodes this long, it logs which ones are missing, in ms.
 */
const joinToldMs = 1_000;

export interface JoinOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  /** Peer addresses (`host:port`) of nodes in the cluster. */
  readonly seeds: readonly string[];
  /** Returns the node's description for its join request. */
  readonly describe: (
    key: string,
  ) => Pick<JoinRequest, 'name' | 'zone' | 'machine' | 'peerAddress'>;
  /** This node's number among the initial members. Undefined if it is not an initial member. */
  readonly initialMember?: NodeId;
  readonly ask: (address: string, request: JoinRequest) => Promise<JoinOutcome>;
  /** Milliseconds between two rounds of requests. Default: `joinAgainMs`. */
  readonly againMs?: number;
  /** Waits for the other initial members. Set only on the initial member with the lowest number. */
  readonly bootstrapper?: Pick<Bootstrapper, 'open' | 'bootstrapped' | 'close'>;
  /** Receives progress messages for the operator. */
  readonly onWaiting: (message: string) => void;
}

/** The identity of a node that belongs to a cluster. */
export type JoinedIdentity = NodeIdentity & { readonly joined: JoinResponse };

/**
 * Resolves with this node's identity when a cluster has admitted it, or at once if that happened
 * earlier. Rejects with StartError if the cluster rejects the node or the folder contains other
 * data.
 */
export async function join(options: JoinOptions): Promise<JoinedIdentity> {
  const { disk, random } = options;
  const unlock = await disk.lock();
  try {
    const known = await readNodeIdentity(disk);
    if (known?.expelled !== undefined) throw new StartError('EXPELLED', known.expelled);
    if (known?.replaces !== undefined && !known.isBegun) await removeStorage(disk);
    const hasLog = await hasIdentity(disk);
    if (hasLog && !isJoined(known)) return grown(options, known);
    if (known?.isBegun === true && !(hasLog && (await hasSegments(disk)))) {
      const who = `node ${known.joined?.node}`;
      const message = `the data of ${who} is lost`;
      throw new StartError('DATA_LOST', message);
    }
    if (isJoined(known)) return known;
    const identity = known ?? { key: randomId(random), isBegun: false };
    // Save the key before the first request. The cluster then recognizes a repeated request.
    if (known === undefined) await writeNodeIdentity(disk, identity);
    await options.bootstrapper?.open();
    const joined: JoinedIdentity = {
      ...identity,
      ...(await askAll(options, { key: identity.key })),
    };
    await writeNodeIdentity(disk, joined);
    return joined;
  } finally {
    await options.bootstrapper?.close();
    unlock();
  }
}

/**
 * Turns a single node into the only initial member of a cluster. `begun` saves this later, after
 * the log was checked.
 */
function grown(
  { random, bootstrapper }: JoinOptions,
  known: NodeIdentity | undefined,
): JoinedIdentity {
  const identity = { key: known?.key ?? randomId(random), isBegun: false };
  const bootstrapped = bootstrapper?.bootstrapped(identity.key);
  if (bootstrapped !== undefined) return { ...identity, ...bootstrapped };
  const message =
    'the data belongs to a single node; to turn it into the first node of a cluster, use `--node 1 --initial-members 1=HOST:PORT`';
  throw new StartError('NOT_JOINED', message);
}

/** Saves that the node has created its log. */
export async function begun(disk: Disk, identity: NodeIdentity): Promise<void> {
  if (!identity.isBegun) await writeNodeIdentity(disk, { ...identity, isBegun: true });
}

/** Saves why the cluster has expelled the node, so that later starts fail at once. */
export async function expelled(disk: Disk, identity: NodeIdentity, why: string): Promise<void> {
  await writeNodeIdentity(disk, { ...identity, isBegun: true, expelled: why });
}

function isJoined(identity: NodeIdentity | undefined): identity is JoinedIdentity {
  return identity?.joined !== undefined;
}

/**
 * Asks the seeds until one admits this node, or it can bootstrap a cluster. Rejects with
 * StartError.
 */
export async function askAll(
  options: JoinOptions,
  request: Pick<JoinRequest, 'key' | 'replaces'>,
): Promise<Pick<JoinedIdentity, 'joined' | 'initialMembers'>> {
  const {
    seeds,
    describe,
    ask,
    clock,
    onWaiting,
    initialMember = 0,
    againMs = joinAgainMs,
  } = options;
  const { key } = request;
  const beganMs = clock.monotonicMs();
  const told = new Map<string, string>();
  for (;;) {
    for (const seed of seeds) {
      const outcome = await ask(seed, {
        ...describe(key),
        ...levels,
        format: dataFormat,
        initialMember,
        ...request,
      });
      if (outcome.kind === 'joined') return { joined: outcome.answer };
      if (outcome.kind === 'rejected')
        throw new StartError('JOIN_REJECTED', `${seed} rejected this node: ${outcome.message}`);
      if (told.get(seed) === outcome.message || clock.monotonicMs() - beganMs < joinToldMs)
        continue;
      told.set(seed, outcome.message);
      onWaiting(`waiting for ${seed} to accept this node: ${outcome.message}`);
    }
    // Create a new cluster only if every node was asked and none of them has one.
    const bootstrapped = options.bootstrapper?.bootstrapped(key);
    if (bootstrapped !== undefined) return bootstrapped;
    await new Promise<void>((resolve) => clock.after(againMs, resolve));
  }
}
