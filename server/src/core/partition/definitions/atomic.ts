/**
 * Runs the statements of an atomic call (semantics 7.16 to 7.22, protocol K4). `plan` only reads the state, and
 * `carryOut` cannot fail. So nothing must be undone, and the leader can use `plan` alone, for reads and quotas.
 *
 * Replicas must agree on the limits, and rejections are stored with the results. So both are part of the log format.
 */
import {
  ELEMENT_TAG,
  type ErrorReason,
  encodeValue,
  FieldOffsets,
  locate,
  located,
  valueText,
  Writer,
  writeFieldKey,
} from '@tuplet/proto';
import { answerTupleBytesMax, atomicTuplesMax } from '../../../base/limits.ts';
import { toByteString } from '../../../schema/fields.ts';
import type {
  Assignment,
  AtomicChange,
  Growth,
  IndexRange,
  RequestRejection,
  Statement,
} from '../../../schema/gen/log.ts';
import type { AtomicResult, SelectedTuple } from '../../../schema/gen/results.ts';
import { added } from '../increment.ts';
import { cancelJob, mustBeEnded } from '../jobs/job-life.ts';
import type { PartitionState } from '../partition-state.ts';
import { noRow, type Row } from '../tuples/rows.ts';
import type { Defined } from './definitions.ts';
import { type Busy, lacksKey, noUniqueKey, overwrite, tagOf } from './keyed-changes.ts';
import { boundsOf } from './sorted-index.ts';
import type { UniqueKeys } from './unique-keys.ts';

/** Maximum size of the tuples that a call selects and builds, in bytes. */
const touchedBytesMax = 32 * 1_024 * 1_024;
/** Maximum size of the keys and index values that a call looks up or writes, in bytes. Encoding lists is slow. */
const keyBytesMax = 2 * 1_024 * 1_024;
/** How many tuples a call can pass because they are taken, claimed or expired. */
const passedMax = 32_768;
/** After a call has counted or skipped this many tuples, it cannot select another range. A million take 30 µs. */
const countedMax = 100_000_000;
/** Maximum size of a tuple in the answer besides its fields, in bytes. */
const selectedOverheadBytes = 40;

const offsets = new FieldOffsets();
const copied = new FieldOffsets();
const writer = new Writer(4_096);
const nullValue = encodeValue(null);
const noRows: readonly Row[] = [];

/** Replaces the versions of a key with a new tuple, or with none. */
interface Change {
  readonly versions: readonly Row[];
  readonly bytes: Uint8Array | undefined;
  readonly leaseMs: number | undefined;
}

export interface Plan {
  readonly result: AtomicResult;
  readonly changes: readonly Change[];
  /** Negative if the call removes more than it adds. */
  readonly growth: Growth;
}

/** Finds out what the statements do in the next entry, or why they cannot run. */
export function plan(state: PartitionState, change: AtomicChange): Plan | Busy | RequestRejection {
  try {
    return new Planner(state, change).run();
  } catch (error) {
    if (error instanceof Stopped) return error.why;
    throw error;
  }
}

/** Makes the changes. The state must be as it was for `plan`. */
export function carryOut(
  state: PartitionState,
  { space, slot }: AtomicChange,
  planned: Plan,
): void {
  state.aheadUs = planned.result.timestampUs - 1_000 * state.timestampMs;
  for (const { versions, bytes, leaseMs } of planned.changes) {
    // The new tuple gets a new id, because a take in flight may name the old one.
    if (bytes !== undefined) overwrite(state, space, { slot, bytes, leaseMs }, versions);
    else for (const row of versions.toReversed()) cancelJob(state, row, 'a client has deleted it');
  }
}

/** Ends a plan from deep inside a statement. */
class Stopped {
  readonly why: Busy | RequestRejection;
  constructor(why: Busy | RequestRejection) {
    this.why = why;
  }
}

class Planner {
  readonly #state: PartitionState;
  readonly #change: AtomicChange;
  /** One count for each finished statement. */
  readonly #counts: number[] = [];
  /** For each statement, its first tuple: the row, or its new contents. */
  readonly #firsts: (Row | Uint8Array | undefined)[] = [];
  #selected: SelectedTuple[] = [];
  readonly #changes: Change[] = [];
  /** The rows that change, and the keys that get their first tuple. */
  readonly #changed = new Set<Row | string>();
  readonly #growth = { tuples: 0, bytes: 0 };
  readonly #used = { tuples: 0, bytes: 0, keyBytes: 0, answerBytes: 0, passed: 0, counted: 0 };
  #nextUs: number;

