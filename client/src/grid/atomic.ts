/** The statements of `space.atomic`, their messages, and their result. */
import { decodeTuple, encodeValue, limits } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { Action, Source } from '@tuplet/proto/contract';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkedCount,
  checkFlag,
  checkOptions,
  rejectOption,
  replaceChecks,
  shown,
} from '../calls/options.ts';
import { toDuration, tupleBytes } from '../calls/request-fields.ts';
import { errorFor } from '../error.ts';
import { fromStored, toStored, type Value, type Writable } from '../tuples/value.ts';

/** A value that the server computes. See `computed`. */
export class Computed {
  readonly source: Source;
  readonly plus: number | bigint | undefined;
  readonly from: readonly [Statement, field: number] | undefined;

  constructor(source: Source, plus?: number | bigint, from?: readonly [Statement, number]) {
    this.source = source;
    this.plus = plus;
    this.from = from;
  }
}

/** Values that the server computes. Each can be a field of a statement's tuple, or a value in its `set`. */
export const computed = {
  /** The present value of the field, plus a number, as with `increment`. */
  add: (delta: number | bigint): Computed => new Computed(Source.SAME, delta),
  /** A field of the first tuple of an earlier statement, after its change, plus a number. If it has none: null, or with a number FIELD_NOT_NUMERIC. */
  copy: (statement: Statement, field: number, plus?: number | bigint): Computed =>
    new Computed(Source.COPY, plus, [statement, field]),
  /** The server's time in µs since 1970. Each one is higher than the one before, so it orders a queue or a log. */
  timestamp: new Computed(Source.TIMESTAMP) as Computed,
  /** The same with a minus sign, so that the newest tuple comes first in an index. */
  negativeTimestamp: new Computed(Source.NEGATIVE_TIMESTAMP) as Computed,
} as const;

type Fields = readonly (Writable | Computed)[];

/** Some of the tuples that have a statement's values in the first fields of their index. */
export interface IndexRange {
  /** The lowest value of the index's next field. Default: no limit. */
  readonly from?: Writable | undefined;
  /** The highest one. Default: no limit. */
  readonly to?: Writable | undefined;
  /** Begins with the last tuple. */
  readonly descending?: boolean | undefined;
  /** Leaves out this many tuples first. Default: 0. */
  readonly skip?: number | undefined;
  /** Selects at most this many: 1 to 4,000. Only `count` needs none. */
  readonly limit?: number;
}

/**
 * One action of `space.atomic`. `put` has a whole tuple. The others have a tag and the values of its key, or with
 * `range` a tag and values for the first fields of its index. Changes of a range leave out claimed tuples.
 */
export type Statement = (
  | { readonly read: Fields; readonly range?: IndexRange }
  | { readonly count: Fields; readonly range?: IndexRange }
  | { readonly put: Fields; readonly leaseMs?: number | undefined }
  | {
      readonly update: Fields;
      readonly range?: IndexRange;
      /** The new values, by the positions of their fields. */
      readonly set: Readonly<Record<number, Writable | Computed>>;
    }
  | { readonly delete: Fields; readonly range?: IndexRange }
) & {
  /** Runs only if each of these earlier statements has selected or put a tuple. */
  readonly ifAny?: readonly Statement[] | undefined;
  /** Runs only if none of these earlier statements has. A skipped statement has selected none. */
  readonly ifNone?: readonly Statement[] | undefined;
  /**
   * The call has no effect unless the statement selects `any` tuple or `none`, or its first one has this revision. For
   * `put`, this applies to the present tuple of the key.
   */
  readonly expect?: 'any' | 'none' | number | undefined;
  /** How many fields of each tuple the result has, after its change. Default: all for `read`, otherwise none. */
  readonly fields?: number | undefined;
};

/** Options of `atomic`. */
export interface AtomicOptions extends CallOptions {
  /**
   * Set it if the call does work that is already in the space. Like the results of workers, it can then use
   * the reserve of a full space or node, so that the backlog can shrink.
   */
  readonly isWork?: boolean;
}
export const atomicChecks: Checks<AtomicOptions> = { ...callChecks, isWork: checkFlag };

