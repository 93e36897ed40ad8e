/** The lines of a history (HISTORY.md), and the parsed history. */
import type { TupleState } from '../../src/schema/gen/results.ts';
import type { FieldJson, TemplateJson, TupleJson } from './values.ts';

/** How an operation ended. */
export type OutcomeJson = 'ok' | 'nothing' | 'cancelled' | 'failed' | 'unknown';

/** The result of a write. */
export interface WrittenJson {
  readonly id: number;
  readonly partition: number;
  readonly revision: number;
  readonly leaseEndMs: number | null;
}

/** A tuple that an operation returned. */
export interface FoundJson {
  readonly id: number;
  readonly partition: number;
  readonly revision: number;
  readonly deliveries: number;
  readonly leaseEndMs: number | null;
  readonly state: TupleState;
  readonly tuple: TupleJson;
  /** The names of the finished steps of the work on it. */
  readonly steps?: readonly string[];
}

/** A version of a tuple, which can be a claim. */
export interface VersionJson {
  readonly id: number;
  readonly revision: number;
}

/** The arguments. HISTORY.md lists the fields of each operation. */
export interface ArgumentsJson {
  readonly space?: string;
  readonly tuple?: TupleJson;
  readonly tuples?: readonly TupleJson[];
  readonly leaseMs?: number;
  readonly delayMs?: number;
  readonly template?: TemplateJson | null;
  readonly version?: VersionJson;
  readonly states?: readonly TupleState[];
  readonly step?: string;
  readonly timeoutMs?: number;
  readonly retryMs?: number;
  readonly waitMs?: number | null;
  readonly pinned?: boolean;
  readonly max?: number;
  readonly min?: number;
  readonly field?: number;
  readonly delta?: FieldJson;
  readonly tupleId?: number;
  readonly kinds?: readonly string[];
  readonly observer?: boolean;
  readonly from?: 'all';
  readonly session?: boolean;
  /** The claim came from the stream Work, so its process learns of a loss only afterwards (14.3). */
  readonly isAssigned?: boolean;
}

/** The result. */
export interface ResultJson {
  readonly written?: WrittenJson;
  /** Those of a write-many. */
  readonly ids?: readonly number[];
  readonly found?: readonly FoundJson[];
  /** The ids of tuples that a take has delivered after a pause, so its session may have ended. */
  readonly late?: readonly number[];
  /** The field after an increment. */
  readonly sum?: number;
  readonly count?: number;
  readonly renewed?: boolean;
  readonly deleted?: boolean;
  readonly leaseEndMs?: number | null;
  readonly reason?: string;
}

/** The kinds of semantics 8.1. Only the shop cancels jobs, and it has its own checkers. */
export type EventKindJson =
  | 'WRITTEN'
  | 'TAKEN'
  | 'RETURNED'
  | 'REPLACED'
  | 'EXPIRED'
  | 'DELETED'
  | 'CLAIMED'
  | 'COMPLETED'
  | 'FAILED'
  | 'DEAD'
  | 'READY';

/** An event of a tuple. */
export interface EventJson {
  readonly kind: EventKindJson;
  readonly space: string;
  readonly partition: number;
  readonly revision: number;
  readonly position: number;
  readonly last: boolean;
  readonly atMs: number;
  readonly id: number;
  readonly tupleRevision: number;
  readonly deliveries: number;
  readonly leaseEndMs: number | null;
  /**
   * After the event, or before it if the tuple is gone. If absent, it follows from the kind, or is
   * ready.
   */
  readonly state?: TupleState;
  readonly tuple: TupleJson;
  readonly old: TupleJson | null;
  /** Why a claim has failed. */
  readonly reason?: string;
}

/** A limit for each key. Tuples with different values in the fields have separate ones. */
export interface KeyLimitJson {
  readonly tag: string;
  readonly fields: readonly number[];
  readonly atOnce: number;
  readonly max: number;
  readonly perMs: number;
}

/** The settings of a space that checkers need. */
export interface SpaceJson {
  readonly name: string;
  /** An ordered tag, and the fields of its key. */
  readonly ordered?: { readonly tag: string; readonly fields: readonly number[] };
  /** Failures after which a tuple is dead. */
  readonly failuresMax?: number | undefined;
  readonly keyLimit?: KeyLimitJson | undefined;
}

/** The revisions of a partition between which it had the keys of a home. Both are included. */
export interface Stay {
  readonly partition: number;
  readonly from: number;
  readonly until: number;
}

