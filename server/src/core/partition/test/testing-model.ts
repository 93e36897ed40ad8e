/**
 * A simple model of a partition that tests compare with `PartitionState`. It shares only types with the real
 * code, uses plain maps, and finds everything by scanning. Limits in bytes have other tests.
 */

import { decodeTuple, encodeValue } from '@tuplet/proto';
import { unreachable } from '../../../base/assert.ts';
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
import type {
  AbortCommand,
  CancelCommand,
  ClaimLoss,
  ClaimOptions,
  Command,
  DeliverCommand,
  DropSpaceCommand,
  Effect,
  EndCommand,
  EndingCause,
  Entry,
  ExpireCommand,
  FailClaim,
  ForgetSessionCommand,
  HandCommand,
  KnowCommand,
  NewTuple,
  OldCommitCommand,
  OldPrepareCommand,
  OpenSessionCommand,
  Operation,
  OutboxMessage,
  Part,
  ReceiptCommand,
  RenewCommand,
  RequestOperation,
  SessionOperation,
  SettleCommand,
  SettledClaim,
  Step,
  UnchangedCommand,
  WriteCommand,
} from '../../../schema/gen/log.ts';
import type {
  CommittedResult,
  OutboxMessagePlace,
  Rejection,
  Result,
  StoredTuple,
  TupleState,
} from '../../../schema/gen/results.ts';
import { serverReason } from '../../../schema/job-reasons.ts';
import type { SpaceEvent } from '../events/event-codec.ts';
import type { Outcome } from '../outcome.ts';
import {
  canBeReplaced,
  hasSteps,
  inputStep,
  isBlocked,
  isCancellable,
  isExpired,
  isProtected,
  type ModelPlan,
  mayNeedCleanup,
  planOf,
} from './testing-model-plan.ts';

export interface ModelTuple {
  id: TupleId;
  revision: LogIndex;
  space: SpaceId;
  slot: Slot;
  bytes: Uint8Array;
  state: TupleState;
  deliveries: number;
  failures: number | undefined;
  writtenAtMs: TimestampMs;
  leaseEndMs: TimestampMs | undefined;
  dueMs: number;
  claim:
    | {
        session: SessionId | 0;
        sequence: number;
        options: ClaimOptions;
        atMs: TimestampMs;
        loss?: ClaimLoss;
      }
    | undefined;
  crashes: number;
  reasons: string[];
  failedAtMs?: TimestampMs | undefined;
  /** Includes `inputStep`. */
  steps: readonly Step[];
  ending: { cause: EndingCause; reason: string; hasBegun: boolean } | undefined;
  /** Whether the worker of its last claim can end it. */
  canEnd: boolean;
  /** Set if it starts over when this run has ended. */
  restart: { sinceMs: TimestampMs; dueMs: number; cancels?: string } | undefined;
}

interface ModelOperation {
  handed: TupleId[];
  change: Result | undefined;
}

interface ModelSession {
  lowWatermark: number;
  readonly closed: Set<number>;
  operations: Map<number, ModelOperation>;
}

/** The limits that the model applies. */
export interface ModelLimits {
  readonly endedMarkMs: number;
  readonly requestResultMs: number;
  readonly eventAgeMs: number;
  readonly batchTuplesMax: number;
}

/** How much later a lease or a claim ends under an intent, in ms. */
const graceMs = 50;

/** The state of a partition. */
export class StateModel {
  readonly partition: PartitionId;
  readonly limits: ModelLimits;
  readonly tuples: Map<TupleId, ModelTuple> = new Map();
  readonly known: Map<SessionId, ModelSession> = new Map();
  readonly ended: Map<SessionId, number> = new Map();
  readonly home: Map<
    SessionId,
    {
      leaseMs: number;
      name: string;
      owner: string | undefined;
      state: 'open' | 'ended';
    }
  > = new Map();
  readonly dropped: Set<SpaceId> = new Set();
  returns: TupleId[] = [];
  readonly outbox: (OutboxMessage & { to: PartitionId })[] = [];
  /** By the JSON of their attempts. */
  readonly intents: Map<string, ModelPlan> = new Map();
  readonly sent: Map<PartitionId, number> = new Map();
  readonly received: Map<PartitionId, number> = new Map();
  requests: { key: string; timestampMs: number; result: Result }[] = [];
  jumpedAtMs = 0;
  events: SpaceEvent[] = [];
  index = 0 as LogIndex;
  timestampMs = 0 as TimestampMs;
  tupleCounter = 0;
  sessionCounter = 0;

  /** Number of tuples that the current entry has returned to the space. */
  #returned = 0;

  constructor(partition: PartitionId, limits: ModelLimits) {
    this.partition = partition;
    this.limits = limits;
  }

  apply(index: LogIndex, entry: Entry): Outcome {
    this.index = index;
    const lastMs = this.timestampMs;
    this.timestampMs = Math.max(this.timestampMs, entry.timestampMs) as TimestampMs;
    const before = this.events.length;
    this.#returned = 0;
    this.#postponeDeadlines(lastMs);
    const outcome = this.#command(entry.command);
    const last = this.events.at(-1);
    if (this.events.length > before && last !== undefined) {
      this.events[this.events.length - 1] = { ...last, last: true };
    }
    const { endedMarkMs, requestResultMs, eventAgeMs } = this.limits;
    const now = this.timestampMs;
    if (entry.command.kind === 'lead' && now - lastMs >= requestResultMs / 10)
      this.jumpedAtMs = now;
    for (const [id, at] of this.ended) if (at + endedMarkMs <= now) this.ended.delete(id);
    if (this.jumpedAtMs + requestResultMs <= now)
      this.requests = this.requests.filter((r) => r.timestampMs + requestResultMs > now);
    this.events = this.events.filter((e) => e.timestampMs + eventAgeMs > now);
    return outcome;
  }

