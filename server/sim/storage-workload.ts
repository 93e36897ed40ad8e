/** Random work on a node's storage, like that of Raft replicas, recorded in a StorageModel. */
import { present } from '../src/base/assert.ts';
import { DiskError } from '../src/base/environment.ts';
import type { GroupId, LogIndex } from '../src/base/ids.ts';
import { Entry, EntryKind, type HardState } from '../src/core/raft/message.ts';
import type { LogWrite, SnapshotMark } from '../src/node/storage/entry.ts';
import type { SnapshotOrigin } from '../src/node/storage/snapshot-file.ts';
import type { Storage } from '../src/node/storage/storage.ts';
import type { DiskWorld } from './disk-world.ts';
import { modelGroups, type StorageModel, termOf } from './storage-model.ts';

/** Number of operations of each kind, over all lives. */
export interface WorkloadCounts {
  acknowledged: number;
  snapshots: number;
  /**
   * Snapshots from other nodes: beyond the log, at an entry of another term, and at an equal entry.
   */
  installedBeyond: number;
  installedAgainst: number;
  installedWithin: number;
  buried: number;
  /** New replicas of a group whose previous replica was removed. */
  begunAnew: number;
  replacedTails: number;
  /** Ends of logs that were appended again unchanged. */
  repeatedTails: number;
  /** Batches too large for one frame. */
  largeBatches: number;
}

/** The state of a group while a write is created. */
interface Draft {
  lastIndex: number;
  lastTerm: number;
  readonly hardState: HardState;
  readonly replica?: LogWrite['replica'];
  readonly entries: Entry[];
}

/** See the top of the file. */
export class StorageWorkload {
  readonly counts: WorkloadCounts = {
    acknowledged: 0,
    snapshots: 0,
    installedBeyond: 0,
    installedAgainst: 0,
    installedWithin: 0,
    buried: 0,
    begunAnew: 0,
    replacedTails: 0,
    repeatedTails: 0,
    largeBatches: 0,
  };
  /** An unexpected error. */
  broken: unknown;
  readonly #world: DiskWorld;
  readonly #model: StorageModel;
  /** Groups that append nothing while another operation of theirs runs. */
  readonly #busy = new Set<GroupId>();
  #snapshotting = false;

  constructor(world: DiskWorld, model: StorageModel) {
    this.#world = world;
    this.#model = model;
  }

  /** Whether a snapshot or the removal of a replica is running: storage must not be closed then. */
  get isBusy(): boolean {
    return this.#snapshotting || this.#busy.size > 0;
  }

  /** The process with these operations has ended. */
  forget(): void {
    this.#busy.clear();
    this.#snapshotting = false;
  }

