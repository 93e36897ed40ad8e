/** A call as the engine sees it: its request, what a repetition can do, and how far it has come. */
import { durationMsMax, durationOfMs, Writer } from '@tuplet/proto';
import {
  Call,
  type CallInit,
  type CallRequestInit,
  type OperationIdInit,
  type ReplyResponse,
  type TakeRequestInit,
  type TraceContextInit,
} from '@tuplet/proto/contract';
import type { TupletError } from '../base/error.ts';
import type { Cancel } from './environment.ts';
import type { Link } from './link.ts';
import type { OperationLane } from './operation-lane.ts';
import type { Session } from './session.ts';
import type { SharedCall } from './shared-call.ts';

/** The request and the response of each call, by its name in the contract. */
export type Requests = { [Each in CallRequestInit as Each['kind']]: Each['value'] };
export type Responses = { [Each in ReplyResponse as Each['kind']]: Each['value'] };
export type CallName = keyof Requests & keyof Responses;

/**
 * What a call does, which decides how it is retried.
 *
 * - `reads`: changes nothing.
 * - `sets`: a change that can be repeated without harm.
 * - `changes`: needs a session, so that its partition recognizes a repetition (K1).
 * - `writes`: the same, but a request id can replace the session (semantics 4.16).
 * - `takes`: gets tuples, which the client must acknowledge or return (K2, K3).
 */
type Effect = 'reads' | 'sets' | 'changes' | 'writes' | 'takes';

const effects: Readonly<Record<CallName, Effect>> = {
  read: 'reads',
  count: 'reads',
  aggregate: 'reads',
  get: 'reads',
  flush: 'reads',
  listDefinitions: 'reads',
  define: 'sets',
  watchClaim: 'reads',
  listReaders: 'reads',
  listWaitQueues: 'reads',
  changeJobs: 'sets',
  setSchedule: 'sets',
  deleteSchedule: 'sets',
  createReader: 'sets',
  removeReader: 'sets',
  openSession: 'sets',
  keepSession: 'sets',
  closeSession: 'sets',
  acknowledge: 'sets',
  renew: 'changes',
  cancel: 'changes',
  settle: 'changes',
  write: 'writes',
  commit: 'writes',
  importTuples: 'writes',
  take: 'takes',
};

function effectOf({ kind, value }: CallRequestInit): Effect {
  if (kind !== 'commit') return effects[kind as CallName];
  const changes = value.transaction?.changes ?? [];
  if (changes.length === 0) return 'reads';
  // The end of a claim is also a receipt in its session.
  return changes.some((change) => change.kind?.kind === 'complete') ? 'changes' : 'writes';
}

/** A space by its name, or by its id and the version of the cluster map that has it. */
export interface NameOrId {
  readonly name?: string;
  readonly id?: number;
  readonly mapEpoch?: number;
}

/** The space of an operation. All operations in a space share this object. */
export interface SpaceReference {
  /** How requests name the space. */
  readonly reference: NameOrId;
  /** False until `refresh` has found the space. New calls wait for that. */
  readonly isKnown?: boolean;
  /** Looks up the space, replaces `reference` and calls `done` once. */
  refresh(done: (error: TupletError | undefined) => void): void;
  /** Returns the partition of a request. 0 if it is unknown or there can be several. */
  partitionOf(request: CallRequestInit): number;
}

export interface OperationInput<Name extends CallName = CallName> {
  readonly name: Name;
  /** Belongs to the operation, which sets its space, identity and wait for each attempt. */
  readonly request: Requests[Name];
  /** Undefined for the calls that keep sessions. */
  readonly space?: SpaceReference | undefined;
  /** How long the server can wait, in ms. Infinity for no limit. Default: 0. */
  readonly waitMs?: number;
  /** The call fails after this many ms, including retries. Infinity for no limit. */
  readonly timeoutMs: number;
}

/**
 * `refreshing`: its space is being looked up. `queued`: waits for room in its lane, or for a session.
 * `shared`: waits for its shared call. `due`: waits for a link. `sent`: waits for the answer. `paused`: waits until `retryAtMs`.
 * `unconfirmed`: the program has the tuples, but the server has not confirmed their receipts.
 */
type Stage =
  'refreshing' | 'queued' | 'shared' | 'due' | 'sent' | 'paused' | 'unconfirmed' | 'ended';

/** These fields have the same names in all requests. A codec ignores those that its request lacks. */
type Envelope = {
  -readonly [Name in 'space' | 'operation' | 'wait' | 'receipt']?: TakeRequestInit[Name];
};
/** Maximum size of these fields, in bytes. */
export const envelopeBytesMax = 256;

/** A subclass reads the answer. The engine calls `succeed` or `fail` exactly once. */
export abstract class Operation<Name extends CallName = CallName> {
  readonly effect: Effect;
  readonly space: SpaceReference | undefined;
  readonly request: CallRequestInit;
  /** The size of the encoded request, without its envelope. */
  requestBytes: number;
  readonly waitMs: number;
  readonly timeoutMs: number;