/** Where splits and merges have moved tuples. A home is a set of keys that have always shared a partition. */
export interface Homes {
  /** By tuple. Empty if the layout has never changed. */
  readonly homes: Readonly<Record<number, number>>;
  /** By home, in the order of time. */
  readonly stays: Readonly<Record<number, readonly Stay[]>>;
}

/** One line. */
export type Line =
  | {
      readonly kind: 'start';
      readonly format: 1;
      readonly time: number;
      readonly settings: {
        readonly wayMs?: number;
        readonly eventBytesMax?: number;
        readonly spaces?: readonly SpaceJson[];
        readonly [name: string]: unknown;
      };
    }
  | {
      readonly kind: 'invoke';
      readonly id: number;
      readonly process: string;
      readonly operation: string;
      readonly arguments: ArgumentsJson;
      readonly time: number;
    }
  | {
      readonly kind: 'complete';
      readonly id: number;
      readonly process: string;
      readonly operation: string;
      readonly session?: number;
      readonly outcome: OutcomeJson;
      readonly result: ResultJson;
      readonly time: number;
    }
  | {
      readonly kind: 'given';
      readonly process: string;
      readonly time: number;
      readonly found: readonly FoundJson[];
    }
  | {
      readonly kind: 'event';
      readonly id: number;
      readonly process: string;
      readonly time: number;
      readonly event: EventJson;
    }
  | {
      readonly kind: 'cursor';
      readonly id: number;
      readonly process: string;
      readonly time: number;
      readonly places?: Stop['places'];
    }
  | {
      readonly kind: 'end';
      readonly process: string;
      readonly session?: number;
      readonly time: number;
      readonly reason: 'closed' | 'lost' | 'killed';
    }
  | {
      readonly kind: 'fault';
      readonly fault: string;
      readonly time: number;
      readonly process?: string;
      readonly forMs?: number;
    }
  | ({ readonly kind: 'layout'; readonly time: number } & Homes)
  | { readonly kind: 'quiet'; readonly time: number };

/** An operation with its answer. */
export interface Operation {
  readonly id: number;
  readonly process: string;
  readonly operation: string;
  readonly arguments: ArgumentsJson;
  readonly invoked: number;
  /** Infinity: never answered. */
  completed: number;
  outcome: OutcomeJson;
  result: ResultJson;
  /** The session in which it was answered, if the process has several. */
  session: number | undefined;
}

/** An event with the time when a process received it. */
export interface SeenEvent {
  readonly time: number;
  readonly event: EventJson;
}

/** A cursor of a notify stream that began with all tuples. */
export interface Stop {
  /** Number of events before it. */
  readonly events: number;
  /** The last event of each partition, and the newest tuple whose events the stream sends. */
  readonly places: readonly {
    readonly partition: number;
    readonly revision: number;
    readonly position: number;
    readonly listed: number;
  }[];
}

/** A notify stream. */
export interface Stream {
  readonly operation: Operation;
  /** When its cursors arrived. */
  readonly cursors: number[];
  /** Only of a stream that began with all tuples. */
  readonly stops: Stop[];
  readonly events: SeenEvent[];
}

/** A committed event with its place in its partition's order. */
export interface Committed extends SeenEvent {
  /** Counts from 0 in its partition. */
  readonly at: number;
}

/** A tuple that was sent to a caller without a session. */
export interface Given {
  readonly time: number;
  readonly found: FoundJson;
}

/** A parsed history. */
export interface History extends Homes {
  /** Maximum duration of a request and its answer without faults, in ms. */
  readonly wayMs: number;
  /** Number of bytes of events that each partition keeps. Undefined if the history does not say. */
  readonly eventBytesMax: number | undefined;
  /** By name. */
  readonly spaces: ReadonlyMap<string, SpaceJson>;
  readonly operations: readonly Operation[];
  readonly streams: readonly Stream[];
  readonly faults: readonly Extract<Line, { kind: 'fault' }>[];
  /** By process: when all its sessions may have ended. */
  readonly ends: ReadonlyMap<string, number>;
  /** By session, for processes with several: when it may have ended. */
  readonly sessionEnds: ReadonlyMap<number, number>;
  /** By session: when its claims may have ended. */
  readonly claimEnds: ReadonlyMap<number, number>;
  readonly killed: ReadonlySet<string>;
  /** Tuples that servers sent to callers without a session, by hand-over. */
  readonly given: ReadonlyMap<string, Given>;
  /** Undefined if the history stops before the system was at rest. */
  readonly quietAt: number | undefined;
  /**
   * By home: the events that the observers saw, in order of revision. Undefined without an observer.
   */
  readonly committed: ReadonlyMap<number, readonly Committed[]> | undefined;
}

