/**
 * The definitions of the tags in a partition (semantics 7), with what each replica must know to apply them:
 * the unique keys, the recent takes of rate limits, and which tags hold records. The leader's queues decide about
 * everything else.
 */

import {
  decodeValue,
  FieldOffsets,
  identityOfValue,
  KeyHasher,
  keyOf,
  type Meter,
  NumberMap,
  type Value,
} from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import { required } from '../../../base/wire-fields.ts';
import type { Definition, Limit } from '../../../schema/gen/log.ts';
import type { DefinitionItem, TakesUntil } from '../../../schema/gen/snapshot.ts';
import { skipsRate } from '../jobs/job.ts';
import type { JobCounter, JobParts } from '../jobs/job-parts.ts';
import { isReplayOf27 } from '../jobs/job-parts.ts';
import type { FieldMask } from '../store/field-mask.ts';
import type { Row } from '../store/rows.ts';
import type { ContentObserver } from '../store/tuple-store.ts';
import { definitionBytes, isPlain, keyHasher, needsQueue } from './definition.ts';
import { NamedFields } from './fields.ts';
import { allKeys, RecentTakes, withoutTake, withTake } from './recent-takes.ts';
import { SpaceTagMap } from './space-tag-map.ts';
import { type KeyParts, UniqueKeys } from './unique-keys.ts';

/**
 * Maximum size of the definitions of a space in one partition, in bytes: about 250 usual ones. Replicas must
 * agree on it.
 */
export const definitionsBytesMax = 262_144;

type DefinitionParts = KeyParts & Pick<JobParts, 'limits' | 'format'>;

/** The parts of a partition's state that a change by key needs. It can replace a job. */
export interface GridParts extends JobParts, KeyParts {
  readonly definitions: Definitions;
  readonly family: { keyCutOf(space: SpaceId, tag: Value): Pick<Definition, 'key'> | undefined };
}

/** A definition that is in force. */
export interface Defined {
  readonly space: SpaceId;
  readonly definition: Definition;
  /** Undefined unless the fields have names. */
  readonly fields: NamedFields | undefined;
  readonly hashKey: ReturnType<typeof keyHasher>;
  /** Hashes the keys for splits. */
  readonly keyed: KeyHasher;
  /** Undefined unless the key is unique. */
  readonly keys: UniqueKeys | undefined;
  readonly takes: RecentTakes;
  /** If the key is unique: the identities of the tags of which a worker has removed a tuple. */
  readonly jobTags: Set<string>;
}

const offsets = new FieldOffsets();
const none: readonly Defined[] = [];

export class Definitions implements ContentObserver, JobCounter {
  /** Grows with each change. Each replica has its own count. */
  changes = 0;
  readonly #state: DefinitionParts;
  /** For each space, the oldest first. */
  readonly #spaces = new NumberMap<readonly Defined[]>();
  readonly #byTag = new SpaceTagMap<Defined>();
  /** For each space, the definitions with a rate limit for each key. */
  readonly #rated = new NumberMap<readonly Defined[]>();
  readonly #strictSpaces = new Set<SpaceId>();
  /** The last definition of a snapshot that is being loaded. */
  #loaded: Defined | undefined;

  constructor(state: DefinitionParts) {
    this.#state = state;
  }

  hasSpace(space: SpaceId): boolean {
    return this.#byTag.hasSpace(space);
  }

  /** Whether a definition of the space forbids overtaking. */
  hasStrict(space: SpaceId): boolean {
    return this.#strictSpaces.has(space);
  }

  /** Those of all spaces, sorted by space. */
  all(): readonly Defined[] {
    return this.#spaces.values().flat();
  }

  ofSpace(space: SpaceId): readonly Defined[] {
    return this.#spaces.get(space) ?? none;
  }

  ofTag(space: SpaceId, tag: Value): Defined | undefined {
    return this.#byTag.ofKey(space, keyOf(tag));
  }

  /** The definition of the tag with this key encoding. */
  ofKey(space: SpaceId, key: Uint8Array): Defined | undefined {
    return this.#byTag.ofKey(space, key);
  }

  ofTuple(space: SpaceId, tuple: Uint8Array): Defined | undefined {
    return this.hasSpace(space)
      ? this.#byTag.ofTuple(space, tuple, offsets.scan(tuple))
      : undefined;
  }