  /** Appends random writes of some groups. */
  appendRandom(storage: Storage): void {
    const isLarge = this.#below(25) === 0;
    const drafts = new Map<GroupId, Draft>();
    const main = this.#group();
    for (let count = isLarge ? 12 : this.#below(6); count >= 0; count--) {
      const group = isLarge && this.#below(6) > 0 ? main : this.#group();
      if (this.#busy.has(group)) continue;
      const draft = drafts.get(group) ?? this.#draft(group);
      drafts.set(group, draft);
      this.#addEntry(draft, isLarge ? 3000 + this.#below(6000) : this.#size());
    }
    if ([...drafts.values()].some(({ entries }) => entries.length > 8)) this.counts.largeBatches++;
    const writes = [...drafts].map(([group, draft]) => {
      const { entries, replica } = draft;
      const hasState = draft.lastTerm > draft.hardState.term || this.#below(3) === 0;
      const hardState = hasState ? this.#hardState(draft) : undefined;
      return { group, entries, hardState, ...(replica === undefined ? {} : { replica }) };
    });
    this.#append(storage, ...writes);
  }

  /**
   * Appends again uncommitted entries that a group already has. That changes nothing, so the model
   * does not record it.
   */
  repeatRandom(storage: Storage): void {
    const group = this.#group();
    const { isRemoved, hardState, entries } = this.#model.of(group);
    if (isRemoved || this.#busy.has(group)) return;
    const tail = entries.slice(hardState.commit + 1).filter((entry) => entry !== undefined);
    if (tail.length === 0) return;
    void storage.log.repeat(group, tail).then(() => this.counts.repeatedTails++);
  }

  /** Starts one of the rarer operations if none is running and the log is idle. */
  manageRandom(storage: Storage): void {
    if (this.isBusy || !this.#model.isSettled) return;
    const [holder] = storage.log.holders();
    const group = holder !== undefined && this.#below(3) === 0 ? holder.group : this.#group();
    const { replica, isRemoved } = this.#model.of(group);
    if (isRemoved) return;
    const kind = replica === 0 ? 0 : this.#below(6);
    if (kind === 1 || kind === 2) this.#run(group, () => this.#install(storage, group));
    else if (kind === 3) this.#run(group, () => this.#bury(storage, group));
    else this.#snapshot(storage, group);
  }

  #append(storage: Storage, ...writes: readonly LogWrite[]): void {
    const noted = this.#model.note(...writes);
    storage.log.append(writes, () => {
      this.#model.acknowledge(noted);
      this.counts.acknowledged++;
    });
  }

  /** Prevents appends of a group while something runs. */
  #run(group: GroupId, work: () => Promise<void>): void {
    this.#busy.add(group);
    work().then(
      () => this.#busy.delete(group),
      (error: unknown) => this.#gaveUp(error, () => this.#busy.delete(group)),
    );
  }

  #gaveUp(error: unknown, done: () => void): void {
    // A full or broken disk is expected; after another disk error the work ends.
    if (!(error instanceof DiskError)) this.broken = error;
    else if (error.kind === 'full') {
      this.#model.installationEnded();
      done();
    }
  }

  /** Writes a snapshot of a group at the end of its log, or confirms an existing one. */
  #snapshot(storage: Storage, group: GroupId): void {
    const index = this.#model.lastIndex(group);
    if (index === 0) return;
    const newest = storage.snapshots.newest(group)?.mark.index ?? 0;
    // Entries in a snapshot are committed, so they are never replaced.
    const { hardState } = this.#model.of(group);
    this.#append(storage, { group, hardState: { ...hardState, commit: index } });
    this.#snapshotting = true;
    const done = (): void => {
      this.#snapshotting = false;
    };
    const run = index === newest ? storage.confirm(group) : this.#cut(storage, group, index);
    run.then(done, (error: unknown) => this.#gaveUp(error, done));
  }

  async #cut(storage: Storage, group: GroupId, index: number): Promise<void> {
    const { terms, chain } = this.#model.of(group);
    const term = termOf(present(terms[index], 'a term'));
    const sum = present(chain[index], 'a sum');
    const mark = { group, index: index as LogIndex, term };
    const writer = await storage.snapshots.begin(mark, this.#origin(mark));
    await this.#write(writer, sum, index);
    await storage.complete(writer, BigInt(sum));
    this.counts.snapshots++;
  }

