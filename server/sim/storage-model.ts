/**
 * The state that a node's storage may have after any crash: that after some number of writes, the
 * same for all groups, with all acknowledged ones. It is naive on purpose: it keeps the whole
 * history of every group and knows nothing of frames, segments and marks.
 */
import { present } from '../src/base/assert.ts';
import type { GroupId, Term } from '../src/base/ids.ts';
import type { Entry, HardState } from '../src/core/raft/message.ts';
import type { LogWrite, SnapshotMark } from '../src/node/storage/entry.ts';
import type { OpenedStorage } from '../src/node/storage/storage.ts';
import { checksum } from '../src/node/system/checksum.ts';

/** The groups of the model. The first has no replicas, as on a single node. */
export const modelGroups: readonly GroupId[] = [0, 1, 256] as GroupId[];

/** Bytes of a write that is restored completely or not at all, even in the smallest segments. */
const wholeBytesMax = 40_000;

/**
 * One group. Its log is a chain of checksums, so one number identifies all entries up to an index.
 */
export interface ModelGroup {
  readonly group: GroupId;
  /** The newest replica, 0 for none. */
  replica: number;
  isRemoved: boolean;
  hardState: HardState;
  /** `chain[index]` covers the entries 1..index; `chain[0]` is 0. */
  chain: number[];
  terms: number[];
  /** By index; has at least the entries that are not committed. */
  entries: (Entry | undefined)[];
}

/**
 * A snapshot from another node. Once its file is durable, a start may find it, with or without its
 * mark.
 */
interface Installation {
  readonly mark: SnapshotMark;
  readonly chain: number;
  readonly text: string;
  isDurable: boolean;
  /** The first state that includes it anyway. */
  from: number;
}

/** See the top of the file. */
export class StorageModel {
  readonly #groups = new Map<GroupId, ModelGroup>();
  /** The states after 0, 1, … writes since the last start, with a text for each group. */
  #states: (readonly string[])[] = [];
  #acknowledged = 0;
  #installation: Installation | undefined;
  /** The result of the last start; `adopt` continues from it. */
  #found: ReadonlyMap<GroupId, ModelGroup> = new Map();

  constructor() {
    for (const group of modelGroups) this.#groups.set(group, emptyGroup(group));
    this.#noteState();
  }

  of(group: GroupId): ModelGroup {
    return present(this.#groups.get(group), 'the group belongs to the model');
  }

  lastIndex(group: GroupId): number {
    return this.of(group).chain.length - 1;
  }

  /** States of groups after snapshots from other nodes alone, without any entries after them. */
  readonly snapshotTexts: string[] = [];

  /** Whether all recorded writes are acknowledged. */
  get isSettled(): boolean {
    return this.#acknowledged === this.#states.length - 1;
  }

  /** The present state of all groups. */
  digest(): string {
    return present(this.#states.at(-1), 'a state').join(' ');
  }

  /** The digests that a start may find now, oldest first. */
  allowed(): readonly string[] {
    return this.#digests(this.#acknowledged, this.#installation);
  }

  /**
   * Expectations after a lost file: a snapshot from another node only counts as acknowledged with
   * its mark.
   */
  allowedAfterLoss(): readonly string[] {
    const installation = this.#installation;
    const lost = installation === undefined ? undefined : { ...installation, isDurable: false };
    return this.#digests(this.#acknowledged, lost);
  }

  /** The digests after each write of this life. */
  digests(): readonly string[] {
    return this.#digests(0, this.#installation);
  }

  #digests(from: number, installation: Installation | undefined): readonly string[] {
    const digests: string[] = [];
    for (const [position, texts] of this.#states.entries()) {
      if (position < from) continue;
      const lacksIt = installation !== undefined && position < installation.from;
      if (lacksIt) digests.push(withText(texts, installation).join(' '));
      if (!lacksIt || !installation.isDurable) digests.push(texts.join(' '));
    }
    return digests;
  }

  /** Records writes that are being appended; returns the argument for `acknowledge`. */
  note(...writes: readonly LogWrite[]): number {
    for (const write of writes) this.#noteWrite(write);
    if (writes.some(({ mark }) => mark !== undefined) && this.#installation !== undefined) {
      this.#installation.from = this.#states.length - 1;
    }
    return this.#states.length - 1;
  }

  /** Everything up to a result of `note` is durable. */
  acknowledge(noted: number): void {
    this.#acknowledged = Math.max(this.#acknowledged, noted);
  }

  /**
   * A snapshot from another node is about to be written; the group gets no other writes before its
   * mark.
   */
  installing(mark: SnapshotMark, chain: number): void {
    const state = clone(this.of(mark.group));
    install(state, mark, chain);
    const from = Number.POSITIVE_INFINITY;
    this.#installation = { mark, chain, text: textOf(state), isDurable: false, from };
    state.chain.length = mark.index + 1;
    state.terms.length = mark.index + 1;
    this.snapshotTexts.push(textOf(state));
  }

  /** Its file and name are durable. */
  installed(): void {
    present(this.#installation, 'a snapshot from elsewhere').isDurable = true;
  }

  /** Its mark is durable, or the installation failed. */
  installationEnded(): void {
    this.#installation = undefined;
  }

  /** The digest of the state after a start; throws if its parts contradict each other. */
  async found(opened: OpenedStorage, files: readonly string[]): Promise<string> {
    const found = new Map(modelGroups.map((group) => [group, emptyGroup(group)]));
    for (const recovered of opened.recovered) {
      const state = await foundGroup(opened, recovered);
      if (typeof state === 'string') return state;
      const folder = `snapshots/${String(state.group).padStart(3, '0')}-`;
      if (state.isRemoved && files.some((name) => name.startsWith(folder)))
        return 'a snapshot of a removed replica';
      found.set(state.group, state);
    }
    this.#found = found;
    return [...found.values()].map(textOf).join(' ');
  }

  /** Continues from the state that the last start found. */
  adopt(): void {
    for (const [group, state] of this.#found) this.#groups.set(group, state);
    this.#states = [];
    this.#noteState();
    this.#acknowledged = 0;
    this.#installation = undefined;
  }

  #noteState(): void {
    this.#states.push([...this.#groups.values()].map(textOf));
  }

  /** A write that is too large for one frame may be divided after each entry. */
  #noteWrite(write: LogWrite): void {
    const { group, entries = [], hardState } = write;
    if (bytesOf(write) > wholeBytesMax) {
      for (const [position, entry] of entries.slice(0, -1).entries()) {
        const commit = Math.min(hardState?.commit ?? 0, entry.index);
        const part = position === 0 ? write : { group };
        this.#apply({
          ...part,
          entries: [entry],
          hardState: hardState && { ...hardState, commit },
        });
        this.#noteState();
      }
      this.#apply({ group, entries: entries.slice(-1), hardState });
    } else this.#apply(write);
    this.#noteState();
  }

  #apply({ group, replica, mark, entries = [], hardState }: LogWrite): void {
    if (replica !== undefined) {
      const isRemoved = replica.state === 'removed';
      this.#groups.set(group, { ...emptyGroup(group), replica: replica.replica, isRemoved });
    }
    if (mark !== undefined) {
      const { chain } = present(
        this.#installation,
        'a snapshot from another node is being installed',
      );
      install(this.of(group), mark, chain);
    }
    for (const entry of entries) push(this.of(group), entry);
    if (hardState !== undefined) this.of(group).hardState = hardState;
  }
}

