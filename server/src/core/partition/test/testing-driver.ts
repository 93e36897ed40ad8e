/** Helpers for tests that use a single space. */

import {
  compileTemplate,
  decodeTuple,
  encodeTemplate,
  encodeTuple,
  fieldPaths,
  isProblem,
  type MatcherSpec,
  limits as sharedLimits,
  type Template,
  type Value,
} from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';
import { dataFormat } from '../../../base/format-error.ts';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type Sequence,
  type SessionId,
  type Slot,
  type SpaceId,
  type TimestampMs,
  type TupleId,
} from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import { toByteString } from '../../../schema/fields.ts';
import type {
  AttemptId,
  Checks,
  ClaimKey,
  ClaimOptions,
  Command,
  NewTuple,
  Operation,
  SessionOperation,
  WaitRequest,
} from '../../../schema/gen/log.ts';
import type { Rejection, Result } from '../../../schema/gen/results.ts';
import { levels } from '../../../schema/levels.ts';
import type { SpaceEvent } from '../events/event-codec.ts';
import { plainDefinition } from '../grid/definition.ts';
import type { Outcome } from '../outcome.ts';
import { PartitionState } from '../partition-state.ts';
import { SnapshotLoader } from '../snapshot/snapshot-load.ts';
import { storedOutcome } from '../transactions/operations.ts';
import { committing, deletion, partOf, putting, type TestChange } from './testing-changes.ts';
import { readEvents } from './testing-events.ts';

/** A session whose home is another partition. */
export const away: SessionId = idIn(9 as PartitionId, 1) as SessionId;
/** Another session whose home is another partition. */
export const other: SessionId = idIn(9 as PartitionId, 2) as SessionId;
/** The default space for writes. */
export const home: SpaceId = 1 as SpaceId;

/** Creates an operation. The default low watermark is 1. */
export function op(session: SessionId, sequence: number, lowWatermark = 1): SessionOperation {
  return {
    kind: 'session',
    session,
    sequence: sequence as Sequence,
    lowWatermark: lowWatermark as Sequence,
  };
}

/** Loads a space from all chunks of a snapshot, in order. Throws DecodeError if they are invalid. */
export function loadState(
  chunks: Iterable<Uint8Array>,
  limits: Partial<StateLimits> = {},
): PartitionState {
  const loader = new SnapshotLoader(limits);
  for (const chunk of chunks) loader.add(chunk);
  return loader.finish();
}

/** A space and its clock. */
export class Driver {
  state: PartitionState;
  timestampMs = 1_000_000;
  /** The level of the next entries. */
  level: number = levels.levelMax;

  constructor(limits: Partial<StateLimits> = {}) {
    this.state = new PartitionState({ partition: 1 as PartitionId, limits });
  }

  /** Applies a command after some ms and checks the whole state. */
  do(command: Command, afterMs = 0): Outcome {
    this.timestampMs += afterMs;
    const index = (this.state.appliedIndex + 1) as LogIndex;
    const outcome = this.state.apply(index, {
      level: this.level,
      timestampMs: this.timestampMs as TimestampMs,
      command: command.kind === 'lead' ? { format: dataFormat, ...command } : command,
    });
    this.state.verify();
    return outcome;
  }

  know(session: SessionId): void {
    this.do({ kind: 'know', session });
  }

  /** Writes a tuple with these bytes and returns its id. */
  write(text: string, more: { leaseMs?: number; space?: number; slot?: number } = {}): TupleId {
    const outcome = this.do({
      kind: 'write',
      operation: undefined,
      space: (more.space ?? home) as SpaceId,
      tuples: [tuple(text, more.leaseMs, more.slot)],
    });
    assert(outcome.kind === 'result', 'an unconditional write has a result');
    assert(outcome.result.kind === 'written', 'the write succeeds');
    return (outcome.result.tuples[0] as { id: TupleId }).id;
  }

  hand(operation: SessionOperation, ...tuples: TupleId[]): Outcome {
    return this.do({ kind: 'hand', operation, tuples });
  }

  receipt(session: SessionId, sequence: number, id: TupleId, lowWatermark = 1): Outcome {
    const receipts = [{ sequence: sequence as Sequence, tuple: id }];
    return this.do({
      kind: 'receipt',
      session,
      lowWatermark: lowWatermark as Sequence,
      receipts,
      returned: [],
    });
  }

  /** Returns a take, and raises the low watermark. */
  giveBack(session: SessionId, sequence: number, lowWatermark = 1): Outcome {
    const returned = [sequence as Sequence];
    return this.do({
      kind: 'receipt',
      session,
      lowWatermark: lowWatermark as Sequence,
      receipts: [],
      returned,
    });
  }

  end(session: SessionId): Outcome {
    return this.do({ kind: 'end', session });
  }

  delete(id: TupleId, operation?: Operation): Outcome {
    return this.do({ ...deletion(id), operation });
  }

  /** Makes field 1 the unique key of a tag. */
  defineKey(tag: Value): void {
    const definition = {
      ...plainDefinition([tag], 1),
      key: fieldPaths.slice(1, 2),
      isUnique: true,
    };
    this.do({ kind: 'define', space: home, definition, isPreparation: false });
  }

