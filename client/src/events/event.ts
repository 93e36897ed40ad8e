/** The events that programs get, and how they are decoded. */
import { encodeTemplate, type Timestamp } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { type Numbers, numbersByName, required } from '../calls/answer-fields.ts';
import { converterOf, timestampOf, tupleOf, valuesOf } from '../tuples/answers.ts';
import { type Converter, type PreparedTemplate, tupleTest } from '../tuples/template.ts';
import type { Named } from '../tuples/tuple-type.ts';

const { PRESENT, ...changes } = contract.EventKind;
/** The kinds of events, with their numbers in the contract. */
export const kindNumbers: Numbers<Omit<typeof contract.EventKind, 'PRESENT'>> =
  numbersByName(changes);
const kindNames = new Map(
  Object.entries({ ...kindNumbers, present: PRESENT }).map(([name, number]) => [
    number as number,
    name,
  ]),
);

/**
 * What happened to a tuple.
 * @useDeclaredType
 */
export type EventKind = keyof typeof kindNumbers;

/**
 * What a notification from `all` sends besides events. `present`: a tuple that was already there.
 * `synced`: all of them were sent. `restarted`: they are sent again, because the notification was
 * interrupted for so long that the server no longer has the next events. Tuples that you know and that
 * do not come again before `synced` are gone.
 */
export type SyncKind = 'present' | 'synced' | 'restarted';

/** The position of an event. */
export interface EventPlace extends Omit<contract.EventPlace, 'listed'> {}

/** The fields of every event. */
interface Happened<Kind extends EventKind | SyncKind> {
  readonly kind: Kind;
  readonly place: EventPlace;
  /** False if more events of the same commit follow from this partition. */
  readonly isLast: boolean;
  /** When it happened, by the partition's clock. */
  readonly at: Timestamp | undefined;
  /** Why a claim has failed. Set for `failed` and `dead`. */
  readonly reason: string | undefined;
  /** Set for `cancelled`: whether a client has cancelled the job, or it has failed or was late. */
  readonly outcome?: 'cancelled' | 'failed';
}

/** An event of a matching tuple. */
interface MatchedEvent<Tuple, Kind extends EventKind | SyncKind> extends Happened<Kind> {
  /** The tuple. `metaOf` returns its id and revision. */
  readonly tuple: Tuple;
  readonly old: undefined;
}

/** A tuple was replaced. The old tuple, the new one or both match the template. */
interface ReplacedEvent<Tuple> extends Happened<'replaced'> {
  /** The new tuple. `metaOf` returns its id and revision. */
  readonly tuple: Tuple extends Named ? Tuple : unknown[];
  /** The old tuple. */
  readonly old: Tuple extends Named ? Tuple : unknown[];
  /** Whether the new tuple matches the template. */
  readonly matches: boolean;
}

/** See SyncKind. */
export interface SyncEvent<Kind extends SyncKind> {
  readonly kind: Kind;
  readonly place: undefined;
  readonly isLast: true;
  readonly at: undefined;
  readonly reason: undefined;
  readonly tuple: undefined;
  readonly old: undefined;
}

/** An event of one of the requested kinds. */
export type TupleEvent<
  Tuple,
  Kind extends EventKind | SyncKind = EventKind,
> = Kind extends 'replaced'
  ? ReplacedEvent<Tuple>
  : Kind extends 'synced' | 'restarted'
    ? SyncEvent<Kind>
    : MatchedEvent<Tuple, Kind>;

/** Converts the events of servers for programs. */
export class EventDecoder {
  /** Encoded at the start, because the program can change the template later. */
  readonly template: Uint8Array | undefined;
  readonly #matches: (tuple: Uint8Array) => boolean;
  readonly #converter: Converter | undefined;
  readonly #otherConverter: Converter | undefined;

  constructor(template: PreparedTemplate | undefined, isExact = false) {
    this.template = template && encodeTemplate(template.specs);
    this.#matches = this.template === undefined ? () => true : tupleTest(this.template);
    this.#converter = converterOf(template, isExact);
    this.#otherConverter = template?.names.length
      ? { convert: (values) => template.named(values) }
      : converterOf(undefined, isExact);
  }

  eventOf(message: contract.Event): TupleEvent<unknown> {
    const { old, at, reason, outcome } = message;
    const kind = required(kindNames.get(message.kind), 'kind of event');
    const { partition, revision, position } = required(message.place, 'place');
    const stored = required(message.stored, 'tuple');
    const matches = kind !== 'replaced' || this.#matches(required(stored.tuple, 'tuple'));
    const isCancelled = outcome === contract.JobOutcome.CANCELLED;
    return {
      kind,
      place: { partition, revision, position },
      isLast: message.last,
      tuple: tupleOf(stored, this.#types(matches)),
      old: old === null ? undefined : valuesOf(old, this.#types(this.#matches(old))),
      at: timestampOf(at),
      reason: reason || undefined,
      ...(outcome > 0 && { outcome: isCancelled ? 'cancelled' : 'failed' }),
      ...(kind === 'replaced' && { matches }),
    } as TupleEvent<unknown>;
  }

  /** One tuple of a replacement may not match. It gets the names of the template, but not its types. */
  #types(matches: boolean): Converter | undefined {
    return matches ? this.#converter : this.#otherConverter;
  }
}

export function syncEvent(kind: 'synced' | 'restarted'): SyncEvent<SyncKind> {
  const none = undefined;
  return { kind, place: none, isLast: true, at: none, reason: none, tuple: none, old: none };
}
