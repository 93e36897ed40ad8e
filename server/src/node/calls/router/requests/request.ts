/**
 * The requests from the gateway to the router, and the answers. Tuples and templates are encoded
 * `Tuple` and `Template` messages that were not validated yet. The caller must not change the bytes
 * before the answer arrives.
 */

import type { FieldPath, Timestamp, Value } from '@tuplet/proto';
import type {
  CallId,
  LogIndex,
  PartitionId,
  Sequence,
  SessionId,
  TimestampMs,
  TupleId,
} from '../../../../base/ids.ts';
import { bytesOfUpdate } from '../../../../core/partition/grid/update.ts';
import { bytesOfNeeds } from '../../../../core/partition/jobs/wait-table.ts';
import type { Failure } from '../../../../schema/failure.ts';
import type {
  DefinitionsAnswer,
  Inspected,
  ListedJob,
  ListedQueue,
  ListedWaiter,
  Order,
  Position,
  Question,
  ReaderOperation,
  ReaderState,
  SearchPlan,
  StepDue,
  Supply,
} from '../../../../schema/gen/coordination.ts';
import type {
  CancelAction,
  Check,
  ClaimAction,
  ClaimOptions,
  Definition,
  JobChange,
  Original,
  Place,
  PutAction,
  ReaderOptions,
  ReadId,
  RequestOperation,
  SessionOperation,
  Settlement,
  UpdateAction,
  Wait,
} from '../../../../schema/gen/log.ts';
import type {
  CommittedResult,
  SettledResult,
  StoredTuple,
  TupleState,
  WrittenTuple,
} from '../../../../schema/gen/results.ts';

/** Identifies the operation. The router adds the space to a request id. */
export type Identity = SessionOperation | Omit<RequestOperation, 'space'>;

/**
 * A space by name, or by id together with the version of the map that the client got the id from.
 */
export type SpaceRef =
  { readonly name: string } | { readonly id: number; readonly mapEpoch: number };

export interface RequestedTuple {
  readonly bytes: Uint8Array;
  /** Undefined if the tuple never expires. */
  readonly leaseMs: number | undefined;
  /** How long the tuple stays hidden, in ms. Undefined for no delay. */
  readonly delayMs?: number | undefined;
  /** The name of the schedule that writes the tuple, if any. */
  readonly schedule?: string | undefined;
  /** Whether the tuple can be a schedule. Only the calls that create and run schedules allow it. */
  readonly isSchedule?: boolean;
  /** See NewTuple. */
  readonly trace?: string | undefined;
  /** See NewTuple. */
  readonly original?: Original;
}

/** The states of the tuples that a read or count includes. */
export type States = readonly TupleState[];

export interface WriteRequest {
  readonly kind: 'write';
  readonly space: SpaceRef;
  readonly operation: Identity | undefined;
  readonly tuples: readonly RequestedTuple[];
  /** Whether the tuples are separate writes. See tuplet.v1.WriteRequest. */
  readonly isShared?: boolean;
}

/** See tuplet.v1.Change. Tags, keys, values and deltas are encoded `Value` messages. */
export type RequestedChange =
  | { readonly kind: 'write'; readonly tuple: RequestedTuple }
  | (Omit<PutAction, 'tuple'> & { readonly tuple: RequestedTuple })
  | { readonly kind: 'delete'; readonly tag: Uint8Array; readonly key: Uint8Array }
  | {
      readonly kind: 'increment';
      readonly template: Uint8Array;
      readonly field: number;
      readonly delta: Uint8Array;
      readonly willWait?: boolean | undefined;
    }
  | (Omit<UpdateAction, 'template' | 'tupleBytesMax'> & { readonly template: Uint8Array })
  | CancelAction
  | { readonly kind: 'take'; readonly reads: readonly ReadId[] }
  | Omit<ClaimAction, 'holders'>;

/** See tuplet.v1.Transaction. */
export interface RequestedTransaction {
  /** Undefined: now. */
  readonly age: number | undefined;
  readonly conflicts: number;
  readonly changes: readonly RequestedChange[];
  /** The contents of its checks. */
  readonly reads: readonly ReadId[];
  /** The check of its last flush. `changes` and `reads` then have only what has come since. */
  readonly flushed?: Check | undefined;
  /** See Reading. */
  readonly flushUser?: string;
  /** Set once it has waited. */
  readonly place?: Place | undefined;
  /** Set if the router runs it itself: the call that it serves. */
  readonly procedure?: CallId;
  /** After a conflict: how long an earlier attempt took, in ms. */
  readonly lastAttemptMs?: number | undefined;
  /** How long its caller will wait, in ms. */
  readonly leftMs?: number | undefined;
  /** See Reading. */
  readonly handsOver?: true;
  /** See Validate. */
  readonly readOnlyUser?: string;
}