function withText(texts: readonly string[], { mark, text }: Installation): readonly string[] {
  return texts.map((each, position) => (modelGroups[position] === mark.group ? text : each));
}

async function foundGroup(
  { storage }: OpenedStorage,
  recovered: OpenedStorage['recovered'][number],
): Promise<ModelGroup | string> {
  const { group, hardState, base, entries, lastIndex, replica } = recovered;
  const state = emptyGroup(group);
  state.hardState = hardState;
  state.replica = replica?.replica ?? 0;
  state.isRemoved = replica?.state === 'removed';
  const chunks: Uint8Array[] = [];
  for await (const chunk of storage.snapshots.chunksOf(group)) chunks.push(chunk.slice());
  const loaded = storage.snapshots.newest(group);
  if (loaded !== undefined) {
    const chain = Number(new TextDecoder().decode(present(chunks[0], 'a chunk')));
    if (BigInt(chain) !== loaded.stateHash) return 'a snapshot contradicts its hash';
    if (loaded.mark.index !== base) return 'the base is not the snapshot';
    if (loaded.replica !== state.replica) return 'a snapshot of another replica';
    if (new TextDecoder().decode(loaded.context) !== `${group} at ${base}`)
      return 'a snapshot of another context';
    state.chain[base] = chain;
    state.terms[base] = loaded.mark.term;
  } else if (base > 0) return 'a base without a snapshot';
  for (const entry of entries) {
    if (entry.index !== state.chain.length) return 'a gap';
    push(state, entry);
  }
  if (state.chain.length !== lastIndex + 1) return 'another last index';
  if (hardState.commit < base || hardState.commit > lastIndex)
    return 'a commit index out of bounds';
  if ((state.terms.at(-1) ?? 0) > hardState.term) return 'a term above that of the hard state';
  return state;
}

function emptyGroup(group: GroupId): ModelGroup {
  const hardState = { term: 0, vote: 0, commit: 0 };
  return { group, replica: 0, isRemoved: false, hardState, chain: [0], terms: [0], entries: [] };
}

function clone(state: ModelGroup): ModelGroup {
  const { chain, terms, entries } = state;
  return { ...state, chain: [...chain], terms: [...terms], entries: [...entries] };
}

/** The checksum of all entries up to this one. `before` is that of the previous entry. */
export function chained(before: number, { term, kind, payload }: Entry): number {
  return checksum(payload, (before + 2 * term + kind) >>> 0);
}

function push(model: ModelGroup, entry: Entry): void {
  const { index, term } = entry;
  model.chain.length = index;
  model.terms.length = index;
  const before = present(model.chain[index - 1], 'the log has the previous entry');
  model.chain.push(chained(before, entry));
  model.terms.push(term);
  model.entries.length = index;
  model.entries.push(entry);
}

/**
 * Takes over the snapshot's state. The log after it remains if it has the same entry at that index.
 */
function install(
  model: ModelGroup,
  { index, term }: Omit<SnapshotMark, 'group'>,
  chain: number,
): void {
  if (model.terms[index] !== term) {
    model.chain.length = index;
    model.terms.length = index;
    model.chain.push(chain);
    model.terms.push(term);
    model.entries.length = index;
  }
  const { hardState } = model;
  const commit = Math.max(hardState.commit, index);
  model.hardState = { ...hardState, commit };
  if (term > hardState.term) model.hardState = { ...model.hardState, term, vote: 0 };
}

function textOf({ replica, isRemoved, hardState, chain, terms }: ModelGroup): string {
  const { term, vote, commit } = hardState;
  const log = [term, vote, commit, chain.length - 1, chain.at(-1), terms.at(-1)];
  return `${replica}${isRemoved ? 'x' : ''}:${log.join(',')}`;
}

function bytesOf({ entries = [] }: LogWrite): number {
  return entries.reduce((bytes, { payload }) => bytes + 24 + payload.length, 3 * 24);
}

/** A number as a term. */
export function termOf(number: number): Term {
  return Math.max(1, number) as Term;
}