  async #install(storage: Storage, group: GroupId): Promise<void> {
    const mark = this.#markFromElsewhere(group);
    const { terms, chain } = this.#model.of(group);
    // Equal entries imply equal entries before them (Ongaro 2014 §3.5), and so the same state.
    const isSame = terms[mark.index] === mark.term;
    const sum = isSame ? present(chain[mark.index], 'a sum') : this.#world.random.uint32();
    this.#model.installing(mark, sum);
    const writer = await storage.snapshots.begin(mark, this.#origin(mark));
    await this.#write(writer, sum, mark.index);
    await writer.finish(BigInt(sum));
    this.#model.installed();
    const term = termOf(Math.max(this.#model.of(group).hardState.term, mark.term));
    const hardState = { term, vote: 0, commit: mark.index };
    const entries: Entry[] = [];
    const draft = { lastIndex: mark.index, lastTerm: term, hardState, entries };
    for (let count = this.#below(3); count > 0; count--) this.#addEntry(draft, this.#size());
    const write = { group, mark, entries, hardState };
    const noted = this.#model.note(write);
    await new Promise<void>((resolve) => {
      storage.log.append([write], () => {
        this.#model.acknowledge(noted);
        resolve();
      });
    });
    this.#model.installationEnded();
    await storage.snapshots.retire(group);
  }

  /**
   * Above the commit index. The log may have that index, with the same term or another, or end
   * before it.
   */
  #markFromElsewhere(group: GroupId): SnapshotMark {
    const { terms, hardState } = this.#model.of(group);
    const last = terms.length - 1;
    const free = last - hardState.commit;
    const newest = termOf(Math.max(terms[last] ?? 0, hardState.term));
    if (free === 0 || this.#below(3) === 0) {
      this.counts.installedBeyond++;
      return { group, index: (last + 1 + this.#below(20)) as LogIndex, term: newest };
    }
    const index = (hardState.commit + 1 + this.#below(free)) as LogIndex;
    if (this.#below(2) === 0) {
      this.counts.installedWithin++;
      return { group, index, term: termOf(present(terms[index], 'a term')) };
    }
    this.counts.installedAgainst++;
    return { group, index, term: termOf(newest + 1) };
  }

  async #bury(storage: Storage, group: GroupId): Promise<void> {
    const { replica } = this.#model.of(group);
    const noted = this.#model.note({ group, replica: { replica, state: 'removed' } });
    await storage.bury(group, replica);
    this.#model.acknowledge(noted);
    this.counts.buried++;
  }

  async #write(
    writer: { add(chunk: Uint8Array): Promise<void> },
    sum: number,
    fill: number,
  ): Promise<void> {
    await writer.add(new TextEncoder().encode(String(sum)));
    for (let count = this.#below(4); count > 0; count--) {
      await writer.add(new Uint8Array(this.#below(3000)).fill(fill));
    }
  }

  #origin({ group, index }: SnapshotMark): SnapshotOrigin {
    const { replica } = this.#model.of(group);
    return { replica, context: new TextEncoder().encode(`${group} at ${index}`) };
  }

  /** The state of a group, with a new replica if the group has none. */
  #draft(group: GroupId): Draft {
    const { replica, isRemoved, terms, hardState } = this.#model.of(group);
    if (group !== modelGroups[0] && (replica === 0 || isRemoved)) {
      if (isRemoved) this.counts.begunAnew++;
      return {
        lastIndex: 0,
        lastTerm: 0,
        hardState: { term: 0, vote: 0, commit: 0 },
        replica: { replica: replica + 1 + this.#below(3), state: 'living' },
        entries: [],
      };
    }
    const lastIndex = terms.length - 1;
    const draft = { lastIndex, lastTerm: terms.at(-1) ?? 0, hardState, entries: [] };
    const free = lastIndex - hardState.commit;
    if (free > 0 && this.#below(10) === 0) {
      draft.lastIndex -= 1 + this.#below(free);
      draft.lastTerm += 1;
      this.counts.replacedTails++;
    }
    return draft;
  }

  #addEntry(draft: Draft, size: number): void {
    const payload = new Uint8Array(size);
    for (let at = 0; at < size; at += 7) payload[at] = this.#below(256);
    draft.lastIndex += 1;
    draft.lastTerm = termOf(draft.lastTerm);
    const kind = this.#below(10) === 0 ? EntryKind.change : EntryKind.normal;
    draft.entries.push(new Entry(draft.lastTerm, draft.lastIndex, kind, payload));
  }

  #hardState({ hardState, lastIndex, lastTerm }: Draft): HardState {
    const term = termOf(Math.max(hardState.term, lastTerm) + this.#below(2));
    const more = this.#below(2) * this.#below(lastIndex - hardState.commit + 1);
    const commit = hardState.commit + more;
    const vote = this.#below(3) === 0 ? this.#world.random.uint32() : this.#below(5);
    return { term, vote, commit };
  }

  #size(): number {
    if (this.#below(30) === 0) return this.#below(9000);
    return this.#below(20) === 0 ? 0 : this.#below(300);
  }

  #group(): GroupId {
    return present(modelGroups[this.#below(modelGroups.length)], 'a group');
  }

  #below(count: number): number {
    return this.#world.random.uint32() % count;
  }
}