  ofRow(row: Row): Defined | undefined {
    const { tuples } = this.#state;
    const space = tuples.rows.space(row);
    if (!this.hasSpace(space)) return undefined;
    return this.#byTag.ofTuple(space, tuples.scan(row, offsets), offsets);
  }

  /** The definitions that have one of these tags. */
  overlapping(space: SpaceId, { tags }: Definition): readonly Defined[] {
    return [...new Set(tags.flatMap((tag) => this.ofTag(space, tag) ?? []))];
  }

  /**
   * Replaces the definitions of these tags. The other tags of a plain definition keep it. If the key is unique, `keys` must
   * have all tuples.
   */
  set(space: SpaceId, definition: Definition, keys?: UniqueKeys): Defined {
    const names = new Set(definition.tags.map(identityOfValue));
    const before = this.ofTag(space, definition.tags[0] ?? null);
    const all = this.ofSpace(space).flatMap((each) => {
      const tags = each.definition.tags.filter((tag) => !names.has(identityOfValue(tag)));
      if (tags.length === each.definition.tags.length) return each;
      return tags.length === 0 ? [] : { ...each, definition: { ...each.definition, tags } };
    });
    const defined = newDefined(
      space,
      definition,
      keys,
      this.#takesAfter(before, definition),
      this.#state.tuples.comparisons,
    );
    for (const tag of definition.tags)
      if (this.ofTag(space, tag)?.jobTags.has(identityOfValue(tag))) addJobTags(defined, [tag]);
    // Forget the oldest plain definitions if the space is over its limit.
    let bytes = [...all, defined].reduce((sum, each) => sum + definitionBytes(each.definition), 0);
    const kept = all.filter((each) => {
      if (bytes <= definitionsBytesMax || !isPlain(each.definition)) return true;
      bytes -= definitionBytes(each.definition);
      return false;
    });
    this.#setSpace(space, [...kept, defined]);
    return defined;
  }