export interface FlushRequest {
  readonly kind: 'flush';
  readonly space: SpaceRef;
  readonly transaction: RequestedTransaction;
}

export interface CommitRequest {
  readonly kind: 'commit';
  readonly space: SpaceRef;
  readonly operation: Identity | undefined;
  readonly transaction: RequestedTransaction;
  /** Only without changes: how long to wait for a conflict. 0 to return at once, Infinity to wait without a limit. */
  readonly waitMs: number;
  /** See Validate. */
  readonly keepsReservations?: boolean;
}

/** A transaction that begins now. */
export function transactionOf(
  changes: readonly RequestedChange[],
  reads: readonly ReadId[] = [],
): RequestedTransaction {
  return { age: undefined, conflicts: 0, changes, reads };
}

export function commitOf(space: SpaceRef, transaction: RequestedTransaction): CommitRequest {
  return { kind: 'commit', space, operation: undefined, transaction, waitMs: 0 };
}

/** The tag and the keys are encoded `Value` messages. */
export interface GetRequest {
  readonly kind: 'get';
  readonly space: SpaceRef;
  readonly tag: Uint8Array;
  readonly keys: readonly Uint8Array[];
  /** Set to fail with CONFLICT if the keys cannot be read at one instant without a transaction. */
  readonly failsOnConflict?: boolean;
  readonly transaction?: RequestedTransaction | undefined;
}

export interface DefineRequest {
  readonly kind: 'define';
  readonly space: SpaceRef;
  readonly definition: Definition;
  /** See DefinitionCall. */
  readonly canChange: boolean;
  /** Set for the calls of the procedure `define`. */
  readonly isStep?: boolean;
}

/** The answer is `nothing` when the tag has this layout. */
export interface ArrangeRequest {
  readonly kind: 'arrange';
  readonly space: SpaceRef;
  readonly tag: Value;
  /** `whole`: in one partition. `unmoved`: in that of its slot. `spread`: divided, as a test server does. */
  readonly layout: 'whole' | 'unmoved' | 'spread';
}

/** `many` only changes the error for too large answers. A plain read has `max` 1 and `min` 1. */
export interface ReadRequest {
  readonly kind: 'read';
  readonly space: SpaceRef;
  readonly template: Uint8Array;
  readonly max: number;
  readonly min: number;
  /** 0 to return at once, Infinity to wait without a limit. */
  readonly waitMs: number;
  readonly states: States;
  /** Whether to leave out tuples that have never failed. Not for ready tuples. */
  readonly failed?: boolean;
  /** Only the tuple with this id. Such a read must not wait. */
  readonly id?: TupleId;
  /** Undefined: by age. */
  readonly order?: Order | undefined;
  /** Leaves out the matches up to this position. Needs `returns`. */
  readonly after?: Position | undefined;
  /** For a read that does not wait: only the value that sorts the first match. */
  readonly returns?: 'value';
  /** Asks for the page after this cursor. Empty: the first page. Such a read must not wait. */
  readonly cursor?: string;
  /** Such a read must not wait. */
  readonly transaction?: RequestedTransaction | undefined;
  /** For a transaction: whether it finds the tuples that a take would get. */
  readonly takes?: boolean;
  /** For a transaction: whether it will wait unless `min` tuples match. */
  readonly willWait?: boolean;
  /** For a transaction that hands its tuples over (protocol T12): set if they will be claimed. */
  readonly claim?: TakeRequest['claim'];
}