  constructor(state: PartitionState, change: AtomicChange) {
    this.#state = state;
    this.#change = change;
    this.#nextUs = 1_000 * state.timestampMs + state.aheadUs;
  }

  run(): Plan {
    const counts = this.#counts;
    const hasAny = (position: number): boolean => (counts[position] as number) > 0;
    let isUnmet = false;
    for (const statement of this.#change.statements) {
      if (!statement.ifAny.every(hasAny) || statement.ifNone.some(hasAny)) counts.push(0);
      else isUnmet = !this.#run(statement);
      if (isUnmet) break;
    }
    const result: AtomicResult = {
      kind: 'atomic',
      space: this.#change.space,
      counts,
      tuples: this.#selected,
      isUnmet,
      revision: this.#state.appliedIndex,
      timestampUs: this.#nextUs,
    };
    if (isUnmet) return { result, changes: [], growth: { tuples: 0, bytes: 0 } };
    return { result, changes: this.#changes, growth: this.#growth };
  }

  /** Returns whether its expectation holds. */
  #run(statement: Statement): boolean {
    const { action, range, revision, expectsAny } = statement;
    const { definitions, tuples } = this.#state;
    const tuple = this.#assign(statement.tuple, statement.computed);
    const defined = definitions.ofTuple(this.#change.space, tuple);
    if (defined?.keys === undefined) throw new Stopped(noUniqueKey(tagOf(tuple), defined));
    if (action === 'put') this.#useKeysOf(defined, tuple);
    else this.#useKeyBytes(tuple.length);
    let rows = noRows;
    let versions: readonly Row[] | undefined;
    let count = 0;
    if (range === undefined) {
      versions = this.#versions(statement, defined, defined.keys, tuple);
      const row = defined.keys.presentOf(versions);
      if (row !== noRow && tuples.rows.state(row) !== 'handed') rows = [row];
    } else [rows, count] = this.#range(statement, range, defined.keys, tuple);
    count ||= rows.length;
    const isMet =
      (!expectsAny || count > 0) &&
      (revision === undefined ||
        (revision === 0
          ? count === 0
          : count > 0 && tuples.rows.revision(rows[0] as Row) === revision));
    if (!isMet) this.#selected = [];
    if (isMet && action === 'put') {
      this.#put(statement, defined.keys, tuple, versions ?? noRows);
      count = 1;
    } else
      for (const row of rows) {
        this.#use(1, versions === undefined ? this.#storedBytes(row) : 0);
        if (isMet && action === 'update') this.#update(statement, defined, row, versions ?? [row]);
        else this.#note(statement, row, undefined, this.#leaseMs(row));
        if (isMet && action === 'delete') this.#replace(versions ?? [row], undefined, undefined);
      }
    this.#counts.push(count);
    return isMet;
  }

  /** The tuples with a key. A change waits until no client has one of them. */
  #versions(
    { action }: Statement,
    defined: Defined,
    keys: UniqueKeys,
    tuple: Uint8Array,
  ): readonly Row[] {
    const { tuples } = this.#state;
    const versions =
      action === 'put' ? keys.versionsOf(tuple) : keys.versionsWith(this.#key(defined, tuple));
    if (versions === undefined) throw new Stopped(lacksKey(defined, tuple));
    for (const row of versions) this.#use(0, this.#storedBytes(row));
    const held = action === 'read' ? undefined : versions.find((row) => tuples.rows.isHeld(row));
    if (held !== undefined) throw new Stopped({ busy: tuples.idOf(held) });
    return versions;
  }

  #key({ definition }: Defined, tagAndKey: Uint8Array): Uint8Array {
    const { arity } = offsets.scan(tagAndKey);
    const { length } = definition.key;
    if (arity !== 1 + length)
      this.#stop(
        'REQUEST_INVALID',
        `the tag must be followed by the ${length} values of its key, got ${arity - 1}; to select by the index, add a range`,
      );
    writer.reset();
    for (let field = 0; field < arity; field += 1) writeFieldKey(writer, tagAndKey, offsets, field);
    return writer.view();
  }

  /** The selected rows, or for a count only their number. */
  #range(
    { action }: Statement,
    range: IndexRange,
    keys: UniqueKeys,
    prefix: Uint8Array,
  ): [readonly Row[], number] {
    const { sorted } = keys;
    const { tuples, jobs, timestampMs } = this.#state;
    const used = this.#used;
    if (sorted === undefined)
      this.#stop(
        'REQUEST_INVALID',
        `a range needs an index, but tag ${valueText(tagOf(prefix))} has none; define it with one, such as index: [2, 3]`,
      );
    const values = offsets.scan(prefix).arity - ((range.from ?? range.to) ? 0 : 1);
    if (values >= sorted.paths.length)
      this.#stop(
        'REQUEST_INVALID',
        `the index has ${sorted.paths.length - 1} fields, but the values and the range need ${values}`,
      );
    if (used.counted > countedMax) this.#tooLarge(`count or skip more than ${countedMax} tuples`);
    const bounds = boundsOf(prefix, range);
    if (action === 'count') {
      const count = sorted.count(bounds);
      used.counted += count;
      return [noRows, Math.max(0, count - range.skip)];
    }
    used.counted += range.skip;
    const rows: Row[] = [];
    sorted.walk(bounds, range, (row) => {
      const isGone =
        tuples.rows.state(row) === 'handed' ||
        tuples.rows.isExpired(row, timestampMs) ||
        !keys.hasKey(row);
      const isBusy =
        action !== 'read' && (tuples.rows.isHeld(row) || jobs.hasOlder(tuples.idOf(row)));
      if (!isGone && !isBusy) return rows.push(row) < range.limit;
      used.passed += 1;
      return (
        used.passed <= passedMax ||
        this.#tooLarge(`pass more than ${passedMax} tuples that workers have or that have expired`)
      );
    });
    return [rows, 0];
  }

  #put(statement: Statement, keys: UniqueKeys, bytes: Uint8Array, versions: readonly Row[]): void {
    const { leaseMs } = statement;
    this.#use(1, bytes.length);
    if (versions.length === 0) this.#changeOnce(toByteString(keys.keyOf(bytes) as Uint8Array));
    this.#replace(versions, bytes, leaseMs);
    this.#note(statement, noRow, bytes, leaseMs);
  }

  #update(statement: Statement, defined: Defined, row: Row, versions: readonly Row[]): void {
    const ofKey = statement.set.find((each) =>
      defined.definition.key.some(({ field }) => field === each.field),
    );
    if (ofKey !== undefined)
      this.#stop(
        'ROUTE_CHANGES',
        `field ${ofKey.field} belongs to the key; delete the tuple and put a new one`,
      );
    const bytes = this.#assign(this.#state.tuples.bytesOf(row), statement.set);
    this.#useKeysOf(defined, bytes);
    const leaseMs = this.#leaseMs(row);
    this.#replace(versions, bytes, leaseMs);
    this.#note(statement, row, bytes, leaseMs);
  }

  #replace(
    versions: readonly Row[],
    bytes: Uint8Array | undefined,
    leaseMs: number | undefined,
  ): void {
    const { rows } = this.#state.tuples;
    const { tupleBytesMax } = this.#change;
    if (bytes !== undefined && bytes.length > tupleBytesMax)
      this.#stop('TUPLE_TOO_LARGE', `the tuple has ${bytes.length} bytes, limit ${tupleBytesMax}`);
    for (const row of versions) {
      this.#changeOnce(row);
      // A job that must be undone stays for now.
      if (bytes !== undefined && mustBeEnded(this.#state.jobs.of(row))) continue;
      this.#growth.tuples -= 1;
      this.#growth.bytes -= rows.size(row);
    }
    this.#growth.tuples += bytes === undefined ? 0 : 1;
    this.#growth.bytes += bytes?.length ?? 0;
    this.#changes.push({ versions, bytes, leaseMs });
  }

  #changeOnce(target: Row | string): void {
    if (this.#changed.has(target))
      this.#stop('REQUEST_INVALID', 'an earlier statement changes the same tuple; combine the two');
    this.#changed.add(target);
  }

  /** Keeps a tuple of the present statement for later ones and for the answer. `bytes` are its new contents. */
  #note({ fields }: Statement, row: Row, bytes: Uint8Array | undefined, leaseMs = 0): void {
    const { tuples, appliedIndex } = this.#state;
    const statement = this.#counts.length;
    this.#firsts[statement] ??= bytes ?? row;
    if (fields === 0) return;
    const whole = bytes ?? tuples.bytesOf(row);
    const end = offsets.end(Math.min(fields, offsets.scan(whole).arity) - 1);
    this.#used.answerBytes += selectedOverheadBytes + end;
    if (this.#used.answerBytes > answerTupleBytesMax)
      this.#tooLarge(`return more than ${answerTupleBytesMax} bytes`);
    const revision = bytes === undefined ? tuples.rows.revision(row) : appliedIndex;
    const isClaimed = bytes === undefined && tuples.rows.isClaimed(row);
    this.#selected.push({ statement, bytes: whole.slice(0, end), revision, leaseMs, isClaimed });
  }

  /** Returns a tuple with some fields replaced. The assignments are sorted by field. */
  #assign(tuple: Uint8Array, assignments: readonly Assignment[]): Uint8Array {
    if (assignments.length === 0) return tuple;
    const { arity } = offsets.scan(tuple);
    writer.reset();
    let done = 0;
    for (const assignment of assignments) {
      const { field } = assignment;
      if (field >= arity)
        this.#stop(
          'REQUEST_INVALID',
          `the tuple has ${arity} fields, but none at position ${field}`,
        );
      const value = this.#value(assignment, tuple);
      this.#use(0, value.length);
      writer.raw(tuple.subarray(done, offsets.end(field - 1)));
      writer.byte(ELEMENT_TAG);
      writer.lengthDelimited(value);
      done = offsets.end(field);
    }
    writer.raw(tuple.subarray(done));
    return writer.view().slice();
  }

  #value(assignment: Assignment, tuple: Uint8Array): Uint8Array {
    const { field, source, value: operand } = assignment;
    let value: Uint8Array;
    if (source === undefined) return operand as Uint8Array;
    if (source === 'same') value = tuple.subarray(offsets.start(field), offsets.end(field));
    else if (source === 'copy') value = this.#copy(assignment);
    else {
      value = encodeValue(source === 'timestamp' ? this.#nextUs : -this.#nextUs);
      this.#nextUs += 1;
    }
    if (operand === undefined) return value;
    const sum = added(field, value, operand);
    return 'reason' in sum ? this.#stop(sum.reason, sum.message) : encodeValue(sum.value);
  }

  #copy({ statement, copiedField: field }: Assignment): Uint8Array {
    const first = this.#firsts[statement];
    if (first === undefined) return nullValue;
    const { tuples } = this.#state;
    // The tuple can be in a file.
    if (typeof first === 'number') this.#use(0, tuples.rows.size(first));
    const tuple = typeof first === 'number' ? tuples.bytesOf(first) : first;
    const { arity } = copied.scan(tuple);
    if (field < arity) return tuple.subarray(copied.start(field), copied.end(field));
    return this.#stop(
      'REQUEST_INVALID',
      `the tuple of statement ${statement} has ${arity} fields, but none at position ${field}`,
    );
  }

  #leaseMs(row: Row): number | undefined {
    const leaseMs = this.#state.tuples.rows.leaseEndMs(row) - this.#state.timestampMs;
    return Number.isFinite(leaseMs) ? Math.max(1, leaseMs) : undefined;
  }

  /** The history copies the steps of a tuple that is removed. */
  #storedBytes(row: Row): number {
    return this.#state.tuples.rows.size(row) + this.#state.jobs.stepBytesOf(row);
  }

  #useKeysOf({ definition: { key, index = [] } }: Defined, tuple: Uint8Array): void {
    offsets.scan(tuple);
    for (const path of [...key, ...index])
      if (locate(path, tuple, offsets)) this.#useKeyBytes(located.end - located.start);
  }

  #useKeyBytes(bytes: number): void {
    this.#used.keyBytes += bytes;
    if (this.#used.keyBytes > keyBytesMax)
      this.#tooLarge(`have more than ${keyBytesMax} bytes in the fields of keys and indexes`);
  }

  #use(tuples: number, bytes: number): void {
    const used = this.#used;
    used.tuples += tuples;
    used.bytes += bytes;
    if (used.tuples > atomicTuplesMax)
      this.#tooLarge(`select or put more than ${atomicTuplesMax} tuples`);
    if (used.bytes > touchedBytesMax) this.#tooLarge(`touch more than ${touchedBytesMax} bytes`);
  }

  #tooLarge(what: string): never {
    this.#stop('REQUEST_TOO_LARGE', `the statements up to this one ${what}; lower their limits`);
  }

  #stop(reason: ErrorReason, message: string): never {
    throw new Stopped({ reason, message: `statement ${this.#counts.length}: ${message}` });
  }
}
