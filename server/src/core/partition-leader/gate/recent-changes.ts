/** Knows which tuples the commands in flight have changed, so that a read of others need not wait at the gate. */

import { FieldOffsets, type Run, type Template } from '@tuplet/proto';
import type { LogIndex, SpaceId } from '../../../base/ids.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { FieldMask } from '../../partition/store/field-mask.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { RowObserver } from '../../partition/store/tuple-store.ts';
import type { Gate } from './gate.ts';

const offsets = new FieldOffsets();

/** A counted tag, the id of a tuple, or the negated id of a space. */
type Subject = object | number;

/** The revision of the last change of each subject. It forgets those that are durable. */
class LastChanges {
  #older = new Map<Subject, LogIndex>();
  #newer = new Map<Subject, LogIndex>();
  /** No revision in `#older` is higher. */
  #olderRevision = 0;

  set(subject: Subject, revision: LogIndex): void {
    this.#newer.set(subject, revision);
  }

  get(subject: Subject): number {
    return this.#newer.get(subject) ?? this.#older.get(subject) ?? 0;
  }

  forget(durable: LogIndex, revision: LogIndex): void {
    if (durable < this.#olderRevision || this.#older.size + this.#newer.size === 0) return;
    this.#older = this.#newer;
    this.#newer = new Map();
    this.#olderRevision = revision;
  }
}

/** Its methods return the revision that must be durable before the answer of a read leaves. */
export class RecentChanges implements RowObserver {
  readonly #state: PartitionState;
  readonly #gate: Gate;
  readonly #changes = new LastChanges();
  readonly #removals = new LastChanges();
  readonly #tags = new WeakSet<object>();
  /** The last command that can change any answer, such as a definition. */
  #ruleRevision = 0;

  constructor(state: PartitionState, gate: Gate) {
    this.#state = state;
    this.#gate = gate;
  }

  /** For a read by unique keys, each `[tag, key]` with its row in any state. */
  ofKeys(
    space: SpaceId,
    keys: readonly { readonly tagAndKey: Uint8Array; readonly row: Row }[],
  ): LogIndex {
    let revision = this.#ofAll();
    for (const { tagAndKey: bytes, row } of keys) {
      const last =
        row === noRow
          ? this.#removals.get(
              this.#tagOf(space, {
                bytes,
                start: offsets.scan(bytes).start(0),
                end: offsets.end(0),
              }),
            )
          : this.#changes.get(this.#state.tuples.idOf(row));
      revision = Math.max(revision, last);
    }
    return revision as LogIndex;
  }

  /** For a search. Without a template, it concerns the whole space. */
  ofMatches(space: SpaceId, template: Template | undefined): LogIndex {
    let revision = this.#ofAll();
    for (const { matchers } of template?.alternatives ?? [{ matchers: [] }]) {
      const [first] = matchers;
      const subject = first?.kind === 'actual' ? this.#tagOf(space, first) : -space;
      revision = Math.max(revision, this.#changes.get(subject));
    }
    return revision as LogIndex;
  }

  /** A lease ends with the timestamp of any command, before another one removes its tuple. */
  #ofAll(): number {
    const { tuples, timestampMs, revision } = this.#state;
    return tuples.deadlines.nextMs <= timestampMs ? revision : this.#ruleRevision;
  }

  #tagOf(space: SpaceId, tag: Run): Subject {
    const counted = this.#state.tuples.tags.find(space, tag);
    return typeof counted === 'object' ? counted : -space;
  }

  /** Call it when the last command can have changed the answer of any read. */
  changedRules(): void {
    this.#ruleRevision = this.#state.revision;
  }

  /** Call it regularly. */
  tick(): void {
    this.#changes.forget(this.#gate.durable, this.#state.revision);
    this.#removals.forget(this.#gate.durable, this.#state.revision);
  }

  changed(row: Row): void {
    this.#changes.set(this.#state.tuples.idOf(row), this.#state.revision);
    this.#setTag(this.#changes, row);
  }

  renewed(row: Row): void {
    this.changed(row);
  }

  removed(row: Row, edited?: FieldMask): void {
    // `changed` follows if the tuple only gets new contents.
    if (edited !== undefined) return;
    this.#setTag(this.#changes, row);
    this.#setTag(this.#removals, row);
  }

  #setTag(last: LastChanges, row: Row): void {
    const { tuples, revision } = this.#state;
    const tag = tuples.tags.ofRow(row);
    const space = -tuples.rows.space(row);
    if (tag !== undefined && !this.#tags.has(tag)) {
      // The tag may have been counted before, and lost its last tuple just now.
      this.#removals.set(tag, this.#removals.get(space) as LogIndex);
      this.#tags.add(tag);
    }
    if (tag !== undefined) last.set(tag, revision);
    last.set(space, revision);
  }
}
