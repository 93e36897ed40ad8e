/** Reads the state of a group from another node, for a backup whose client cannot reach that node. */
import type { Cancel, Clock } from '../../../base/environment.ts';
import type { GroupId, NodeId } from '../../../base/ids.ts';
import type { ReadGroupPart } from '../../../schema/gen/coordination.ts';
import type { PartitionHost } from '../../replicas/partition-host.ts';
import type { AnswerTo, Found, PeerRpc } from './peer-rpc.ts';

/** Maximum size of one answer, in bytes. Calls between the two nodes wait behind it. */
const partBytesMax = 256 * 1_024;
/** How long a node can take for a part, in ms. For the first one, it may have to write a snapshot. */
const partMsMax = 3_600_000;
/** A node ends a read if the next part is not requested for this long, in ms. */
const idleMsMax = 60_000;

const noPart = {
  kind: 'read-group-part',
  read: 0,
  part: new Uint8Array(),
  rejection: undefined,
} as const;

type Chunks = AsyncGenerator<Uint8Array, void, undefined>;

/** Thrown if the other node has stopped sending a group. */
export class ReadBroken extends Error {
  override readonly name = 'ReadBroken';
}

/** Sends the groups of this node to other nodes, one part for each request. */
export class GroupReads {
  readonly #clock: Clock;
  readonly #host: Pick<PartitionHost, 'stateOf'>;
  /** The reads that wait for their next request. */
  readonly #open = new Map<number, { readonly parts: Chunks; readonly cancelIdle: Cancel }>();
  #lastRead = 0;

  constructor(clock: Clock, host: Pick<PartitionHost, 'stateOf'>) {
    this.#clock = clock;
    this.#host = host;
  }

  answer(request: ReadGroupPart, answer: AnswerTo<'read-group-part'>): void {
    // The host logs damaged files itself.
    this.#next(request).then(answer, () => answer(undefined));
  }

  close(): void {
    for (const read of [...this.#open.keys()]) this.#end(read);
  }

  async #next({ group, snapshot, read: known }: ReadGroupPart): Promise<Found<'read-group-part'>> {
    const parts = known === 0 ? await this.#begin(group, snapshot) : this.#take(known);
    if (parts === undefined) return undefined;
    if (typeof parts === 'string') return { ...noPart, rejection: parts };
    const { value: part } = await parts.next();
    if (part === undefined) return noPart;
    // After a restart, an old number must not continue another read.
    this.#lastRead = Math.max(this.#lastRead + 1, Math.floor(this.#clock.wallMs()) * 1_000);
    const read = this.#lastRead;
    const cancelIdle = this.#clock.after(idleMsMax, () => this.#end(read));
    this.#open.set(read, { parts, cancelIdle });
    return { ...noPart, read, part };
  }

  async #begin(group: GroupId, snapshot: number): ReturnType<PartitionHost['stateOf']> {
    const state = await this.#host.stateOf(group, snapshot);
    return typeof state === 'string' ? state : inParts(state);
  }

  #take(read: number): Chunks | undefined {
    const open = this.#open.get(read);
    this.#open.delete(read);
    open?.cancelIdle();
    return open?.parts;
  }

  /** Closes the file of a read. */
  #end(read: number): void {
    this.#take(read)
      ?.return()
      .catch(() => undefined);
  }
}

async function* inParts(chunks: Chunks): Chunks {
  for await (const chunk of chunks)
    for (let at = 0; at < chunk.length; at += partBytesMax)
      yield chunk.subarray(at, at + partBytesMax);
}

/**
 * Like `PartitionHost.stateOf`, but asks these nodes, one after the other. The chunks throw
 * ReadBroken.
 */
export async function stateAt(
  invoke: PeerRpc['invoke'],
  nodes: readonly NodeId[],
  { group, snapshot }: Pick<ReadGroupPart, 'group' | 'snapshot'>,
): ReturnType<PartitionHost['stateOf']> {
  const partAt = (node: NodeId, read: number): Promise<Found<'read-group-part'>> =>
    new Promise((answer) => {
      const request = { kind: 'read-group-part', group, snapshot, read } as const;
      invoke<'read-group-part'>(node, request, answer, partMsMax);
    });
  async function* chunksFrom(node: NodeId, first: Found<'read-group-part'>): Chunks {
    for (let found = first; found?.read !== 0; found = await partAt(node, found.read)) {
      if (found === undefined) throw new ReadBroken(`node ${node} has stopped sending`);
      yield found.part;
    }
  }
  let rejection: Exclude<Awaited<ReturnType<PartitionHost['stateOf']>>, Chunks> = 'not-led';
  for (const node of nodes) {
    const first = await partAt(node, 0);
    if (first === undefined) continue;
    if (first.rejection === undefined) return chunksFrom(node, first);
    // If another node shuts down, its successor will soon have the group.
    if (first.rejection === 'ended' || first.rejection === 'no-room') rejection = first.rejection;
  }
  return rejection;
}
