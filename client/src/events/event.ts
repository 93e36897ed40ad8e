/** The events that programs get, and how they are decoded. */
import {
  compileTemplate,
  EncodeError,
  encodeTemplate,
  FieldOffsets,
  isProblem,
  matchTuple,
  type Timestamp,
} from '@tuplet/proto';
import { type Event as EventMessage, JobOutcome } from '@tuplet/proto/contract';
import { TupletError } from '../error.ts';
import { asStored, timestampOf, tupleOf, valuesOf, withMeta } from '../tuples/answers.ts';
import type { Converter, PreparedTemplate } from '../tuples/template.ts';

/** The kinds of events, with their numbers in the contract. */
export const kindNumbers = {
  written: 1,
  taken: 2,
  returned: 3,
  replaced: 4,
  expired: 5,
  cancelled: 6,
  claimed: 7,
  completed: 8,
  failed: 9,
  dead: 10,
  ready: 11,
  changed: 13,
} as const;

/**
 * What happened to a tuple. `changed` comes only if you name it and have no template: the tuple was
 * renewed or stopped, or has a further step. That event has only its metadata, and no fields.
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
export interface EventPlace {
  readonly partition: number;
  /** Position in the partition's log. */
  readonly revision: number;
  /** Index among the events of that revision, starting at 0. */
  readonly position: number;
}

/** The fields of every event. */
interface Happened<Kind extends EventKind | SyncKind> {
  readonly kind: Kind;
  readonly place: EventPlace;
  /** When it happened, by the partition's clock. */
  readonly at: Timestamp | undefined;
  /** Why a claim has failed. Set for `failed` and `dead`. */
  readonly reason: string | undefined;
  /** Set for `cancelled`, if `onDead` has ended the job: whether it was stopped, or has failed or was late. */
  readonly outcome?: 'stopped' | 'failed';
}

/** An event of a matching tuple. */
interface MatchedEvent<Tuple, Kind extends EventKind | SyncKind> extends Happened<Kind> {
  /** The tuple. `metaOf` returns its id and revision. */
  readonly tuple: Tuple;
  readonly old: undefined;
}

/** A tuple was replaced. The old tuple, the new one or both match the template. */
interface ReplacedEvent extends Happened<'replaced'> {
  /** The new tuple. `metaOf` returns its id and revision. */
  readonly tuple: unknown[];
  /** The old tuple. */
  readonly old: unknown[];
  /** Whether the new tuple matches the template. */
  readonly matches: boolean;
}

/** See SyncKind. */
export interface SyncEvent<Kind extends SyncKind> {
  readonly kind: Kind;
  readonly place: undefined;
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
  ? ReplacedEvent
  : Kind extends 'synced' | 'restarted'
    ? SyncEvent<Kind>
    : MatchedEvent<Tuple, Kind>;

export const present = 12;
const kindNames = new Map<number, string>(
  Object.entries({ ...kindNumbers, present }).map(([name, number]) => [number, name]),
);

/** Converts the events of servers for programs. */
export class EventDecoder {
  /** Encoded at the start, because the program can change the template later. */
  readonly template: Uint8Array | null;
  readonly #converter: Converter | undefined;
  /** Compiled for the first replacement. */
  #compiled: ReturnType<typeof compileTemplate> | undefined;
  /** Converts the tuples of a replacement. One of them may not match the template. */
  readonly #forms: Converter | undefined;
  /**
   * For each partition, the old tuple of a replacement that did not fit into one message. The next
   * event of the partition contains the new tuple.
   */
  readonly #old = new Map<number, unknown[]>();

  constructor(
    { exactValues }: { readonly exactValues?: boolean },
    template: PreparedTemplate | undefined,
  ) {
    this.template = template === undefined ? null : encodeTemplate(template.specs);
    this.#converter = exactValues ? asStored : template;
    this.#forms = exactValues ? asStored : template?.whereMatching();
  }

  /** Call it before the first event of a stream. */
  begin(): void {
    this.#old.clear();
  }

  /** Returns undefined for the first part of a replacement. */
  eventOf(message: EventMessage): TupleEvent<unknown> | undefined {
    if (message.tuple === null && message.old !== null && message.place !== null) {
      this.#old.set(message.place.partition, valuesOf(message.old, this.#forms));
      return undefined;
    }
    const { kind, place, tuple, old, at, reason, outcome } = message;
    const name = kindNames.get(kind) as EventKind | 'present' | undefined;
    if (name === undefined || place === null || tuple === null) {
      throw TupletError.from(new TypeError('an event has no kind, position or tuple'));
    }
    const before = this.#old.get(place.partition);
    this.#old.delete(place.partition);
    const { partition, revision, position } = place;
    const isReplaced = name === 'replaced';
    const converter = isReplaced ? this.#forms : this.#converter;
    return {
      kind: name,
      place: { partition, revision, position },
      tuple: name === 'changed' ? withMeta([], tuple) : tupleOf(tuple, converter),
      old: old === null ? before : valuesOf(old, this.#forms),
      at: timestampOf(at),
      reason: reason === '' ? undefined : reason,
      ...(outcome > 0 && { outcome: outcome === JobOutcome.STOPPED ? 'stopped' : 'failed' }),
      ...(isReplaced && { matches: this.#matches(tuple.tuple ?? new Uint8Array()) }),
    } as TupleEvent<unknown>;
  }

  #matches(tuple: Uint8Array): boolean {
    if (this.template === null) return true;
    this.#compiled ??= compileTemplate(this.template);
    if (isProblem(this.#compiled)) throw new EncodeError(this.#compiled);
    return matchTuple(this.#compiled, tuple, new FieldOffsets().scan(tuple));
  }
}

export function syncEvent(kind: 'synced' | 'restarted'): SyncEvent<SyncKind> {
  const none = undefined;
  return { kind, place: none, at: none, reason: none, tuple: none, old: none };
}