  #postponeDeadlines(lastMs: number): void {
    const laterMs = (this.timestampMs + graceMs) as TimestampMs;
    for (const tuple of this.tuples.values()) {
      if (isExpired(tuple, lastMs) || !isProtected(this, tuple.id)) continue;
      const isHeld = tuple.state === 'handed' || tuple.state === 'claimed';
      if (this.#over(tuple) && !isHeld) tuple.leaseEndMs = laterMs;
      if (tuple.state === 'claimed' && tuple.dueMs <= this.timestampMs) tuple.dueMs = laterMs;
    }
  }

  #blank(space: SpaceId): void {
    const blank = {
      kind: 'ready',
      space: 0 as SpaceId,
      old: undefined,
      reason: undefined,
    } as const;
    const empty = { bytes: new Uint8Array(), state: 'ready', job: undefined } as const;
    this.events = this.events.map((event) => {
      const { outcome: _, tuple, ...others } = event;
      return event.space === space ? { ...others, ...blank, tuple: { ...tuple, ...empty } } : event;
    });
  }

  /** The tuples of a space in a given state, or in any state, the oldest first. */
  listed(space: SpaceId, state?: TupleState): TupleId[] {
    return [...this.tuples.values()]
      .filter((t) => t.space === space && (state === undefined || t.state === state))
      .map((t) => t.id)
      .sort((a, b) => a - b);
  }

  stored(id: TupleId): StoredTuple {
    const tuple = this.tuples.get(id);
    if (tuple === undefined) throw new Error('no such tuple');
    const { revision, bytes, state, deliveries, failures, writtenAtMs, leaseEndMs } = tuple;
    const none = { job: undefined, trace: undefined, originalId: undefined };
    return { id, revision, bytes, deliveries, writtenAtMs, leaseEndMs, state, failures, ...none };
  }

  /** The tuple for the client that takes it. */
  #handed(id: TupleId): StoredTuple {
    const tuple = this.tuples.get(id) as ModelTuple;
    const { claim, dueMs, failures, reasons, failedAtMs, crashes } = tuple;
    // A take that is repeated is not told of a cancel that came after its claim.
    const ending = tuple.ending?.hasBegun ? tuple.ending : undefined;
    const input = inputsOf(tuple)[0];
    const steps = tuple.steps.filter(({ name }) => name !== inputStep);
    const isResumed = tuple.deliveries > 0 && steps.length > 0;
    if (!isResumed && (failures ?? ending ?? input) === undefined) return this.stored(id);
    const job = {
      session: claim?.session || undefined,
      claimedAtMs: claim?.atMs,
      dueMs: dueMs === Infinity ? undefined : (dueMs as TimestampMs),
      reasons,
      crashes: crashes || undefined,
      steps,
      ...(ending && { endingReason: ending.reason, cause: ending.cause }),
      ...(tuple.canEnd && { canEnd: true }),
      ...(tuple.restart && !tuple.restart.cancels && { restartMs: tuple.restart.dueMs }),
      ...(failedAtMs !== undefined && { failedAtMs }),
    };
    return { ...this.stored(id), job, bytes: input ?? tuple.bytes };
  }

  admit(operation: SessionOperation): 'ok' | Rejection {
    const { session, sequence, lowWatermark } = operation;
    const known = this.known.get(session);
    if (known === undefined) return this.ended.has(session) ? 'ended' : 'unknown-session';
    const isClosed =
      sequence < Math.max(known.lowWatermark, lowWatermark) || known.closed.has(sequence);
    return isClosed ? 'closed' : 'ok';
  }

  result(operation: Operation): Result | undefined {
    if (operation.kind === 'request') {
      const key = keyOf(operation);
      return this.requests.find((r) => r.key === key)?.result;
    }
    const record = this.known.get(operation.session)?.operations.get(operation.sequence);
    if (record === undefined) return undefined;
    if (record.handed.length === 0) return record.change;
    return { kind: 'handed', tuples: record.handed.map((id) => this.#handed(id)) };
  }

  #command(command: Command): Outcome {
    switch (command.kind) {
      case 'write':
        return this.#write(command);
      case 'hand':
        return this.#hand(command);
      case 'receipt':
        return this.#receipt(command);
      case 'old-commit':
        return this.#commit(command);
      case 'old-prepare':
        return this.#prepare(command);
      case 'abort':
        this.#decide(command, false);
        return { kind: 'done' };
      case 'cancel':
        return this.#cancel(command);
      case 'renew':
        return this.#renew(command);
      case 'unchanged':
        return this.#unchanged(command);
      case 'expire':
        return this.#expire(command);
      case 'open-session':
        return this.#openSession(command);
      case 'know':
        return this.#know(command);
      case 'end':
        return this.#end(command);
      case 'forget-session':
        return this.#forgetSession(command);
      case 'drop-space':
        return this.#dropSpace(command);
      // The model knows its only definition in advance.
      case 'define':
      // In this model, named readers change no tuples.
      case 'reader':
      // Nor do histories: see finished-jobs.test.ts.
      case 'keep-done':
      case 'remove-done':
      // The model has no budgets, never loses tuples, and never sets the clock.
      case 'forget-requests':
      case 'accept-loss':
      case 'set-clock':
        return { kind: 'done' };
      case 'give-back':
        this.#giveBack([]);
        return { kind: 'done' };
      case 'settle':
        return this.#settle(command);
      case 'deliver':
        return this.#deliver(command);
      case 'delivered': {
        const left = this.outbox.filter((p) => p.to !== command.to || p.number > command.number);
        this.outbox.splice(0, this.outbox.length, ...left);
        return { kind: 'done' };
      }
      case 'lead':
        return { kind: 'done' };
      case 'change-jobs':
      case 'bury':
      case 'wake':
      case 'wait-again':
      case 'reorder-waits':
      case 'skip':
      case 'split':
      // Old commands are planned into these, and then applied by the same code.
      case 'commit':
      case 'prepare':
      case 'close':
      case 'merge':
        throw new Error(`the model lacks ${command.kind}`);
      default:
        return unreachable(command);
    }
  }

  #write(command: WriteCommand): Outcome {
    const { space, tuples } = command;
    const early = this.#begin(command.operation);
    if (early !== undefined) return early;
    const changes = tuples.map((tuple, position) => ({
      position,
      action: { kind: 'write', tuple } as const,
    }));
    if (this.#plan({ space, changes, locked: [] }) === undefined) return { kind: 'miss' };
    const ids = tuples.map((tuple) => this.#writeOne(space, tuple));
    const result: Result = { kind: 'written', tuples: ids.map((id) => this.#written(id)) };
    this.#remember(command.operation, result);
    for (const { tuple, to, claim } of command.handOvers ?? []) {
      if (to.opens) this.#know(to);
      this.#lowWatermark(to);
      if (this.admit(to) === 'ok' && this.result(to) === undefined)
        this.#handTo(to, [ids[tuple] as TupleId], claim);
    }
    return { kind: 'result', result };
  }

  #writeOne(space: SpaceId, tuple: NewTuple): TupleId {
    return this.#reveal(this.#add(space, tuple), tuple);
  }

  #add(space: SpaceId, tuple: NewTuple): ModelTuple {
    this.tupleCounter += 1;
    const id = idIn(this.partition, this.tupleCounter) as TupleId;
    const { slot, bytes } = tuple;
    const times = { writtenAtMs: this.timestampMs, leaseEndMs: undefined, dueMs: Infinity };
    const added: ModelTuple = {
      ...newJob(),
      ...times,
      id,
      revision: this.index,
      space,
      slot,
      bytes,
      state: 'prepared',
    };
    this.tuples.set(id, added);
    return added;
  }

  #reveal(tuple: ModelTuple, { leaseMs, delayMs = Infinity }: NewTuple): TupleId {
    tuple.revision = this.index;
    tuple.leaseEndMs = this.#leaseEnd(leaseMs);
    tuple.dueMs = this.timestampMs + delayMs;
    tuple.state = delayMs < Infinity ? 'delayed' : 'ready';
    this.#event('written', tuple.id);
    return tuple.id;
  }

  #written(id: TupleId): { id: TupleId; revision: LogIndex; leaseEndMs: TimestampMs | undefined } {
    const { revision, leaseEndMs } = this.stored(id);
    return { id, revision, leaseEndMs };
  }

  #becomeReady(tuple: ModelTuple): void {
    tuple.dueMs = Infinity;
    tuple.state = 'ready';
    this.#event('ready', tuple.id);
  }

  /** Makes a job ending. A run that was to follow will only end, too. */
  #interrupt(tuple: ModelTuple, cause: EndingCause, reason: string): void {
    if (cause !== 'cancelled' && inputsOf(tuple).length <= 1) tuple.restart = undefined;
    if (tuple.restart) tuple.restart.cancels ??= reason;
    if (tuple.ending !== undefined) return;
    tuple.ending = { cause, reason, hasBegun: false };
    if (tuple.state === 'delayed') this.#becomeReady(tuple);
  }

  #cancelJob(tuple: ModelTuple, reason: string): void {
    this.#interrupt(tuple, 'cancelled', reason);
    if (tuple.state === 'dead' && canLeave(tuple)) this.#endJob(tuple);
  }

  /** Semantics 5.22. */
  #noticeLease(tuple: ModelTuple): void {
    if (!this.#over(tuple) || !mayNeedCleanup(tuple)) return;
    tuple.leaseEndMs = undefined;
    this.#interrupt(tuple, 'expired', serverReason('expired'));
  }

  #settle(command: SettleCommand): Outcome {
    const early = this.#begin(command.operation, this.#ownOf(command.space, command.claims));
    if (early !== undefined) return early;
    if (this.dropped.has(command.space)) return { kind: 'miss' };
    const lost: number[] = [];
    const stopped: number[] = [];
    for (const [position, claimed] of command.claims.entries()) {
      const { state, revision, space, ending } = this.tuples.get(claimed.tuple) ?? {};
      const isOpen =
        state === 'claimed' && revision === claimed.revision && space === command.space;
      if (isOpen && ending?.hasBegun === false) stopped.push(position);
      if (!this.#settleOne(command.space, claimed)) lost.push(position);
    }
    return this.#finish(command.operation, { kind: 'settled', lost, stopped });
  }

  /** Returns false if the claim has ended. */
  #settleOne(space: SpaceId, { tuple: id, revision, settlement }: SettledClaim): boolean {
    const tuple = this.tuples.get(id);
    const isCurrent = tuple?.revision === revision && tuple.space === space;
    const hasFailed =
      isCurrent &&
      (tuple.state === 'dead' || (tuple.state === 'delayed' && tuple.failures !== undefined));
    const revives =
      hasFailed && !isExpired(tuple, this.timestampMs) && settlement.kind === 'release';
    if (revives) {
      this.#forgetFailures(tuple, this.timestampMs + settlement.retryMs);
      this.#event('returned', tuple.id);
    } else if (!isCurrent || tuple.state !== 'claimed') return false;
    else if (settlement.kind === 'extend') tuple.dueMs = this.timestampMs + settlement.timeoutMs;
    else if (settlement.kind === 'step') {
      tuple.steps = [
        ...tuple.steps.filter(({ name }) => name !== settlement.name),
        marked(tuple, settlement),
      ];
    } else {
      this.#forgetTake(tuple);
      if (settlement.kind === 'fail') this.#fail(tuple, settlement);
      else if (settlement.kind === 'release') this.#release(tuple, settlement.retryMs);
    }
    return true;
  }

  #forgetFailures(tuple: ModelTuple, dueMs: number): void {
    Object.assign(tuple, { failures: undefined, reasons: [], crashes: 0, failedAtMs: undefined });
    tuple.revision = this.index;
    tuple.dueMs = dueMs > this.timestampMs ? dueMs : Infinity;
    tuple.state = dueMs > this.timestampMs ? 'delayed' : 'ready';
  }

  #deliver({ from, outboxMessages }: DeliverCommand): Outcome {
    for (const { number, space, tuples, resolution } of outboxMessages) {
      if (number <= (this.received.get(from) ?? 0)) continue;
      this.received.set(from, number);
      if (!this.dropped.has(space)) for (const tuple of tuples) this.#writeOne(space, tuple);
      if (resolution) this.#resolve(JSON.stringify(resolution.attempt), resolution.commits);
    }
    return { kind: 'done' };
  }

  /** The take that has claimed the tuple no longer has it. */
  #forgetTake(tuple: ModelTuple): void {
    const { session = 0, sequence = 0 } = tuple.claim ?? {};
    const known = this.known.get(session as SessionId);
    const record = known?.operations.get(sequence);
    if (known === undefined || record?.handed.includes(tuple.id) !== true) return;
    record.handed = record.handed.filter((id) => id !== tuple.id);
    if (record.handed.length === 0) close(known, sequence);
  }

  #fail(
    tuple: ModelTuple,
    {
      reason,
      retryMs = 0,
      isFinal = false,
      ...how
    }: { reason: string; isCrash?: boolean } & Partial<FailClaim>,
  ): void {
    const isCrash = how.isCrash === true;
    const { failuresMax = 0, crashesMax } = tuple.claim?.options ?? {};
    if (this.#endsRun(tuple)) return;
    tuple.deliveries += 1;
    tuple.failures = (tuple.failures ?? 0) + 1;
    if (isCrash) tuple.crashes += 1;
    tuple.reasons = [...tuple.reasons, reason].slice(-5);
    tuple.failedAtMs = this.timestampMs;
    const max = isCrash ? (crashesMax ?? (failuresMax < 2 ? failuresMax : 30)) : failuresMax;
    const count = isCrash ? tuple.crashes : tuple.failures - tuple.crashes;
    // Ending a job can fail far more often than these short histories do.
    const isBeingEnded = tuple.canEnd && tuple.ending?.hasBegun === true;
    const isOver = isFinal || (max > 0 && count >= max && !isBeingEnded);
    if (isOver && (isBeingEnded || !tuple.canEnd)) {
      Object.assign(tuple, { claim: undefined, dueMs: Infinity });
      tuple.revision = this.index;
      tuple.state = 'dead';
      this.#event('dead', tuple.id, { reason });
      if (tuple.restart && !tuple.restart.cancels && canBeReplaced(tuple)) this.#restart(tuple);
      return;
    }
    if (isOver) tuple.ending ??= { cause: 'failed', reason, hasBegun: false };
    this.#retry(tuple, retryMs, 'failed', reason);
  }

  #release(tuple: ModelTuple, retryMs: number): void {
    if (this.#endsRun(tuple)) return;
    tuple.deliveries += 1;
    this.#retry(tuple, retryMs, 'returned');
  }

  #retry(tuple: ModelTuple, pauseMs: number, kind: SpaceEvent['kind'], reason?: string): void {
    const retryMs = tuple.ending?.hasBegun === false ? 0 : pauseMs;
    Object.assign(tuple, { claim: undefined });
    tuple.revision = this.index;
    tuple.dueMs = retryMs > 0 ? this.timestampMs + retryMs : Infinity;
    tuple.state = retryMs > 0 ? 'delayed' : 'ready';
    this.#event(kind, tuple.id, { reason });
  }

  /** Returns true if the tuple is removed or starts over, instead of returning. */
  #endsRun(tuple: ModelTuple): boolean {
    this.#noticeLease(tuple);
    if (!this.dropped.has(tuple.space) && !this.#over(tuple))
      return tuple.restart !== undefined && !mustFinish(tuple) && this.#restart(tuple);
    this.#event(this.#over(tuple) ? 'expired' : 'deleted', tuple.id);
    this.tuples.delete(tuple.id);
    return true;
  }

  #hand(command: HandCommand): Outcome {
    const { operation, receipt } = command;
    const { session, lowWatermark } = operation;
    if (receipt !== undefined)
      this.#receipt({ kind: 'receipt', session, lowWatermark, receipts: [receipt], returned: [] });
    const early = this.#begin(command.operation);
    if (early !== undefined) return early;
    if (command.tuples.some((id) => !this.#visible(id) || isProtected(this, id)))
      return { kind: 'miss' };
    const admitted = command.tuples.map((id) => this.#admits(id, command.claim));
    if (admitted.includes(false)) return { kind: 'miss' };
    const result = this.#handTo(command.operation, [...command.tuples], command.claim);
    return { kind: 'result', result };
  }

  /** Semantics 5.22 and 5.27: whether a take can have a ready tuple. It ends a job that no worker will end. */
  #admits(id: TupleId, options: ClaimOptions | undefined): boolean {
    const tuple = this.tuples.get(id) as ModelTuple;
    this.#noticeLease(tuple);
    if (options === undefined && hasSteps(tuple)) return false;
    if (tuple.ending === undefined || options?.canEnd) return true;
    if (canLeave(tuple)) this.#endJob(tuple);
    else if (!tuple.canEnd) this.#fail(tuple, { reason: tuple.ending.reason, isFinal: true });
    return false;
  }

  #receipt(command: ReceiptCommand): Outcome {
    const known = this.known.get(command.session);
    for (const { sequence, tuple } of command.receipts) {
      const record = known?.operations.get(sequence);
      if (known === undefined || record === undefined) continue;
      if (!record.handed.includes(tuple)) continue;
      record.handed = record.handed.filter((id) => id !== tuple);
      const held = this.tuples.get(tuple);
      if (held?.claim === undefined) this.tuples.delete(tuple);
      else {
        held.claim.sequence = 0;
        if (held.claim.options.detached) held.claim.session = 0;
      }
      if (record.handed.length === 0) close(known, sequence);
    }
    for (const sequence of command.returned) {
      if (known === undefined || sequence < known.lowWatermark) continue;
      const handed = known.operations.get(sequence)?.handed ?? [];
      close(known, sequence);
      this.#unreceived(handed);
    }
    this.#lowWatermark(command);
    return { kind: 'received' };
  }

  #commit({ operation, part, prepared, veto }: OldCommitCommand): Outcome {
    const failed =
      this.#begin(operation) ??
      (veto && this.#finish(operation, { kind: 'unchanged', rejection: veto }));
    if (failed !== undefined) {
      this.#decide(prepared, false);
      return failed;
    }
    const isLate = part.checks?.templates.length && part.checks.since + 1 !== this.index;
    const plan = isLate ? undefined : this.#plan(part);
    if (plan === undefined) return { kind: 'miss' };
    const [id] = plan.effects.map((effect) => this.#carryOut(part.space, effect));
    const outboxMessages = this.#decide(prepared, true);
    return this.#finish(operation, {
      kind: 'committed',
      ...this.#resultOf(part, id),
      outboxMessages,
    });
  }

  #resultOf({ changes }: Part, id: TupleId | undefined): Partial<CommittedResult> {
    const action = changes.length === 1 ? changes[0]?.action : undefined;
    if (action?.kind === 'delete') return { found: id !== undefined };
    if (action === undefined || id === undefined) return {};
    if ('tuple' in action || action.kind === 'update') return { written: this.#written(id) };
    if (action.kind !== 'increment') return {};
    return { sum: encodeValue(decodeTuple(this.stored(id).bytes)[action.field] ?? null) };
  }

  /** Undefined unless the part can commit now. */
  #plan(part: Part): ModelPlan | undefined {
    const plan = this.dropped.has(part.space) ? undefined : planOf(this, part);
    const changed = plan?.effects.flatMap(({ tuple }) => tuple ?? []);
    const isLocked = changed?.every((tuple, at) => tuple === part.locked[at]);
    return plan && isLocked && !isBlocked(this, plan) ? plan : undefined;
  }

  #prepare({ attempt, part }: OldPrepareCommand): Outcome {
    if (this.intents.has(JSON.stringify(attempt))) return { kind: 'done' };
    const plan = this.#plan(part);
    if (plan === undefined) return { kind: 'miss' };
    const effects = plan.effects.map((effect) =>
      effect.tuple || !effect.contents
        ? effect
        : { ...effect, tuple: this.#add(part.space, effect.contents).id },
    );
    this.intents.set(JSON.stringify(attempt), { ...plan, effects });
    return { kind: 'done' };
  }

  #decide(prepared: AbortCommand | undefined, commits: boolean): OutboxMessagePlace[] {
    if (prepared === undefined) return [];
    const { attempt, space, partitions } = prepared;
    if (partitions.includes(this.partition)) this.#resolve(JSON.stringify(attempt), commits);
    return partitions
      .filter((to) => to !== this.partition)
      .map((to) => {
        const number = (this.sent.get(to) ?? 0) + 1;
        this.sent.set(to, number);
        const resolution = { attempt, commits, ...(commits && { timestampMs: this.timestampMs }) };
        this.outbox.push({ to, number, space, tuples: [], resolution });
        return { partition: to, number };
      });
  }

  #resolve(name: string, commits: boolean): void {
    const intent = this.intents.get(name);
    if (intent === undefined) return;
    this.intents.delete(name);
    for (const effect of intent.effects)
      if (commits) this.#carryOut(intent.space, effect);
      else if (effect.kind === 'insert') this.tuples.delete(effect.tuple as TupleId);
  }

  #carryOut(space: SpaceId, effect: Effect): TupleId {
    const { kind, contents, step, completes, cancels } = effect;
    const tuple =
      this.tuples.get(effect.tuple as TupleId) ?? this.#add(space, contents as NewTuple);
    if (step) tuple.steps = [...tuple.steps, marked(tuple, step)];
    if (completes || kind === 'remove') this.#forgetTake(tuple);
    if (kind === 'insert' && this.timestampMs - tuple.writtenAtMs < 30_000)
      tuple.writtenAtMs = this.timestampMs;
    if (contents && cancels) this.#interrupt(tuple, 'cancelled', cancels);
    if (contents && kind === 'insert') this.#reveal(tuple, contents);
    else if (contents) this.#replace(tuple, effect, contents);
    else if (kind === 'remove') this.#remove(tuple, effect);
    else if (completes) this.#endJob(tuple);
    else if (cancels) this.#cancelJob(tuple, cancels);
    return tuple.id;
  }

  #remove(tuple: ModelTuple, { completes, isTaken }: Effect): void {
    tuple.restart = undefined;
    if (completes) this.#endJob(tuple);
    else this.#leave(tuple, isTaken ? 'taken' : 'deleted');
  }

  #endJob(tuple: ModelTuple): void {
    if (tuple.restart) this.#restart(tuple);
    else {
      this.#announceEnd(tuple);
      this.tuples.delete(tuple.id);
    }
  }

  #announceEnd({ id, ending }: ModelTuple): void {
    const cause = ending?.cause ?? 'completed';
    if (cause === 'completed' || cause === 'expired') this.#event(cause, id);
    else this.#event('cancelled', id, { outcome: cause === 'cancelled' ? cause : 'failed' });
  }

  #leave({ id }: ModelTuple, kind: SpaceEvent['kind'], details?: Partial<SpaceEvent>): void {
    this.#event(kind, id, details);
    this.tuples.delete(id);
  }

  #replace(tuple: ModelTuple, effect: Effect, contents: NewTuple): void {
    const { kind, completes, delayMsMax, succeeds } = effect;
    if (succeeds) this.#announceEnd(tuple);
    const old = { revision: tuple.revision, bytes: tuple.bytes };
    const dueMs = this.timestampMs + (contents.delayMs ?? 0);
    tuple.bytes = contents.bytes;
    if (kind === 'debounce' || kind === 'rewrite' || contents.leaseMs !== undefined)
      tuple.leaseEndMs = this.#leaseEnd(contents.leaseMs);
    if (tuple.state !== 'claimed') tuple.revision = this.index;
    if (completes && tuple.restart && kind !== 'debounce') this.#beginNextRun(tuple);
    else if (completes) this.#startOver(tuple, dueMs);
    else if (kind === 'debounce') this.#debounce(tuple, old.bytes, dueMs, delayMsMax);
    if (succeeds) this.#event('written', tuple.id, {}, contents.delayMs ? dueMs : Infinity);
    else this.#event('replaced', tuple.id, { old });
  }

  #debounce(
    tuple: ModelTuple,
    old: Uint8Array,
    wantedMs: number,
    delayMsMax: number | undefined,
  ): void {
    const isClaimed = tuple.state === 'claimed';
    const isNew = !isClaimed && tuple.deliveries === 0 && !tuple.ending;
    const firstMs = tuple.restart?.sinceMs ?? (isNew ? tuple.writtenAtMs : this.timestampMs);
    const sinceMs =
      delayMsMax === undefined && this.timestampMs > firstMs ? this.timestampMs : firstMs;
    const dueMs = Math.min(wantedMs, sinceMs + (delayMsMax ?? Infinity));
    if (tuple.state === 'dead' || (!isClaimed && !mustFinish(tuple))) {
      this.#startOver(tuple, dueMs, sinceMs);
      return;
    }
    const inputs = inputsOf(tuple);
    if (inputs.length === 0 || tuple.restart?.cancels) setInputs(tuple, [...inputs, old]);
    tuple.restart = { sinceMs, dueMs };
  }

  #startOver(tuple: ModelTuple, dueMs: number, sinceMs: number = this.timestampMs): void {
    const hasRun = tuple.state === 'claimed' || tuple.deliveries > 0;
    const writtenAtMs = Math.max(sinceMs, hasRun ? tuple.writtenAtMs + 1 : 0);
    Object.assign(tuple, newJob(), { writtenAtMs });
    this.#forgetFailures(tuple, dueMs);
  }

  #restart(tuple: ModelTuple): true {
    this.#beginNextRun(tuple);
    this.#event('returned', tuple.id);
    return true;
  }

  #beginNextRun(tuple: ModelTuple): void {
    const { restart } = tuple;
    const between = inputsOf(tuple).slice(1);
    const cancels = between.length > 0 ? serverReason('cancelled') : restart?.cancels;
    this.#startOver(tuple, cancels ? 0 : (restart?.dueMs ?? 0), restart?.sinceMs);
    if (between.length > 0) {
      tuple.restart = restart;
      setInputs(tuple, between);
    }
    if (cancels) tuple.ending = { cause: 'cancelled', reason: cancels, hasBegun: false };
  }

  #finish(operation: Operation | undefined, result: Result): Outcome {
    this.#remember(operation, result);
    return { kind: 'result', result };
  }

  #cancel(command: CancelCommand): Outcome {
    const early = this.#begin(command.operation, this.#ownOf(command.space, [command]));
    if (early !== undefined) return early;
    const tuple = this.tuples.get(command.tuple);
    const exists = tuple?.space === command.space && !isExpired(tuple, this.timestampMs);
    const found = exists && tuple.state !== 'handed' && (command.deletes || isCancellable(tuple));
    // A tuple that was handed over is cancelled in case it returns.
    if (exists && !command.deletes && isCancellable(tuple)) this.#cancelJob(tuple, command.reason);
    else if (found) {
      this.#forgetTake(tuple);
      this.#leave(tuple, 'deleted');
    }
    return this.#finish(command.operation, { kind: 'cancelled', found });
  }

  #renew(command: RenewCommand): Outcome {
    const early = this.#begin(command.operation, this.#ownOf(command.space, [command]));
    if (early !== undefined) return early;
    const tuple = this.tuples.get(command.tuple);
    const found = tuple?.space === command.space && !this.#over(tuple);
    if (found) tuple.leaseEndMs = this.#leaseEnd(command.leaseMs);
    const leaseEndMs = found ? tuple.leaseEndMs : undefined;
    return this.#finish(command.operation, { kind: 'renewed', found, leaseEndMs });
  }

  #unchanged(command: UnchangedCommand): Outcome {
    const early = this.#begin(command.operation);
    if (early !== undefined) return early;
    return this.#finish(command.operation, { kind: 'unchanged', rejection: command.rejection });
  }

  #expire(command: ExpireCommand): Outcome {
    for (const id of command.tuples) {
      const tuple = this.tuples.get(id);
      if (tuple === undefined || tuple.state === 'handed') continue;
      const isDue = tuple.dueMs <= this.timestampMs;
      if (tuple.state === 'claimed') {
        if (!isDue) continue;
        this.#forgetTake(tuple);
        if (tuple.claim?.loss) this.#endLostClaim(tuple, tuple.claim.loss);
        else this.#fail(tuple, { reason: serverReason('timed-out'), isCrash: true });
      } else if (isExpired(tuple, this.timestampMs)) this.#leave(tuple, 'expired');
      else if (this.#over(tuple)) this.#noticeLease(tuple);
      else if (tuple.state === 'delayed' && isDue) this.#becomeReady(tuple);
    }
    return { kind: 'done' };
  }

  #openSession(command: OpenSessionCommand): Outcome {
    this.sessionCounter += 1;
    const session = idIn(this.partition, this.sessionCounter) as SessionId;
    const { leaseMs, name, owner } = command;
    this.home.set(session, { leaseMs, name, owner, state: 'open' });
    return { kind: 'session-opened', session, leaseMs };
  }

  #know(command: Pick<KnowCommand, 'session'>): Outcome {
    const open = !this.ended.has(command.session);
    if (open && !this.known.has(command.session)) {
      this.known.set(command.session, {
        lowWatermark: 1,
        closed: new Set(),
        operations: new Map(),
      });
    }
    return { kind: 'session', open };
  }

  #end(command: EndCommand): Outcome {
    const known = this.known.get(command.session);
    this.known.delete(command.session);
    const held = this.#sorted(known).flatMap(([, record]) => record.handed);
    const taken = held.filter((id) => this.tuples.get(id)?.claim === undefined);
    this.#letGo(taken);
    for (const tuple of [...this.tuples.values()].sort((a, b) => a.id - b.id)) {
      if (tuple.claim?.session !== command.session) continue;
      if (tuple.claim.options.detached) tuple.claim = { ...tuple.claim, session: 0, sequence: 0 };
      else this.#loseClaim(tuple, 'crashed');
    }
    const home = this.home.get(command.session);
    if (home !== undefined) home.state = 'ended';
    if (!this.ended.has(command.session)) this.ended.set(command.session, this.timestampMs);
    return { kind: 'done' };
  }

  #forgetSession(command: ForgetSessionCommand): Outcome {
    if (this.home.get(command.session)?.state === 'ended') this.home.delete(command.session);
    return { kind: 'done' };
  }

  #dropSpace(command: DropSpaceCommand): Outcome {
    this.dropped.add(command.space);
    for (const [name, { space }] of this.intents)
      if (space === command.space) this.#resolve(name, false);
    const ready = this.listed(command.space, 'ready');
    const others = this.listed(command.space).filter((id) => {
      const state = this.tuples.get(id)?.state;
      return state !== 'handed' && state !== 'ready';
    });
    for (const id of [...ready, ...others].slice(0, this.limits.batchTuplesMax)) {
      this.#forgetTake(this.tuples.get(id) as ModelTuple);
      this.#event('deleted', id);
      this.tuples.delete(id);
    }
    const isEmpty = this.listed(command.space).every(
      (id) => this.tuples.get(id)?.state === 'handed',
    );
    if (isEmpty) this.#blank(command.space);
    return { kind: 'done' };
  }

  /** A command does not know the tuples of other spaces. */
  #ownOf(space: SpaceId, named: readonly { readonly tuple: TupleId }[]): TupleId[] {
    return named.map(({ tuple }) => tuple).filter((id) => this.tuples.get(id)?.space === space);
  }

  /** An entry misses if an intent relies on one of the tuples that it changes. */
  #begin(operation: Operation | undefined, changed: readonly TupleId[] = []): Outcome | undefined {
    if (operation?.kind === 'session') {
      if (operation.opens) this.#know(operation);
      this.#lowWatermark(operation);
      const admitted = this.admit(operation);
      if (admitted !== 'ok') return { kind: 'stop', why: admitted };
    }
    const result = operation && this.result(operation);
    if (result !== undefined) return { kind: 'result', result };
    return changed.some((id) => isProtected(this, id)) ? { kind: 'miss' } : undefined;
  }

  #sorted(known: ModelSession | undefined): [number, ModelOperation][] {
    return [...(known?.operations ?? [])].sort(([a], [b]) => a - b);
  }

  #lowWatermark({
    session,
    lowWatermark,
  }: {
    readonly session: SessionId;
    readonly lowWatermark: Sequence;
  }): void {
    const known = this.known.get(session);
    if (known === undefined || lowWatermark <= known.lowWatermark) return;
    known.lowWatermark = lowWatermark;
    const passed = this.#sorted(known).filter(([sequence]) => sequence < lowWatermark);
    for (const [sequence] of passed) known.operations.delete(sequence);
    this.#unreceived(passed.flatMap(([, record]) => record.handed));
  }

  /** Tuples that their client did not get. If they are claimed, the claims end. */
  #unreceived(all: readonly TupleId[]): void {
    const tuples = all.flatMap((id) => this.tuples.get(id) ?? []);
    const claimed = tuples.filter(({ claim }) => claim !== undefined);
    this.#letGo(tuples.filter(({ claim }) => claim === undefined).map(({ id }) => id));
    for (const tuple of claimed) this.#loseClaim(tuple, 'unreceived');
  }

  /** Under an intent or in a full entry, the claim times out later. */
  #loseClaim(tuple: ModelTuple, loss: ClaimLoss): void {
    if (!isProtected(this, tuple.id) && this.#returned < this.limits.batchTuplesMax) {
      this.#returned += 1;
      this.#endLostClaim(tuple, loss);
      return;
    }
    tuple.claim = tuple.claim && { ...tuple.claim, session: 0, sequence: 0, loss };
    tuple.dueMs = this.timestampMs + 1;
  }

  #endLostClaim(tuple: ModelTuple, loss: ClaimLoss): void {
    if (loss === 'unreceived') this.#release(tuple, 0);
    else this.#fail(tuple, { reason: serverReason('crashed'), isCrash: true });
  }

  /**
   * Returns tuples to the space, together with others that already wait. Does nothing if this entry
   * releases none: GIVE-BACK entries return those that wait.
   */
  #letGo(handed: readonly TupleId[]): void {
    if (handed.length > 0) this.#giveBack(handed);
  }

  #giveBack(more: readonly TupleId[]): void {
    this.returns.push(...more);
    const ids = this.returns.splice(0, this.limits.batchTuplesMax - this.#returned);
    this.#returned += ids.length;
    for (const id of ids) {
      const tuple = this.tuples.get(id);
      if (tuple === undefined) throw new Error('handed tuples exist');
      this.#release(tuple, 0);
    }
  }

  #handTo(operation: SessionOperation, ids: TupleId[], options: ClaimOptions | undefined): Result {
    for (const id of ids) {
      const tuple = this.tuples.get(id);
      if (tuple === undefined) throw new Error('tuples to be handed over exist');
      if (options === undefined) {
        tuple.state = 'handed';
        this.#event('taken', id);
        continue;
      }
      const { session, sequence } = operation;
      tuple.state = 'claimed';
      tuple.canEnd = options.canEnd === true;
      if (tuple.ending !== undefined) tuple.ending.hasBegun = true;
      tuple.revision = this.index;
      tuple.claim = { session, sequence, options, atMs: this.timestampMs };
      tuple.dueMs =
        options.timeoutMs === undefined ? Infinity : this.timestampMs + options.timeoutMs;
      this.#event('claimed', id);
    }
    this.#record(operation).handed = ids;
    return { kind: 'handed', tuples: ids.map((id) => this.#handed(id)) };
  }

  #record({ session, sequence }: SessionOperation): ModelOperation {
    const known = this.known.get(session);
    if (known === undefined) throw new Error('the session is known');
    let record = known.operations.get(sequence);
    if (record === undefined) {
      record = { handed: [], change: undefined };
      known.operations.set(sequence, record);
    }
    return record;
  }

  #remember(operation: Operation | undefined, result: Result): void {
    if (operation === undefined) return;
    if (operation.kind === 'session') this.#record(operation).change = result;
    else this.requests.push({ key: keyOf(operation), timestampMs: this.timestampMs, result });
  }

  #over(tuple: ModelTuple): boolean {
    return tuple.leaseEndMs !== undefined && tuple.leaseEndMs <= this.timestampMs;
  }

  #visible(id: TupleId): boolean {
    const tuple = this.tuples.get(id);
    return tuple !== undefined && tuple.state === 'ready' && !isExpired(tuple, this.timestampMs);
  }

  #leaseEnd(leaseMs: number | undefined): TimestampMs | undefined {
    return leaseMs === undefined ? undefined : ((this.timestampMs + leaseMs) as TimestampMs);
  }

  #event(
    kind: SpaceEvent['kind'],
    id: TupleId,
    details: Partial<SpaceEvent> = {},
    readyMs?: number,
  ): void {
    const tuple = this.tuples.get(id);
    if (tuple === undefined) throw new Error('an event is about a tuple');
    const dueMs = (readyMs ?? tuple.dueMs) as TimestampMs;
    const hasDue = kind === 'written' && dueMs < Infinity;
    const due = { session: undefined, claimedAtMs: undefined, dueMs, reasons: [], steps: [] };
    const previous = this.events.at(-1)?.place;
    const position = previous?.revision === this.index ? previous.position + 1 : 0;
    this.events.push({
      place: { revision: this.index, position },
      kind,
      last: false,
      timestampMs: this.timestampMs,
      space: tuple.space,
      slot: tuple.slot,
      tuple: { ...this.stored(id), job: hasDue ? due : undefined },
      old: undefined,
      reason: undefined,
      ...details,
    });
  }
}