export interface TakeRequest {
  readonly kind: 'take';
  readonly space: SpaceRef;
  /** Undefined to use one of the node's own sessions (semantics 4.23). */
  readonly operation: Identity | undefined;
  readonly template: Uint8Array;
  readonly max: number;
  readonly min: number;
  /** 0 to return at once, Infinity to wait without a limit. */
  readonly waitMs: number;
  /** How long it waited before it was routed again. It keeps its place in line (semantics 3.26). */
  readonly waitedMs?: number;
  /** Set if the session is the node's, because the caller has none. */
  readonly isSessionless?: true;
  /** Set to claim the tuples instead of removing them. */
  readonly claim?: ClaimRequest | undefined;
  /** Set to ask only this one of the partitions that can have a match. */
  readonly partition?: PartitionId | undefined;
  /** See Take. Needs `partition`. */
  readonly reservedBy?: ReadId | undefined;
  /** Undefined: by age. */
  readonly order?: Order | undefined;
  /** Acknowledges an earlier take of the session. Ignored unless only one partition can have that tuple and a match. */
  readonly receipt?: Receipt | undefined;
}

export interface ClaimRequest extends Omit<ClaimOptions, 'failuresMax'> {
  /** The tuple is dead after this many errors. 0: no limit. Undefined: the limit of the space. */
  readonly failuresMax: number | undefined;
}
export interface CountRequest {
  readonly kind: 'count';
  readonly space: SpaceRef;
  /** Undefined to count all tuples. */
  readonly template: Uint8Array | undefined;
  readonly states: States;
  /** See ReadRequest. Needs a template. */
  readonly failed?: boolean;
  /** Whether the answer must tell how each partition has searched. */
  readonly explains?: boolean;
  /** The order to explain. */
  readonly order?: Order | undefined;
  /** Set to get the sum of this field instead of the count. Needs a template. */
  readonly summed?: FieldPath;
  /** Needs a template. */
  readonly transaction?: RequestedTransaction | undefined;
}
export interface RenewRequest {
  readonly kind: 'renew';
  readonly space: SpaceRef;
  readonly operation: Identity | undefined;
  readonly tuple: TupleId;
  readonly leaseMs: number | undefined;
}
export interface CancelRequest {
  readonly kind: 'cancel';
  readonly space: SpaceRef;
  readonly operation: Identity | undefined;
  readonly tuple: TupleId;
  readonly reason: string;
  /** True to remove the tuple at once, instead of cancelling its job. */
  readonly deletes: boolean;
}
/** Cancels, deletes or retries all matching jobs. */
export interface ChangeJobsRequest {
  readonly kind: 'change-jobs';
  readonly space: SpaceRef;
  readonly template: Uint8Array;
  readonly states: States;
  readonly change: JobChange;
  /** See `storedRequestId`. Without it, a new leader does not know what the last one has counted. */
  readonly requestId?: string | undefined;
  /** How long the call can take. More than 0. */
  readonly waitMs: number;
  /** Set once the partitions have compared the template with their named fields. */
  readonly isChecked?: boolean;
}
/** Waits until a claim has ended. */
interface WatchClaimRequest {
  readonly kind: 'watch-claim';
  readonly space: SpaceRef;
  readonly tuple: TupleId;
  readonly revision: LogIndex;
  /** 0 to return at once, Infinity to wait without a limit. */
  readonly waitMs: number;
}
export interface SetScheduleRequest {
  readonly kind: 'set-schedule';
  readonly space: SpaceRef;
  readonly name: string;
  /** A cron expression, or an interval in ms. */
  readonly when: string | number;
  readonly timeZone: string;
  readonly tuple: Uint8Array;
  /** Undefined: no change. */
  readonly isPaused: boolean | undefined;
  readonly ifSame: boolean;
  /** The next run, if it is earlier than the times say. */
  readonly nextMs?: number | undefined;
}
export interface CreateReaderRequest extends Omit<ReaderOptions, 'id' | 'owner'> {
  readonly kind: 'create-reader';
  readonly space: SpaceRef;
}
interface ListRequest {
  readonly kind: 'list-readers' | 'list-definitions';
  readonly space: SpaceRef;
}
interface RemoveNamedRequest {
  readonly kind: 'delete-schedule' | 'remove-reader';
  readonly space: SpaceRef;
  readonly name: string;
}
/** Asks partitions about named readers. */
interface ReaderRequest {
  readonly kind: 'reader';
  readonly space: SpaceRef;
  readonly partitions: 'first' | 'all';
  readonly request: ReaderOperation;
}
/** See tuplet.v1.ListWaitQueuesRequest. */
export interface ListWaitQueuesRequest {
  readonly kind: 'list-wait-queues';
  readonly space: SpaceRef;
  readonly template: Uint8Array | undefined;
  readonly job: TupleId | undefined;
  readonly limit: number;
}
/** Asks partitions about their wait queues. */
export interface InspectRequest {
  readonly kind: 'inspect';
  readonly space: SpaceRef;
  readonly question: Question;
}
/** Returns or continues claims. */
export interface SettleRequest {
  readonly kind: 'settle';
  readonly space: SpaceRef;
  readonly operation: Identity | undefined;
  readonly items: readonly SettleItem[];
  /**
   * True: the answer lists which claims are lost. False: there is one claim, and the request fails
   * if it is lost.
   */
  readonly many: boolean;
}
export interface RequestedWait
  extends Pick<Wait, 'kind' | 'name' | 'timeoutMs' | 'untilMs' | 'reads' | 'worker'> {
  /** What a step waits for. Undefined for a sleep, and for a transaction. */
  readonly template: Uint8Array | undefined;
  readonly count: number;
  /** What a transaction lacks, if it does not only wait for `reads`. */
  readonly place?: Place | undefined;
}
/** The wait of a job whose transaction cannot continue. */
export function waitOfTransaction(
  reads: readonly ReadId[],
  place: Place | undefined,
): RequestedWait {
  return {
    kind: 'wait',
    name: '',
    template: undefined,
    count: 0,
    timeoutMs: undefined,
    reads,
    place,
  };
}