  // Only the engine changes the following fields.
  stage: Stage = 'paused';
  lane: OperationLane | undefined;
  /** Its position among the operations of its lane. */
  number = 0;
  /** Whether it counts towards the limit of its lane. A change then has its identity. */
  isOpen = false;
  /** An operation gets only one chance to share a call. */
  mayShare = true;
  /** Set in the stage `shared`. */
  sharedCall: SharedCall | undefined;
  session: Session | undefined;
  /** Invariant: never used for another operation of the session. */
  sequence = 0;
  /** Identifies a write without a session. */
  requestId: Uint8Array | undefined;
  /** When it was last sent. Once it may have had an effect, a write keeps the time of that attempt. */
  sentMs = 0;
  /** The link and the number of its latest attempt. */
  link: Link | undefined;
  callId = 0;
  /** 0 if unknown or several. Undefined until it was looked up. */
  partition: number | undefined;
  waitEndMs = 0;
  deadlineMs = 0;
  retryAtMs: number = Number.POSITIVE_INFINITY;
  cancelTimer: Cancel | undefined;
  failures = 0;
  /** How many of its attempts were lost with their link. */
  losses = 0;
  /** When its last attempt failed or was lost. */
  failedMs = 0;
  /** The newest version of the cluster map for which it got STALE_MAP. */
  staleEpoch = 0;
  /** See PacedRequest. */
  breaks = 0;
  /** How many servers were silent when they should have answered it. */
  silences = 0;
  /** Whether an attempt with this identity has ended with an unknown outcome. */
  mayHaveActed = false;
  /** The same for an earlier identity. A tuple that it took is invisible until it has returned. */
  actedBefore = false;
  lastError: TupletError | undefined;
  /** Set while a cancelled take waits for its answer. */
  cancelError: TupletError | undefined;
  /** Tuples that the program has received, but whose receipts are not confirmed. */
  unreceived: readonly number[] = [];

  /** Whether the program has received these tuples. It can exit between `succeed` and that moment. */
  isDelivered = false;

  /** Throws EncodeError if the request is invalid. */
  constructor({ name, request, space, waitMs = 0, timeoutMs }: OperationInput<Name>) {
    this.space = space;
    this.request = { kind: name, value: request } as CallRequestInit;
    this.effect = effectOf(this.request);
    this.requestBytes = encodedBytes(this.request);
    this.waitMs = waitMs;
    this.timeoutMs = timeoutMs;
  }

  get needsIdentity(): boolean {
    return this.effect !== 'reads' && this.effect !== 'sets';
  }

  /** Whether it is a take that claims its tuples. */
  get claims(): boolean {
    return this.effect === 'takes' && Boolean((this.request.value as TakeRequestInit).claimOptions);
  }

  /** Whether it may have had an effect with this identity, or may still have one. */
  get mayAct(): boolean {
    return this.effect !== 'reads' && (this.mayHaveActed || this.stage === 'sent');
  }

  /** Whether it certainly had no effect. Then an error is definite. */
  get isUndone(): boolean {
    return !this.actedBefore && !this.mayAct;
  }

  /** The tuples of `unreceived` that the program has. */
  get deliveredIds(): readonly number[] {
    return this.isDelivered ? this.unreceived : [];
  }

  /** Whether it writes tuples, and has no trace yet. */
  get needsTrace(): boolean {
    const { kind, value } = this.request;
    if (kind !== 'commit') return kind === 'write';
    const { changes = [], trace } = value.transaction ?? {};
    return (
      !trace && changes.some((each) => each.kind?.kind === 'write' || each.kind?.kind === 'put')
    );
  }

  /** Adds a trace to a request that writes. Only before the operation starts. */
  addTrace(trace: TraceContextInit): void {
    const { kind, value } = this.request;
    Object.assign(kind === 'commit' ? (value.transaction ?? {}) : value, { trace });
    this.requestBytes = encodedBytes(this.request);
  }

  /** Begins an attempt, and returns its call. */
  attempt(nowMs: number): CallInit {
    this.stage = 'sent';
    if (this.effect !== 'writes' || !this.mayHaveActed) this.sentMs = nowMs;
    const envelope = this.request.value as Envelope;
    const waitMs = Math.max(0, this.waitEndMs - nowMs);
    const { name, id: spaceId, mapEpoch } = this.space?.reference ?? {};
    envelope.space = name;
    envelope.operation = this.#identity();
    envelope.receipt = this.session?.receiptCarriedBy(this);
    // Without this field, the wait has no limit.
    envelope.wait = waitMs < durationMsMax ? durationOfMs(Math.ceil(waitMs)) : undefined;
    return { callId: this.callId, spaceId, mapEpoch, request: this.request };
  }

  #identity(): OperationIdInit | undefined {
    const { session, sequence, requestId } = this;
    if (session === undefined)
      return requestId && { kind: { kind: 'requestId', value: requestId } };
    const value = { sessionId: session.id, sequence, lowWatermark: session.lowWatermark };
    return { kind: { kind: 'session', value } };
  }

  /** Whether it is a take that the program may no longer want when its tuples arrive. */
  get isRaced(): boolean {
    return false;
  }

  /** Called when a take has got tuples. If it returns false, they return to the space, and the take fails. */
  accepts(): boolean {
    return true;
  }

  /** Reads the answer, and stores the result for `succeed`. If it throws DecodeError, no tuple is acknowledged. */
  abstract read(response: Responses[Name]): void;

  /** Returns the stored result to the program. Must not throw. */
  abstract succeed(): void;

  /** Must not throw. */
  abstract fail(error: TupletError): void;

  /**
   * The session has ended before the receipts of these tuples were confirmed. The program has them,
   * but other clients may get them as well. Must not throw.
   */
  unconfirmed(_tupleIds: readonly number[]): void {}
}

let scratch = new Writer();
/** A larger buffer is not kept for the next request. In bytes. */
const scratchBytesMax = 1_048_576;

/** Throws EncodeError, so a request that has a size can be sent. */
function encodedBytes(request: CallRequestInit): number {
  const writer = scratch;
  writer.reset();
  Call.write(writer, { callId: 0, request });
  if (writer.bytes.length > scratchBytesMax) scratch = new Writer();
  return writer.position;
}