function newJob() {
  const failed = { failures: undefined, crashes: 0, reasons: [] };
  const claimed = { deliveries: 0, claim: undefined, canEnd: false };
  return { ...failed, ...claimed, steps: [], ending: undefined, restart: undefined };
}

function keyOf({ space, requestId, user }: RequestOperation): string {
  return `${space} ${requestId} ${user}`;
}

function close({ closed, operations }: ModelSession, sequence: number): void {
  closed.add(sequence);
  operations.delete(sequence);
}

/** The tuple that a run began with, if a debounced put has changed it since. */
function inputsOf({ steps }: ModelTuple): readonly Uint8Array[] {
  return steps.find(({ name }) => name === inputStep)?.tuples ?? [];
}

function setInputs(tuple: ModelTuple, tuples: readonly Uint8Array[]): void {
  const others = tuple.steps.filter(({ name }) => name !== inputStep);
  tuple.steps = [...others, { kind: 'step', name: inputStep, result: undefined, tuples }];
}

function marked({ ending }: ModelTuple, step: Step): Step {
  return ending?.hasBegun ? { ...step, undoes: true } : step;
}

/** Whether a run must reach its end before its job starts over. */
function mustFinish(tuple: ModelTuple): boolean {
  return tuple.ending !== undefined || hasSteps(tuple);
}

function canLeave(tuple: ModelTuple): boolean {
  const isUnwanted = tuple.ending?.cause === 'cancelled' || tuple.restart !== undefined;
  return isUnwanted && !mayNeedCleanup(tuple);
}