  /** Puts a tuple whose tag has a unique key, and returns its id. */
  put(fields: readonly Value[], more: Partial<NewTuple> = {}): TupleId {
    const outcome = this.commit([putting(record(fields, more))]);
    assert(outcome.kind === 'result' && outcome.result.kind === 'committed', 'the put succeeds');
    return present(outcome.result.written, 'a put has a tuple').id;
  }

  commit(changes: readonly TestChange[], operation?: Operation): Outcome {
    return this.do({ ...committing(this.state, ...changes), operation });
  }

  prepare(attempt: AttemptId, changes: readonly TestChange[], checks?: Partial<Checks>): Outcome {
    return this.do({
      kind: 'old-prepare',
      attempt,
      age: 1,
      part: partOf(this.state, changes, checks),
    });
  }

  /** Delivers the outcome of an attempt from its home. */
  resolve(attempt: AttemptId, commits: boolean): void {
    const number = this.state.outbox.receivedFrom(attempt.home) + 1;
    const message = { number, space: home, tuples: [], resolution: { attempt, commits } };
    this.do({ kind: 'deliver', from: attempt.home, outboxMessages: [message] });
  }

  /** Claims a ready tuple. */
  claim(operation: SessionOperation, id: TupleId, more: Partial<ClaimOptions> = {}): ClaimKey {
    const claim = { timeoutMs: undefined, failuresMax: 0, detached: false, ...more };
    this.do({ kind: 'hand', operation, tuples: [id], claim });
    return { tuple: id, revision: this.state.revision };
  }

  /** The fields of the ready tuples, the oldest first. */
  records(): unknown[] {
    const { tuples } = this.state;
    const found: unknown[] = [];
    for (let row = tuples.oldestReady(home); row >= 0; row = tuples.nextReady(row))
      found.push(decodeTuple(tuples.bytesOf(row)));
    return found;
  }

  /** The ready tuples of a space as text, the oldest first. */
  ready(space: SpaceId = home): string[] {
    const found: string[] = [];
    for (
      let row = this.state.tuples.oldestReady(space);
      row >= 0;
      row = this.state.tuples.nextReady(row)
    ) {
      found.push(Buffer.from(this.state.tuples.bytesOf(row)).toString());
    }
    return found;
  }

  /** All events, as `kind text`. */
  events(): string[] {
    return this.allEvents().map((e) => `${e.kind} ${Buffer.from(e.tuple.bytes).toString()}`);
  }

  allEvents(): readonly SpaceEvent[] {
    const events = readEvents(this.state.eventLog, this.state.eventLog.cutPlace, 1e6, 1e9);
    assert(events !== 'compacted', 'the events were not removed');
    return events;
  }
}

function isMatcher(field: Value | MatcherSpec): field is MatcherSpec {
  return typeof field === 'object' && field !== null && 'kind' in field;
}

/** Creates a template. A plain value matches itself. */
export function templateOf(...fields: readonly (Value | MatcherSpec)[]): Template {
  const matchers = fields.map((field) =>
    isMatcher(field) ? field : ({ kind: 'actual', value: field } as const),
  );
  const template = compileTemplate(encodeTemplate([{ matchers }]));
  assert(!isProblem(template), 'the template is valid');
  return template;
}

/** Creates a tuple with these fields. */
export function record(fields: readonly Value[], more: Partial<NewTuple> = {}): NewTuple {
  return {
    slot: 0 as Slot,
    bytes: encodeTuple(fields, { tupleBytesMax: sharedLimits.tupleBytesMax }),
    leaseMs: undefined,
    ...more,
  };
}

/**
 * Creates a tuple whose bytes are the text. This is enough for entries without a template.
 */
export function tuple(text: string, leaseMs?: number, slot = 0): NewTuple {
  return { slot: slot as Slot, bytes: new Uint8Array(Buffer.from(text)), leaseMs };
}

/** The texts of the tuples that were handed over, or why there are none. */
export function taken(outcome: Outcome): string[] | Rejection | Outcome['kind'] {
  if (outcome.kind === 'stop') return outcome.why;
  if (outcome.kind !== 'result' || outcome.result.kind !== 'handed') return outcome.kind;
  return outcome.result.tuples.map(({ bytes }) => Buffer.from(bytes).toString());
}

/** The stored result of an operation. Undefined if there is none. */
export function resultIn(state: PartitionState, operation: Operation): Result | undefined {
  const earlier = storedOutcome(state, operation);
  return earlier?.kind === 'result' ? earlier.result : undefined;
}

/** Copies an outcome or a result without the fields that are undefined or false, which an encoding leaves out. */
export function comparable(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(comparable);
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value;
  const fields = Object.entries(value).filter(([, each]) => each !== undefined && each !== false);
  return Object.fromEntries(fields.map(([name, each]) => [name, comparable(each)]));
}

/** The request of a job that waits to take one match. */
export function waitRequest(
  job: ClaimKey,
  template: Uint8Array,
  space: SpaceId = home,
): WaitRequest {
  const need = { template: toByteString(template), count: 1, takes: true };
  return { kind: 'request', job, space, need, sinceMs: 0, group: 1, runMs: 0 };
}