/** A broken rule. */
export interface Violation {
  readonly checker: string;
  readonly message: string;
  /** The operations that it concerns. */
  readonly operations: readonly number[];
}

/** Checks one rule in a history. */
export interface Checker {
  readonly name: string;
  check(history: History): readonly Violation[];
}

/** Parses JSON lines. Throws if a line is invalid. */
export function parseLines(text: string): Line[] {
  const lines: Line[] = [];
  for (const [at, line] of text.split('\n').entries()) {
    if (line === '') continue;
    const parsed: unknown = JSON.parse(line);
    if (typeof parsed !== 'object' || parsed === null || !('kind' in parsed)) {
      throw new TypeError(`line ${at + 1} of the history has no kind`);
    }
    lines.push(parsed as Line);
  }
  return lines;
}

/** The default of `wayMs`. */
const wayMsDefault = 150;

interface Building {
  wayMs: number;
  eventBytesMax: number | undefined;
  readonly spaces: Map<string, SpaceJson>;
  readonly operations: Operation[];
  readonly byId: Map<number, Operation>;
  readonly streams: Map<number, Stream>;
  readonly faults: Extract<Line, { kind: 'fault' }>[];
  readonly ends: Map<string, number>;
  readonly sessionEnds: Map<number, number>;
  readonly claimEnds: Map<number, number>;
  readonly killed: Set<string>;
  readonly given: Map<string, Given>;
  quietAt: number | undefined;
  stays: History['stays'];
  homes: History['homes'];
}

/** Parses a history. Throws if the lines contradict the format. */
export function historyOf(lines: Iterable<Line>): History {
  const building: Building = {
    wayMs: wayMsDefault,
    eventBytesMax: undefined,
    spaces: new Map(),
    operations: [],
    byId: new Map(),
    streams: new Map(),
    faults: [],
    ends: new Map(),
    sessionEnds: new Map(),
    claimEnds: new Map(),
    killed: new Set(),
    given: new Map(),
    quietAt: undefined,
    stays: {},
    homes: {},
  };
  for (const line of lines) add(building, line);
  const streams = [...building.streams.values()];
  return { ...building, streams, committed: committedOf(building, streams) };
}

function add(building: Building, line: Line): void {
  switch (line.kind) {
    case 'start': {
      const { wayMs, eventBytesMax, spaces = [] } = line.settings;
      for (const space of spaces) building.spaces.set(space.name, space);
      building.eventBytesMax = eventBytesMax;
      if (typeof wayMs === 'number') building.wayMs = wayMs;
      return;
    }
    case 'invoke':
      invoke(building, line);
      return;
    case 'complete':
      complete(building, line);
      return;
    case 'given':
      for (const found of line.found) {
        building.given.set(handOverOf(found), { time: line.time, found });
      }
      return;
    case 'event':
      streamOf(building, line.id).events.push({ time: line.time, event: line.event });
      return;
    case 'cursor': {
      const { cursors, events, stops } = streamOf(building, line.id);
      cursors.push(line.time);
      if (line.places !== undefined) stops.push({ events: events.length, places: line.places });
      return;
    }
    case 'end':
      addEnd(building, line);
      return;
    case 'fault':
      building.faults.push(line);
      return;
    case 'layout':
      building.stays = line.stays;
      building.homes = line.homes;
      return;
    case 'quiet':
      building.quietAt = line.time;
      return;
  }
}

function addEnd(building: Building, line: Extract<Line, { kind: 'end' }>): void {
  const { process, session, time, reason } = line;
  if (session !== undefined) {
    const { claimEnds, sessionEnds } = building;
    if (!claimEnds.has(session)) claimEnds.set(session, time);
    // A process that was closed normally keeps the tuples that it has received.
    if (reason !== 'closed' && !sessionEnds.has(session)) sessionEnds.set(session, time);
    return;
  }
  if (!building.ends.has(process)) building.ends.set(process, time);
  if (reason === 'killed') building.killed.add(process);
}