/** A tuple in the result of `atomic`. */
export interface SelectedTuple {
  readonly fields: readonly Value[];
  /** For `expect` and `ifRevision`. */
  readonly revision: number;
  /** The rest of its lease. Undefined: it never expires. */
  readonly leaseMs: number | undefined;
  /** Whether a worker or a transaction has it. */
  readonly isClaimed: boolean;
}

/** The `expect` of a statement does not hold, so `atomic` has changed nothing. */
export class UnmetExpectation extends Error {
  override readonly name = 'UnmetExpectation';
  readonly statement: Statement;
  /** What the statement has selected instead, if it asks for `fields`. */
  readonly tuples: readonly SelectedTuple[];

  constructor(statement: Statement, position: number, tuples: readonly SelectedTuple[]) {
    const { expect } = statement;
    const expected = typeof expect === 'number' ? `revision ${expect}` : shown(expect);
    super(`nothing has changed, because statement ${position} expects ${expected}`);
    this.statement = statement;
    this.tuples = tuples;
  }
}

type Positions = ReadonlyMap<Statement, number>;

/** What the statements of `atomic` have selected. Its methods take the objects that were passed to the call. */
export class AtomicResult {
  /** The revision of all tuples that the call has put or updated. */
  readonly revision: number;
  /** The server's time in µs since 1970. No later `computed.timestamp` is lower. */
  readonly timestampUs: number;
  readonly #positions: Positions;
  readonly #counts: readonly number[];
  readonly #tuples: SelectedTuple[][] = [];
  readonly #isUnmet: boolean;
  #isComplete = true;