  /** Takes continue to count under a new rate, so that changing it allows no burst. */
  #takesAfter(before: Defined | undefined, { total, perKey }: Definition): RecentTakes {
    const takes = perKey.max > 0 && before !== undefined ? before.takes : new RecentTakes();
    takes.set(allKeys, total.max > 0 && before !== undefined ? before.takes.get(allKeys) : []);
    return takes;
  }

  drop(space: SpaceId): void {
    if (this.hasSpace(space)) this.#setSpace(space, none);
  }

  #setSpace(space: SpaceId, all: readonly Defined[]): void {
    this.#byTag.setSpace(space, all, ({ definition }) => definition.tags);
    this.#setLists(space, all);
  }

  #setLists(space: SpaceId, all: readonly Defined[]): void {
    if (all.length === 0) this.#spaces.delete(space);
    else this.#spaces.set(space, all);
    const rated = all.filter(({ definition }) => definition.perKey.max > 0);
    if (rated.length === 0) this.#rated.delete(space);
    else this.#rated.set(space, rated);
    if (all.some(({ definition }) => definition.forbidsOvertaking)) this.#strictSpaces.add(space);
    else this.#strictSpaces.delete(space);
    this.changes += 1;
  }

  // Unique keys.

  added(row: Row, isLoaded: boolean, edited?: FieldMask): void {
    const { tuples } = this.#state;
    const index = this.ofRow(row)?.keys?.index;
    if (!index?.isAffectedBy(edited)) return;
    // While a snapshot is loaded, its files may not be readable yet.
    if (!tuples.canSpill(row)) index.add(row);
    else if (isLoaded) index.add(row, tuples.rows.keyHash(row));
    else tuples.rows.setKeyHash(row, index.add(row));
  }

  removed(row: Row, edited?: FieldMask): void {
    const index = this.ofRow(row)?.keys?.index;
    if (index?.isAffectedBy(edited)) index.remove(row);
  }

  // Records and jobs.

  /**
   * Whether the ready tuples of a tag are records, and so no backlog. All statistics rely on this rule. A queue can
   * have a unique key too, and shows that by its options, or when a worker first removes one of its tuples.
   */
  holdsRecords(space: SpaceId, tag: Value): boolean {
    const defined = this.ofTag(space, tag);
    if (defined?.definition.isUnique !== true || needsQueue(defined.definition)) return false;
    return !defined.jobTags.has(identityOfValue(tag));
  }

  /** Remembers that a tag holds jobs. This is replicated, because a backlog matters most while workers are down. */
  countCompletion(row: Row): void {
    const defined = this.ofRow(row);
    if (!defined?.definition.isUnique || defined.jobTags.size === defined.definition.tags.length)
      return;
    const chunk = this.#state.tuples.scan(row, offsets);
    addJobTags(defined, [decodeValue(chunk.subarray(offsets.start(0), offsets.end(0)))]);
  }

  // Rate limits.

  /** Counts that a client gets a tuple now. */
  countTake(row: Row): void {
    const { timestampMs } = this.#state;
    this.#changeTakes(row, (takes, rate) => withTake(takes, rate, timestampMs));
  }

  /** Forgets the take of a tuple at this time, because its worker has not begun the work. */
  refundTake(row: Row, takenAtMs: number): void {
    this.#changeTakes(row, (takes, rate) => withoutTake(takes, rate, takenAtMs));
  }

  #changeTakes(
    row: Row,
    change: (takes: readonly TakesUntil[], rate: Limit) => readonly TakesUntil[],
  ): void {
    const defined = this.ofRow(row);
    const job = this.#state.jobs.of(row);
    if (defined === undefined || (isReplayOf27(this.#state) ? job.isResuming : skipsRate(job)))
      return;
    const { takes, definition, hashKey } = defined;
    const { total, perKey, key } = definition;
    if (total.max > 0) takes.set(allKeys, change(takes.get(allKeys), total));
    if (perKey.max === 0) return;
    const hash = hashKey(this.#state.tuples.scanWith(row, key, offsets), offsets);
    takes.set(hash, change(takes.get(hash), perKey));
    // More than one, so that old keys cannot pile up.
    takes.forget(this.#state.timestampMs, 2);
  }

  /** Frees the takes that no longer count, even if no new take happens. */
  forgetOldTakes(): void {
    const { timestampMs, limits } = this.#state;
    for (const { takes } of this.#rated.values().flat())
      takes.forget(timestampMs, limits.batchTuplesMax);
  }

  /** Memory of the recent takes in a space, in bytes. It counts towards the quota, because it grows with the keys. */
  takeBytesIn(space: SpaceId): number {
    return (this.#rated.get(space) ?? none).reduce((sum, { takes }) => sum + takes.bytes, 0);
  }

  // Snapshots.

  items(definitions: readonly Defined[] = this.all()): DefinitionItem[] {
    return definitions.flatMap(({ space, definition, takes, jobTags }): DefinitionItem[] => {
      const tags = definition.tags.filter((tag) => jobTags.has(identityOfValue(tag)));
      return [
        { kind: 'definition', space, definition },
        ...(tags.length > 0 ? [{ kind: 'jobs', tags } as const] : []),
        ...takes.windows(this.#state.timestampMs),
      ];
    });
  }

  /** Call it for each item, before the tuples are added to their lists. */
  load(item: DefinitionItem): void {
    if (item.kind === 'window') {
      required(this.#loaded).takes.set(item.hash, item.takes);
      return;
    }
    if (item.kind === 'jobs') {
      addJobTags(required(this.#loaded), item.tags);
      return;
    }
    const { space, definition } = item;
    const keys = definition.isUnique ? new UniqueKeys(this.#state, definition) : undefined;
    this.#loaded = newDefined(
      space,
      definition,
      keys,
      new RecentTakes(),
      this.#state.tuples.comparisons,
    );
    // Saved definitions do not overlap. `set` would encode all earlier tags again to find that out.
    this.#byTag.add(space, [this.#loaded], () => definition.tags);
    this.#setLists(space, [...this.ofSpace(space), this.#loaded]);
  }
}

export function newDefined(
  space: SpaceId,
  definition: Definition,
  keys: UniqueKeys | undefined,
  takes: RecentTakes,
  meter: Meter,
): Defined {
  const hashKey = keyHasher(space, definition, meter);
  const fields = definition.fields.length > 0 ? new NamedFields(definition) : undefined;
  const keyed = new KeyHasher(definition.key);
  return { space, definition, fields, hashKey, keyed, keys, takes, jobTags: new Set() };
}

/** Only a unique key makes records, so other definitions need not remember their jobs. */
export function addJobTags({ definition, jobTags }: Defined, tags: readonly Value[]): void {
  if (definition.isUnique) for (const tag of tags) jobTags.add(identityOfValue(tag));
}