/** Finishes the step that a job waits in. Only the node itself asks for that. */
interface FinishStepRequest {
  readonly kind: 'finish-step';
  readonly space: SpaceRef;
  readonly due: StepDue;
}
export interface SettleItem {
  readonly tuple: TupleId;
  readonly revision: LogIndex;
  readonly outcome: RequestedWait | Exclude<Settlement, { readonly kind: 'wait' }>;
}
/** K2: confirms that the client has received a tuple. */
export interface Receipt {
  readonly sequence: Sequence;
  readonly tuple: TupleId;
}
/** E3: a take whose tuples the client did not get. They return to the space. */
export interface ReturnedTake {
  readonly sequence: Sequence;
  /** The partition that may have handed over the tuples. 0: any of them. */
  readonly partition: PartitionId | 0;
}
export interface AcknowledgeRequest {
  readonly kind: 'acknowledge';
  readonly session: SessionId;
  readonly lowWatermark: Sequence;
  readonly receipts: readonly Receipt[];
  /** Takes whose tuples the client did not get. */
  readonly returned: readonly ReturnedTake[];
  /** Without receipts and returned takes: raises the low watermark only here, and in the descendants. Absent: everywhere. */
  readonly partition?: PartitionId | undefined;
  /** Whether leaders can log this together with the next change. */
  readonly canWait?: boolean;
}
export interface OpenSessionRequest {
  readonly kind: 'open-session';
  readonly leaseMs: number;
  readonly name: string;
  /** The user that the session will belong to. */
  readonly owner?: string;
  /** The program that it ends with (semantics 4.34). */
  readonly program?: number | undefined;
}
export interface KeepSessionRequest {
  readonly kind: 'keep-session';
  readonly session: SessionId;
  /** The user that the session must belong to. Undefined: any. */
  readonly owner?: string;
}
export interface CloseSessionRequest {
  readonly kind: 'close-session';
  readonly session: SessionId;
  /** See KeepSessionRequest. */
  readonly owner?: string;
}

export type Request =
  | WriteRequest
  | CommitRequest
  | FlushRequest
  | ReadRequest
  | TakeRequest
  | CountRequest
  | RenewRequest
  | CancelRequest
  | ChangeJobsRequest
  | SettleRequest
  | FinishStepRequest
  | WatchClaimRequest
  | SetScheduleRequest
  | CreateReaderRequest
  | ListRequest
  | GetRequest
  | DefineRequest
  | ArrangeRequest
  | RemoveNamedRequest
  | ReaderRequest
  | ListWaitQueuesRequest
  | InspectRequest
  | AcknowledgeRequest
  | OpenSessionRequest
  | KeepSessionRequest
  | CloseSessionRequest;

/**
 * Size of the tuples and templates that a request keeps in memory while its call is open, in bytes.
 */