  /** Use `Space.atomic`. */
  constructor(positions: Positions, response: contract.AtomicResponse, isExact: boolean) {
    this.revision = response.revision;
    this.timestampUs = response.timestampUs;
    this.#positions = positions;
    this.#counts = response.counts;
    this.#isUnmet = response.unmet;
    for (const { statement, tuple, revision, leaseMs, claimed } of response.tuples) {
      this.#isComplete &&= tuple !== null;
      const values = tuple === null ? [] : decodeTuple(tuple, limits);
      const fields = values.map((value) => fromStored(value, isExact));
      this.#tuples[statement] ??= [];
      this.#tuples[statement].push({
        fields,
        revision,
        leaseMs: leaseMs || undefined,
        isClaimed: claimed,
      });
    }
  }

  /** How many tuples a statement has selected, counted or put. 0 if it was skipped. */
  count(statement: Statement): number {
    return this.#counts[positionOf(this.#positions, statement)] ?? 0;
  }

  /** The tuples of a `read`, or of another statement with `fields`. */
  tuples(statement: Statement): readonly SelectedTuple[] {
    return this.#tuples[positionOf(this.#positions, statement)] ?? [];
  }

  /** For `Space.atomic`: throws unless the call has taken effect, and its result is complete. */
  checked(): this {
    const last = this.#counts.length - 1;
    if (this.#isUnmet) {
      const statement = [...this.#positions.keys()][last] as Statement;
      throw new UnmetExpectation(statement, last, this.#isComplete ? this.tuples(statement) : []);
    }
    if (this.#isComplete) return this;
    const message =
      'the call has taken effect, but so long ago that the server has dropped its tuples';
    throw errorFor('OUTCOME_UNKNOWN', message);
  }
}

export function positionsOf(statements: readonly Statement[]): Positions {
  if (!Array.isArray(statements)) rejectOption('statements', statements, 'a list of statements');
  const positions = new Map(statements.map((statement, position) => [statement, position]));
  if (positions.size === statements.length) return positions;
  throw errorFor('REQUEST_INVALID', 'the list has the same statement twice; pass a copy of it');
}

function positionOf(positions: Positions, statement: Statement): number {
  const position = positions.get(statement);
  if (position !== undefined) return position;
  const message = `${shown(statement)} is not in the list of statements; use the same object, not a copy`;
  throw errorFor('REQUEST_INVALID', message);
}

const actions = {
  read: Action.READ,
  count: Action.COUNT,
  put: Action.PUT,
  update: Action.UPDATE,
  delete: Action.DELETE,
} as const;
const actionNames = Object.keys(actions) as (keyof typeof actions)[];

/** A statement with the properties of all actions. The server checks which ones fit together. */
type AnyStatement = { readonly [Name in keyof typeof actions]?: Fields } & Partial<
  Omit<
    Extract<Statement, { update: Fields }> & Extract<Statement, { put: Fields }>,
    'update' | 'put'
  >
>;

function checkList(name: string, list: unknown): void {
  if (!Array.isArray(list)) rejectOption(name, list, 'a list');
}

function checkNatural(name: string, count: number): void {
  checkedCount(name, count, [0, Number.MAX_SAFE_INTEGER]);
}

const rangeChecks: Checks<IndexRange> = {
  from: () => undefined,
  to: () => undefined,
  descending: checkFlag,
  skip: checkNatural,
  limit: checkNatural,
};

const statementChecks: Checks<AnyStatement> = {
  read: checkList,
  count: checkList,
  put: checkList,
  update: checkList,
  delete: checkList,
  range: (name, range: IndexRange) => checkOptions(range, rangeChecks, name),
  set: () => undefined,
  leaseMs: replaceChecks.leaseMs,
  ifAny: checkList,
  ifNone: checkList,
  expect: (name, expect: Statement['expect']) => {
    if (expect !== 'any' && expect !== 'none' && !Number.isSafeInteger(expect))
      rejectOption(name, expect, "'any', 'none' or a revision");
  },
  fields: checkNatural,
};

/** Throws if a statement is invalid. */
export function toStatementMessages(positions: Positions): contract.StatementInit[] {
  const position = (statement: Statement): number => positionOf(positions, statement);
  const assignment = (field: number, value: Writable | Computed): contract.FieldAssignmentInit => {
    if (!(value instanceof Computed)) return { field, value: encode(value) };
    const { source, plus, from } = value;
    const statement = from && position(from[0]);
    return { field, source, value: encode(plus), statement, copiedField: from?.[1] };
  };
  return Array.from(positions.keys(), (statement: AnyStatement) => {
    checkOptions(statement ?? null, statementChecks, 'statement');
    const [name, other] = actionNames.filter((each) => statement[each] !== undefined);
    if (name === undefined || other !== undefined)
      return rejectOption(
        'statement',
        statement,
        `an object with one of ${actionNames.join(', ')}`,
      );
    const { range = name === 'count' ? {} : undefined, set, expect } = statement;
    const assignments: contract.FieldAssignmentInit[] = [];
    const fields = (statement[name] as Fields).map((value, field) =>
      value instanceof Computed ? assignments.push(assignment(field, value)) && null : value,
    );
    return {
      action: actions[name],
      tuple: tupleBytes(fields),
      computed: assignments,
      range: range && toRangeMessage(range),
      set: set && Object.entries(set).map(([field, value]) => assignment(Number(field), value)),
      lease: toDuration(statement.leaseMs),
      ifAny: statement.ifAny?.map(position),
      ifNone: statement.ifNone?.map(position),
      expect: toExpectation(expect),
      fields: statement.fields ?? (name === 'read' ? limits.arityMax : 0),
    };
  });
}

function toRangeMessage({
  from,
  to,
  descending,
  skip,
  limit,
}: IndexRange): contract.IndexRangeInit {
  return { from: encode(from), to: encode(to), descending, skip, limit };
}

function toExpectation(expect: Statement['expect']): contract.StatementInit['expect'] {
  if (expect === undefined) return undefined;
  if (expect === 'any') return { kind: 'any', value: true };
  return { kind: 'revision', value: expect === 'none' ? 0 : expect };
}

function encode(value: Writable | undefined): Uint8Array | undefined {
  return value === undefined ? undefined : encodeValue(toStored(value));
}
