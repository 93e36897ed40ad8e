/** A group for tests. Its commands are words, and it records what happens. */
import type { Writer } from '@tuplet/proto';
import type { LogIndex, TimestampMs } from '../../../../base/ids.ts';
import { levels } from '../../../../schema/levels.ts';
import { Group, type GroupCut, type GroupEntry, type GroupPast } from '../group.ts';
import { type MakeGroup, Members } from './testing-groups.ts';

export class WordGroup extends Group<string> {
  /** The applied words, in order. */
  readonly words: string[] = [];
  /** The words that were decoded. */
  readonly decoded: string[] = [];
  /** The starts and ends of leaderships: `serve` with the term, or `end`. */
  readonly leaderships: string[] = [];
  readonly timestamps: number[] = [];
  protected readonly leadCommand = 'lead';
  #applied: LogIndex;
  #timestampMs = 0 as TimestampMs;

  constructor(options: {
    base: ConstructorParameters<typeof Group<string>>;
    applied: LogIndex;
  }) {
    super(...options.base);
    this.#applied = options.applied;
  }

  override get appliedIndex(): LogIndex {
    return this.#applied;
  }

  override get stateLevel(): number {
    return levels.levelMax;
  }

  override get stateBytes(): number {
    return 0;
  }

  override get drainedBytes(): number {
    return 0;
  }

  override cut(): GroupCut {
    throw new Error('words are never cut');
  }

  override tick(): void {}

  /** Replaces the state with a snapshot from the leader: all words up to an index. */
  replaceState(words: readonly string[], applied: LogIndex, past: GroupPast): void {
    this.words.splice(0, this.words.length, ...words);
    this.#applied = applied;
    this.stateReplaced(past);
  }

  protected readonly writeEntry = (writer: Writer, entry: GroupEntry<string>): void =>
    writer.raw(new TextEncoder().encode(`${entry.timestampMs} ${entry.command}`));

  protected override decode(payload: Uint8Array): GroupEntry<string>[] {
    const [timestampMs = '', command = ''] = new TextDecoder().decode(payload).split(' ');
    this.decoded.push(command);
    return [{ level: levels.levelMax, timestampMs: Number(timestampMs) as TimestampMs, command }];
  }

  protected override applyCommand(index: LogIndex, entry: GroupEntry<string>): void {
    this.#applied = index;
    if (entry.timestampMs > this.#timestampMs) this.#timestampMs = entry.timestampMs;
    this.words.push(entry.command);
    this.timestamps.push(entry.timestampMs);
  }

  protected override pass(index: LogIndex): void {
    this.#applied = index;
  }

  protected override get stateTimestampMs(): TimestampMs {
    return this.#timestampMs;
  }

  protected override beginServing(): void {
    this.leaderships.push(`serve ${this.leadTerm}`);
  }

  protected override endLeading(): void {
    this.leaderships.push('end');
  }
}

const makeWordGroup: MakeGroup<WordGroup> = (replica, around, applied, past) =>
  new WordGroup({ base: [replica, past, around], applied });

/** Creates a group with the given number of replicas. */
export function wordMembers(count: number): Members<WordGroup> {
  return new Members<WordGroup>(count, makeWordGroup);
}