export function requestBytes(request: Request): number {
  switch (request.kind) {
    case 'write':
      return request.tuples.reduce((sum, { bytes }) => sum + bytes.length, 0);
    case 'commit':
    case 'flush':
      return transactionBytes(request.transaction);
    case 'read':
    case 'count':
      return (request.template?.length ?? 0) + transactionBytes(request.transaction);
    case 'take':
    case 'change-jobs':
      return request.template.length;
    case 'get':
      return request.keys.reduce(
        (sum, key) => sum + request.tag.length + key.length + idBytes,
        transactionBytes(request.transaction),
      );
    case 'set-schedule':
      return request.tuple.length;
    case 'create-reader':
    case 'list-wait-queues':
      return request.template?.length ?? 0;
    case 'settle':
      return request.items.reduce((sum, item) => sum + settledBytes(item), 0);
    case 'acknowledge':
      return (request.receipts.length + request.returned.length) * idBytes;
    default:
      return 0;
  }
}

/** Reading this many tuples is about as much work as changing one. */
const readsPerChange = 16;

/** The most work that a request can cause in its partitions, in changed tuples. */
export function requestWork(request: Request): number {
  switch (request.kind) {
    case 'write':
      return request.tuples.length;
    case 'commit':
      return request.transaction.changes.length;
    case 'get':
      return (request.keys.length + changeCount(request)) / readsPerChange;
    case 'read':
      return (request.max + changeCount(request)) / readsPerChange;
    case 'count':
    case 'flush':
      return changeCount(request) / readsPerChange;
    default:
      // Takes cannot change more tuples than the quota admits, however many are open.
      return 1;
  }
}

function changeCount({ transaction }: Pick<GetRequest, 'transaction'>): number {
  return transaction?.changes.length ?? 0;
}

/** Approximate size of a receipt, or of the name of a claim, in bytes. */
const idBytes = 16;

export function settledBytes({ outcome }: SettleItem): number {
  if (outcome.kind === 'step')
    return idBytes + ((outcome.result ?? outcome.wait?.template)?.length ?? 0);
  if (outcome.kind !== 'wait') return idBytes;
  const { reads = [], template, place } = outcome;
  return idBytes * (1 + reads.length) + (template?.length ?? 0) + (place ? bytesOfNeeds(place) : 0);
}

export function transactionBytes(transaction: RequestedTransaction | undefined): number {
  if (transaction === undefined) return 0;
  const { changes, reads, place } = transaction;
  const bytes = reads.length * idBytes + (place ? bytesOfNeeds(place) : 0);
  return changes.reduce((sum, change) => sum + changeBytes(change), bytes);
}

function changeBytes(change: RequestedChange): number {
  switch (change.kind) {
    case 'delete':
      return change.tag.length + change.key.length;
    case 'increment':
      return change.template.length + change.delta.length;
    case 'update':
      return change.template.length + bytesOfUpdate(change);
    case 'cancel':
      return idBytes + change.reason.length;
    case 'take':
      return change.reads.length * idBytes;
    case 'claim':
      return idBytes + (change.step?.result?.length ?? 0);
    default:
      return change.tuple.bytes.length;
  }
}

/** Maximum length of the reason for a failure, cancellation or deletion. Longer ones are cut. */
const reasonCharactersMax = 500;

/** Cuts a reason without splitting its last character. */
export function shortened(text: string): string {
  if (text.length <= reasonCharactersMax) return text;
  return text.slice(0, reasonCharactersMax).replace(/[\uD800-\uDBFF]$/, '');
}

/**
 * Reports whether the client got the answer of a take without a session. The gateway calls one of
 * the two methods, once.
 */
export interface Delivery {
  /**
   * Whether the tuple still belongs to this client. It may not if the reply has waited longer than
   * a lease (S4).
   */
  isHeld(): boolean;
  delivered(): void;
  lost(): void;
}

/** How a partition has searched for matches. */
export interface PartitionSearch extends SearchPlan {
  readonly partition: PartitionId;
  readonly matches: number;
}

/** A named reader in all partitions. */
export type ReaderSummary = Pick<ReaderState, 'options' | 'events' | 'overflowed'>;

/** The wait queues of a space in all partitions. */
export interface WaitQueueListing {
  readonly kind: 'wait-queues';
  readonly queues: readonly (ListedQueue & { readonly supply: Supply })[];
  readonly isTruncated: boolean;
  readonly job: ListedWaiter | undefined;
  readonly ahead: number;
  /** The jobs among these waiters, unless they have ended meanwhile. */
  readonly jobs: ReadonlyMap<TupleId, ListedJob>;
}