function invoke(building: Building, line: Extract<Line, { kind: 'invoke' }>): void {
  if (building.byId.has(line.id)) throw new TypeError(`operation ${line.id} was invoked twice`);
  const operation: Operation = {
    id: line.id,
    process: line.process,
    operation: line.operation,
    arguments: line.arguments,
    invoked: line.time,
    completed: Number.POSITIVE_INFINITY,
    outcome: 'unknown',
    result: {},
    session: undefined,
  };
  building.byId.set(line.id, operation);
  building.operations.push(operation);
  if (line.operation === 'notify') {
    building.streams.set(line.id, { operation, cursors: [], stops: [], events: [] });
  }
}

function complete(building: Building, line: Extract<Line, { kind: 'complete' }>): void {
  const operation = building.byId.get(line.id);
  if (operation === undefined)
    throw new TypeError(`operation ${line.id} was completed but not invoked`);
  if (operation.completed !== Number.POSITIVE_INFINITY) {
    throw new TypeError(`operation ${line.id} was completed twice`);
  }
  operation.completed = line.time;
  operation.outcome = line.outcome;
  operation.session = line.session;
  operation.result = line.result;
}

function streamOf(building: Building, id: number): Stream {
  const stream = building.streams.get(id);
  if (stream === undefined) throw new TypeError(`operation ${id} is not a notify`);
  return stream;
}

/** Compares two places in the same partition. */
export function comparePlaces(
  left: Pick<EventJson, 'revision' | 'position'>,
  right: Pick<EventJson, 'revision' | 'position'>,
): number {
  return left.revision - right.revision || left.position - right.position;
}

/** The partition under which `committed` has the events of a tuple. */
export function homeOf(
  { homes }: Pick<History, 'homes'>,
  { id, partition }: Pick<FoundJson, 'id' | 'partition'>,
): number {
  return homes[id] ?? partition;
}

/** The partitions that have had the keys of a home. */
export function staysOf({ stays }: History, home: number): readonly Stay[] {
  return stays[home] ?? [{ partition: home, from: 0, until: Number.MAX_SAFE_INTEGER }];
}

function committedOf(
  history: Pick<History, 'homes'>,
  streams: readonly Stream[],
): History['committed'] {
  const observers = streams.filter((stream) => stream.operation.arguments.observer === true);
  if (observers.length === 0) return undefined;
  const byPartition = new Map<number, SeenEvent[]>();
  for (const observer of observers) {
    for (const seen of observer.events) {
      const home = homeOf(history, seen.event);
      const list = byPartition.get(home);
      if (list === undefined) byPartition.set(home, [seen]);
      else list.push(seen);
    }
  }
  const committed = new Map<number, Committed[]>();
  for (const [partition, seen] of byPartition) {
    seen.sort((left, right) => comparePlaces(left.event, right.event));
    committed.set(
      partition,
      seen.map(({ time, event }, at) => ({ time, event, at })),
    );
  }
  return committed;
}

/** The name of one hand-over of a tuple. Each has its own number of deliveries. */
export function handOverOf({ id, deliveries }: Pick<FoundJson, 'id' | 'deliveries'>): string {
  return `${id}/${deliveries}`;
}

/** Every tuple that an application received from the operation. */
export function receivedBy(operation: Operation): readonly FoundJson[] {
  const isTake = operation.operation === 'take' || operation.operation === 'take-many';
  return isTake && operation.outcome === 'ok' ? (operation.result.found ?? []) : [];
}

/** Every tuple that a worker has claimed with the operation. */
export function claimedBy({ operation, outcome, result }: Operation): readonly FoundJson[] {
  const isClaim = operation === 'claim' || operation === 'claim-many';
  return isClaim && outcome === 'ok' ? (result.found ?? []) : [];
}

/** Operations that can wait for matches. */
export const waiting: ReadonlySet<string> = new Set([
  'read',
  'take',
  'claim',
  'read-many',
  'take-many',
  'claim-many',
]);

/** The name of a claim. Each one gives its tuple a new revision. */
export function tokenOf({
  id,
  revision,
}: {
  readonly id: number;
  readonly revision: number;
}): string {
  return `${id}@${revision}`;
}

/** The history of all other spaces. */
export function withoutSpace(history: History, name: string): History {
  const isOther = ({ arguments: { space } }: Operation): boolean => space !== name;
  const streams = history.streams.filter(({ operation }) => isOther(operation));
  const operations = history.operations.filter(isOther);
  return { ...history, operations, streams, committed: committedOf(history, streams) };
}

/** Whether the clock of a partition was set. Its timers then move without an event (semantics 4.33). */
export function hasSetClock({ faults }: History): boolean {
  return faults.some(({ fault }) => fault === 'clock set');
}