/** The answer to a request. The comments name the requests that can have it. */
export type Answer =
  /** write: the id of each tuple. `single` is set if there is only one. */
  | {
      readonly kind: 'written';
      readonly ids: readonly number[];
      readonly single?: WrittenTuple | undefined;
    }
  /** A shared write: all its tuples, or none. */
  | { readonly kind: 'shared'; readonly tuples: readonly WrittenTuple[] }
  | Omit<CommittedResult, 'outboxMessages'>
  /**
   * read, take, get. `delivery` is set if the take ran in one of the node's own sessions.
   */
  | {
      readonly kind: 'found';
      readonly tuples: readonly StoredTuple[];
      readonly delivery: Delivery | undefined;
      /** For a take from several partitions: those that have more tuples. `ranked` unless their age decides the order. */
      readonly backlogs?: readonly PartitionId[] | 'ranked';
      /** For a take: whether the receipt that it carried has taken effect. */
      readonly confirmsReceipt?: boolean;
      /** For a get: the positions of the keys without a tuple. */
      readonly missing?: readonly number[] | undefined;
      /** For the take of a transaction: whether the next match did not fit into the answer. */
      readonly isCut?: boolean;
      /** Instead of tuples, for a read with `willWait`: the transaction must wait with this. */
      readonly place?: Place;
      /** For a full page: where the next one begins. */
      readonly cursor?: string;
      /** In a transaction: the contents of its check. */
      readonly reads?: readonly ReadId[];
    }
  /** A sum, a minimum or a maximum, as an encoded `Value` message. Undefined if there is none. */
  | {
      readonly kind: 'aggregated';
      readonly value: Uint8Array | undefined;
      readonly reads?: readonly ReadId[];
    }
  | { readonly kind: 'flushed'; readonly check: Check }
  /** define, list-definitions. */
  | DefinitionsAnswer
  /** read, take. */
  | { readonly kind: 'nothing' }
  /** read, take, watch-claim, change-jobs, commit. */
  | { readonly kind: 'cancelled' }
  /** watch-claim: the claim has not ended. */
  | { readonly kind: 'claimed' }
  /** reader. */
  | { readonly kind: 'readers'; readonly byPartition: readonly (readonly ReaderState[])[] }
  /** inspect. */
  | { readonly kind: 'inspected'; readonly byPartition: ReadonlyMap<PartitionId, Inspected> }
  | WaitQueueListing
  | { readonly kind: 'reader-created' }
  | { readonly kind: 'readers-listed'; readonly readers: readonly ReaderSummary[] }
  /** set-schedule. Undefined: it is paused. */
  | { readonly kind: 'scheduled'; readonly next: Timestamp | undefined }
  | {
      readonly kind: 'counted';
      readonly count: number;
      /** For a count that `explains`: the searches of all partitions. */
      readonly searches?: readonly PartitionSearch[];
      readonly reads?: readonly ReadId[];
    }
  | {
      readonly kind: 'renewed';
      readonly found: boolean;
      readonly leaseEndMs: TimestampMs | undefined;
    }
  /** cancel, delete-schedule, remove-reader. */
  | { readonly kind: 'removed'; readonly found: boolean }
  /** `failure`: a partition that may have the `lost` claims has rejected the request. */
  | (Pick<SettledResult, 'kind' | 'lost' | 'stopped'> & { readonly failure?: Failure })
  /** acknowledge: what is confirmed. */
  | {
      readonly kind: 'received';
      readonly receipts: readonly Receipt[];
      readonly returned: readonly ReturnedTake[];
    }
  | { readonly kind: 'session-opened'; readonly session: SessionId; readonly leaseMs: number }
  | { readonly kind: 'session-kept'; readonly leaseMs: number }
  | { readonly kind: 'session-closed' }
  | Failure;

/**
 * Receives the answer of a call. `tag` is the value that was passed with the call, so one function
 * can serve many calls: 100,000 waiting calls need no closure each. `tookMs` is the time since the
 * call started.
 */
export interface AnswerListener {
  (answer: Answer, tag: number, tookMs: number): void;
  /** Address and user of the client, shown to operators. Undefined if unknown. */
  readonly client?: string;
  /** True for a call of the node itself. Operators do not see it among the waiting calls. */
  readonly isInternal?: boolean;
  /** Memory of the call's own gRPC stream, in bytes. Undefined if it shares one. */
  readonly streamBytes?: number;
}

/** The answer of a call that has succeeded. */
export type Success = Exclude<Answer, Failure>;
