/**
 * A simple model of a partition that tests compare with `PartitionState`. It shares only types with the real
 * code, uses plain maps, and finds everything by scanning. Limits in bytes have other tests.
 */

import {
  decodeTuple,
  decodeValue,
  encodeTuple,
  FieldOffsets,
  matchTuple,
  type Template,
} from '@tuplet/proto';
import { unreachable } from '../../../base/assert.ts';
import type {
  LogIndex,
  PartitionId,
  Sequence,
  SessionId,
  Slot,
  SpaceId,
  TimestampMs,
  TupleId,
} from '../../../base/ids.ts';
import type {
  Absence,
  CancelCommand,
  ClaimOptions,
  Command,
  Debounce,
  DeliverCommand,
  DropSpaceCommand,
  EndCommand,
  EndingCause,
  Entry,
  ExpireCommand,
  FailClaim,
  ForgetSessionCommand,
  HandCommand,
  KnowCommand,
  NewTuple,
  OpenSessionCommand,
  Operation,
  ReceiptCommand,
  RejectionCause,
  RenewCommand,
  ReplaceCommand,
  RequestOperation,
  SessionOperation,
  SettleCommand,
  SettledClaim,
  Step,
  TemplateTarget,
  TouchCommand,
  UnchangedCommand,
  WriteCommand,
} from '../../../schema/gen/log.ts';
import type { Rejection, Result, StoredTuple, TupleState } from '../../../schema/gen/results.ts';
import type { SpaceEvent } from '../events/event-codec.ts';
import type { OperationOutcome, Outcome } from '../outcome.ts';

interface ModelTuple {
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
    | { session: SessionId | 0; sequence: number; options: ClaimOptions; atMs: TimestampMs }
    | undefined;
  /** The terms of the claim, if the claim ended with its session. */
  lost: ClaimOptions | undefined;
  crashes: number;
  reasons: string[];
  failedAtMs?: TimestampMs | undefined;
  steps: readonly Step[];
  stop: { cause: EndingCause; reason: string; isEnding: boolean } | undefined;
  /** Whether the worker of its last claim can end it. */
  canEnd: boolean;
  /** The version that waits for it. */
  newer: TupleId | undefined;
}

interface ModelOperation {
  handed: TupleId[];
  change: Result | undefined;
  /** When the result was stored. */
  atMs?: number | undefined;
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

const replaced = 'a newer tuple has replaced it';
const perPartition = 2 ** 44;

function matches(template: Template, bytes: Uint8Array): boolean {
  return matchTuple(template, bytes, new FieldOffsets().scan(bytes));
}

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
      touched: Set<PartitionId>;
    }
  > = new Map();
  readonly dropped: Set<SpaceId> = new Set();
  returns: TupleId[] = [];
  readonly outbox: { to: PartitionId; number: number; space: SpaceId; tuples: NewTuple[] }[] = [];
  readonly sent: Map<PartitionId, number> = new Map();
  readonly received: Map<PartitionId, number> = new Map();
  requests: { key: string; timestampMs: number; result: Result }[] = [];
  ledSinceMs = 0;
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
    const outcome = this.#command(entry.command);
    const last = this.events.at(-1);
    if (this.events.length > before && last !== undefined) {
      this.events[this.events.length - 1] = { ...last, last: true };
    }
    const { endedMarkMs, requestResultMs, eventAgeMs } = this.limits;
    const now = this.timestampMs;
    for (const [id, at] of this.ended) if (at + endedMarkMs <= now) this.ended.delete(id);
    this.#forgetContents(lastMs);
    if (this.ledSinceMs + requestResultMs <= now)
      this.requests = this.requests.filter((r) => r.timestampMs + requestResultMs > now);
    this.events = this.events.filter((e) => e.timestampMs + eventAgeMs > now);
    return outcome;
  }

  /** Semantics 4.32: once in each period, old results of sessions lose their tuples. */
  #forgetContents(lastMs: number): void {
    const periodMs = this.limits.requestResultMs;
    const oldMs = this.timestampMs - periodMs;
    const isNewPeriod = Math.floor(lastMs / periodMs) < Math.floor(this.timestampMs / periodMs);
    const bytes = new Uint8Array();
    for (const { operations } of this.known.values())
      for (const record of operations.values()) {
        const { change, atMs = this.timestampMs } = record;
        if (!isNewPeriod || Math.max(atMs, this.ledSinceMs) > oldMs) continue;
        if (change?.kind === 'replaced')
          record.change = {
            ...change,
            old: { ...change.old, bytes },
            new: { ...change.new, bytes },
          };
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
    const { claim, dueMs, failures, reasons, failedAtMs, crashes, steps } = tuple;
    // A take that is repeated is not told of a stop that came after its claim.
    const stop = tuple.stop?.isEnding ? tuple.stop : undefined;
    const hasSteps = tuple.deliveries > 0 && steps.length > 0;
    if (failures === undefined && !hasSteps && stop === undefined) return this.stored(id);
    const job = {
      session: claim?.session || undefined,
      claimedAtMs: claim?.atMs,
      dueMs: dueMs === Infinity ? undefined : (dueMs as TimestampMs),
      reasons,
      crashes: crashes || undefined,
      steps,
      ...(stop && { stopReason: stop.reason, cause: stop.cause }),
      ...(tuple.canEnd && { canEnd: true }),
      ...(tuple.newer && { isReplaced: true }),
      ...(failedAtMs !== undefined && { failedAtMs }),
    };
    return { ...this.stored(id), job };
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
      return this.#withContent(this.requests.find((r) => r.key === key)?.result);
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
      case 'replace':
        return this.#replace(command);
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
      case 'touch':
        return this.#touch(command);
      case 'know':
        return this.#know(command);
      case 'end':
        return this.#end(command);
      case 'forget-session':
        return this.#forgetSession(command);
      case 'drop-space':
        return this.#dropSpace(command);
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
        this.ledSinceMs = this.timestampMs;
        return { kind: 'done' };
      case 'change-jobs':
      case 'match':
      case 'define':
      case 'keyed':
      case 'skip':
      case 'split':
        throw new Error(`the model lacks ${command.kind}`);
      default:
        return unreachable(command);
    }
  }

  #write(command: WriteCommand): Outcome {
    const { space, absence } = command;
    const early = this.#begin(command.operation);
    if (early !== undefined) return early;
    if (this.dropped.has(space)) return { kind: 'miss' };
    if (absence && this.#newMatches(space, absence).length > 0)
      return this.#finish(command.operation, { kind: 'unchanged', rejection: undefined });
    const older = command.debounce ? this.#debounce(space, command.debounce) : [];
    const ids = command.tuples.map((tuple, at) =>
      this.#writeOne(space, tuple, at > 0 ? [] : older),
    );
    const result: Result = { kind: 'written', tuples: ids.map((id) => this.#written(id)) };
    this.#remember(command.operation, result);
    const handOvers = command.handOvers.map(({ tuple, to, claim }): OperationOutcome => {
      if (to.opens) this.#know(to);
      this.#lowWatermark(to);
      const admitted = this.admit(to);
      if (admitted !== 'ok') return { kind: 'stop', why: admitted };
      const earlier = this.result(to);
      if (earlier !== undefined) return { kind: 'result', result: earlier };
      return { kind: 'result', result: this.#handTo(to, [ids[tuple] as TupleId], claim) };
    });
    return { kind: 'result', result, ...(handOvers.length > 0 && { handOvers }) };
  }

  /** Removes or stops the versions that a write replaces. Returns those that it must wait for. */
  #debounce(space: SpaceId, { matches: known, others }: Debounce): ModelTuple[] {
    const ids = new Set([...known, ...this.#newMatches(space, others)]);
    const versions = [...ids].flatMap((id) => this.tuples.get(id) ?? []);
    return versions.filter((tuple) => {
      if (tuple.state === 'handed' || tuple.state === 'claimed') return true;
      if (mustBeEnded(tuple)) {
        this.#stop(tuple, replaced);
        return tuple.state !== 'dead';
      }
      this.#event('cancelled', tuple.id);
      this.#remove(tuple.id);
      return false;
    });
  }

  #newMatches(space: SpaceId, { template, since, changing }: Absence): TupleId[] {
    const written = this.listed(space).filter((id) => id % perPartition > since);
    return [...written, ...changing].filter((id) => {
      const tuple = this.tuples.get(id);
      if (tuple?.space !== space || (tuple.state === 'ready' && this.#over(tuple))) return false;
      return matches(template, tuple.bytes);
    });
  }

  #writeOne(space: SpaceId, tuple: NewTuple, older: readonly ModelTuple[] = []): TupleId {
    this.tupleCounter += 1;
    const id = (this.partition * perPartition + this.tupleCounter) as TupleId;
    const dueMs = tuple.delayMs === undefined ? Infinity : this.timestampMs + tuple.delayMs;
    this.tuples.set(id, {
      id,
      revision: this.index,
      space,
      slot: tuple.slot,
      bytes: tuple.bytes.slice(),
      state: dueMs < Infinity || older.length > 0 ? 'delayed' : 'ready',
      deliveries: 0,
      failures: undefined,
      writtenAtMs: this.timestampMs,
      leaseEndMs: this.#leaseEnd(tuple.leaseMs),
      dueMs,
      claim: undefined,
      lost: undefined,
      crashes: 0,
      reasons: [],
      steps: [],
      stop: undefined,
      canEnd: false,
      newer: undefined,
    });
    this.#event('written', id);
    for (const version of older) {
      this.#releaseNewer(version);
      version.newer = id;
    }
    return id;
  }

  #written(id: TupleId): { id: TupleId; revision: LogIndex; leaseEndMs: TimestampMs | undefined } {
    const { revision, leaseEndMs } = this.stored(id);
    return { id, revision, leaseEndMs };
  }

  #becomeReady(tuple: ModelTuple): void {
    tuple.dueMs = Infinity;
    if (tuple.stop === undefined && this.#hasOlder(tuple)) return;
    tuple.state = 'ready';
    this.#event('ready', tuple.id);
  }

  #hasOlder({ id }: ModelTuple): boolean {
    return [...this.tuples.values()].some(({ newer }) => newer === id);
  }

  #releaseNewer(tuple: ModelTuple): void {
    const next = tuple.newer && this.tuples.get(tuple.newer);
    tuple.newer = undefined;
    if (next?.state === 'delayed' && next.dueMs === Infinity) this.#becomeReady(next);
  }

  #stop(tuple: ModelTuple, reason: string, cause: EndingCause = 'stopped'): void {
    if (tuple.stop !== undefined) return;
    tuple.stop = { cause, reason, isEnding: false };
    if (tuple.state === 'delayed') this.#becomeReady(tuple);
  }

  #settle(command: SettleCommand): Outcome {
    const early = this.#begin(command.operation);
    if (early !== undefined) return early;
    if (this.dropped.has(command.space)) return { kind: 'miss' };
    const lost: number[] = [];
    const stopped: number[] = [];
    const outboxMessages = command.claims.flatMap((claimed, position) => {
      const { state, revision, space, stop } = this.tuples.get(claimed.tuple) ?? {};
      const isOpen =
        state === 'claimed' && revision === claimed.revision && space === command.space;
      const isStopped = isOpen && stop?.isEnding === false;
      if (isStopped) stopped.push(position);
      const isRejected = isStopped && claimed.settlement.kind === 'complete';
      const released = { ...claimed, settlement: { kind: 'release', retryMs: 0 } } as const;
      const sent = this.#settleOne(command.space, isRejected ? released : claimed);
      if (sent === undefined || isRejected) lost.push(position);
      return sent ?? [];
    });
    const result: Result = { kind: 'settled', lost, outboxMessages, stopped };
    this.#remember(command.operation, result);
    return { kind: 'result', result };
  }

  /** The places of results for other partitions. Undefined if the claim has ended. */
  #settleOne(
    space: SpaceId,
    { tuple: id, revision, settlement }: SettledClaim,
  ): { partition: PartitionId; number: number }[] | undefined {
    const tuple = this.tuples.get(id);
    const isCurrent = tuple?.revision === revision && tuple.space === space;
    const hasFailed =
      isCurrent &&
      (tuple.state === 'dead' || (tuple.state === 'delayed' && tuple.failures !== undefined));
    const revives = hasFailed && !this.#over(tuple) && settlement.kind === 'release';
    if (revives) {
      Object.assign(tuple, { failures: undefined, revision: this.index, reasons: [], crashes: 0 });
      tuple.failedAtMs = undefined;
      const { retryMs } = settlement;
      tuple.dueMs = retryMs > 0 ? this.timestampMs + retryMs : Infinity;
      tuple.state = retryMs > 0 ? 'delayed' : 'ready';
      this.#event('returned', tuple.id);
    } else if (!isCurrent || tuple.state !== 'claimed') return undefined;
    else if (settlement.kind === 'extend') tuple.dueMs = this.timestampMs + settlement.timeoutMs;
    else if (settlement.kind === 'step') {
      tuple.steps = [...tuple.steps.filter(({ name }) => name !== settlement.name), settlement];
    } else {
      this.#forgetTake(tuple);
      if (settlement.kind === 'fail') this.#fail(tuple, settlement);
      else if (settlement.kind === 'release') this.#release(tuple, settlement.retryMs);
      else if (settlement.kind === 'complete') {
        const outcome = tuple.stop?.cause === 'stopped' ? 'stopped' : 'failed';
        if (tuple.stop === undefined) this.#event('completed', tuple.id);
        else this.#event('cancelled', tuple.id, { outcome });
        this.#remove(tuple.id);
        for (const each of settlement.tuples) this.#writeOne(tuple.space, each);
        return settlement.outboxMessages.map(({ partition, tuples: sent }) => {
          const number = (this.sent.get(partition) ?? 0) + 1;
          this.sent.set(partition, number);
          this.outbox.push({ to: partition, number, space: tuple.space, tuples: [...sent] });
          return { partition, number };
        });
      }
    }
    return [];
  }

  #deliver({ from, outboxMessages }: DeliverCommand): Outcome {
    for (const { number, space, tuples } of outboxMessages) {
      if (number <= (this.received.get(from) ?? 0)) continue;
      this.received.set(from, number);
      if (!this.dropped.has(space)) for (const tuple of tuples) this.#writeOne(space, tuple);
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
    const { failuresMax = 0, crashesMax } = tuple.claim?.options ?? tuple.lost ?? {};
    if (this.#removeIfOver(tuple)) return;
    tuple.deliveries += 1;
    tuple.failures = (tuple.failures ?? 0) + 1;
    if (isCrash) tuple.crashes += 1;
    tuple.reasons = [...tuple.reasons, reason].slice(-5);
    tuple.failedAtMs = this.timestampMs;
    const max = isCrash ? (crashesMax ?? (failuresMax < 2 ? failuresMax : 30)) : failuresMax;
    const count = isCrash ? tuple.crashes : tuple.failures - tuple.crashes;
    // Ending a job can fail far more often than these short histories do.
    const isBeingEnded = tuple.canEnd && tuple.stop?.isEnding === true;
    const isOver = isFinal || (max > 0 && count >= max && !isBeingEnded);
    if (isOver && (isBeingEnded || !tuple.canEnd)) {
      Object.assign(tuple, { claim: undefined, lost: undefined, dueMs: Infinity });
      tuple.revision = this.index;
      tuple.state = 'dead';
      this.#event('dead', tuple.id, { reason });
      this.#releaseNewer(tuple);
      return;
    }
    if (isOver) this.#stop(tuple, reason, 'failed');
    this.#retry(tuple, retryMs, 'failed', reason);
  }

  #release(tuple: ModelTuple, retryMs: number): void {
    if (this.#removeIfOver(tuple)) return;
    tuple.deliveries += 1;
    this.#retry(tuple, retryMs, 'returned');
  }

  #retry(tuple: ModelTuple, pauseMs: number, kind: SpaceEvent['kind'], reason?: string): void {
    const retryMs = tuple.stop?.isEnding === false ? 0 : pauseMs;
    Object.assign(tuple, { claim: undefined, lost: undefined });
    tuple.revision = this.index;
    tuple.dueMs = retryMs > 0 ? this.timestampMs + retryMs : Infinity;
    tuple.state = retryMs > 0 ? 'delayed' : 'ready';
    this.#event(kind, tuple.id, { reason });
  }

  #removeIfOver(tuple: ModelTuple): boolean {
    const isReplaced = tuple.newer !== undefined;
    const isKept = !this.dropped.has(tuple.space) && (!isReplaced || mustBeEnded(tuple));
    if (isKept && !this.#over(tuple)) {
      if (isReplaced) this.#stop(tuple, replaced);
      return false;
    }
    this.#event(this.#over(tuple) ? 'expired' : 'cancelled', tuple.id);
    this.#remove(tuple.id);
    return true;
  }

  #hand(command: HandCommand): Outcome {
    const early = this.#begin(command.operation);
    if (early !== undefined) return early;
    if (command.tuples.some((id) => !this.#visible(id))) return { kind: 'miss' };
    const stopped = command.tuples
      .flatMap((id) => this.tuples.get(id) ?? [])
      .filter(({ stop }) => stop);
    if (stopped.length > 0 && !command.claim?.canEnd) {
      for (const each of stopped.filter(({ canEnd }) => !canEnd))
        this.#fail(each, { reason: each.stop?.reason ?? '', isFinal: true });
      return { kind: 'miss' };
    }
    const result = this.#handTo(command.operation, [...command.tuples], command.claim);
    return { kind: 'result', result };
  }

  #receipt(command: ReceiptCommand): Outcome {
    const known = this.known.get(command.session);
    for (const { sequence, tuple } of command.receipts) {
      const record = known?.operations.get(sequence);
      if (known === undefined || record === undefined) continue;
      if (!record.handed.includes(tuple)) continue;
      record.handed = record.handed.filter((id) => id !== tuple);
      const held = this.tuples.get(tuple);
      if (held?.claim === undefined) this.#remove(tuple);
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

  #replace(command: ReplaceCommand): Outcome {
    const early = this.#begin(command.operation);
    if (early !== undefined) return early;
    const { operation, change } = command;
    const tuple = this.tuples.get(command.tuple);
    const isHere = tuple?.space === change.space;
    const reject = (cause: RejectionCause, ...values: string[]): Outcome =>
      this.#finish(operation, { kind: 'unchanged', rejection: { cause, values } });
    if (change.kind === 'replace' && change.target.kind === 'version') {
      if (!isHere || tuple.revision !== change.target.revision) return reject('tuple-changed');
      if (tuple.state !== 'ready') return reject('not-ready', tuple.state);
      if (!this.#visible(tuple.id)) return reject('tuple-changed');
    } else if (change.kind === 'replace' && change.target.kind === 'claim') {
      const isClaimed = isHere && tuple.state === 'claimed';
      if (!isClaimed || tuple.revision !== change.target.revision) return reject('claim-ended');
    } else {
      const { template } = change.kind === 'replace' ? (change.target as TemplateTarget) : change;
      if (!isHere || !this.#visible(tuple.id) || !matches(template, tuple.bytes))
        return { kind: 'miss' };
    }
    const old = this.stored(tuple.id);
    if (change.kind === 'increment') {
      const [first, ...others] = decodeTuple(tuple.bytes);
      const sum = Number(first) + Number(decodeValue(change.delta));
      const bytes = encodeTuple([sum, ...others]);
      tuple.bytes = bytes;
    } else {
      if (change.slot !== tuple.slot)
        return reject('other-slot', `${change.slot}`, `${tuple.slot}`);
      tuple.bytes = change.bytes.slice();
      if (change.leaseMs !== undefined) tuple.leaseEndMs = this.#leaseEnd(change.leaseMs);
    }
    if (tuple.claim === undefined) tuple.revision = this.index;
    else {
      this.#forgetTake(tuple);
      tuple.claim = { ...tuple.claim, sequence: 0 };
      if (tuple.claim.options.detached) tuple.claim.session = 0;
    }
    this.#event('replaced', tuple.id, { old: { revision: old.revision, bytes: old.bytes } });
    return this.#finish(operation, { kind: 'replaced', old, new: this.stored(tuple.id) });
  }

  #finish(operation: Operation | undefined, result: Result): Outcome {
    this.#remember(operation, result);
    return { kind: 'result', result };
  }

  #cancel(command: CancelCommand): Outcome {
    const early = this.#begin(command.operation);
    if (early !== undefined) return early;
    const tuple = this.tuples.get(command.tuple);
    if (command.stop !== undefined) {
      const found = tuple?.space === command.space && !this.#over(tuple);
      if (found) this.#stop(tuple, command.stop);
      return this.#finish(command.operation, { kind: 'cancelled', found });
    }
    const isHeld =
      tuple?.state === 'handed' || (tuple?.state === 'claimed' && command.reason === undefined);
    const found = tuple?.space === command.space && !isHeld && !this.#over(tuple);
    if (found) {
      this.#forgetTake(tuple);
      this.#event('cancelled', command.tuple);
      this.#remove(command.tuple);
    }
    const result: Result = { kind: 'cancelled', found };
    this.#remember(command.operation, result);
    return { kind: 'result', result };
  }

  #renew(command: RenewCommand): Outcome {
    const early = this.#begin(command.operation);
    if (early !== undefined) return early;
    const tuple = this.tuples.get(command.tuple);
    const found = tuple?.space === command.space && !this.#over(tuple);
    if (found) tuple.leaseEndMs = this.#leaseEnd(command.leaseMs);
    const leaseEndMs = found ? tuple.leaseEndMs : undefined;
    const result: Result = { kind: 'renewed', found, leaseEndMs };
    this.#remember(command.operation, result);
    return { kind: 'result', result };
  }

  #unchanged(command: UnchangedCommand): Outcome {
    const early = this.#begin(command.operation);
    if (early !== undefined) return early;
    const result: Result = { kind: 'unchanged', rejection: command.rejection };
    this.#remember(command.operation, result);
    return { kind: 'result', result };
  }

  #expire(command: ExpireCommand): Outcome {
    for (const id of command.tuples) {
      const tuple = this.tuples.get(id);
      if (tuple === undefined || tuple.state === 'handed') continue;
      const isDue = tuple.dueMs <= this.timestampMs;
      if (tuple.state === 'claimed') {
        if (!isDue) continue;
        this.#forgetTake(tuple);
        this.#fail(tuple, { reason: 'the claim has timed out', isCrash: true });
      } else if (this.#over(tuple)) {
        this.#event('expired', id);
        this.#remove(id);
      } else if (tuple.state === 'delayed' && isDue) this.#becomeReady(tuple);
    }
    return { kind: 'done' };
  }

  #openSession(command: OpenSessionCommand): Outcome {
    this.sessionCounter += 1;
    const session = (this.partition * perPartition + this.sessionCounter) as SessionId;
    const { leaseMs, name, owner, partitions } = command;
    const touched = new Set(([1, 2, 3] as PartitionId[]).slice(0, partitions));
    this.home.set(session, { leaseMs, name, owner, state: 'open', touched });
    return { kind: 'session-opened', session, leaseMs };
  }

  #touch(command: TouchCommand): Outcome {
    const home = this.home.get(command.session);
    const open = home?.state === 'open';
    if (open) home.touched.add(command.partition);
    return { kind: 'session', open };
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
    const lost: TupleId[] = [];
    for (const tuple of [...this.tuples.values()].sort((a, b) => a.id - b.id)) {
      if (tuple.claim?.session !== command.session) continue;
      if (tuple.claim.options.detached) {
        tuple.claim = { ...tuple.claim, session: 0, sequence: 0 };
        continue;
      }
      tuple.lost = tuple.claim.options;
      Object.assign(tuple, { state: 'handed', claim: undefined, dueMs: Infinity });
      lost.push(tuple.id);
    }
    this.#letGo([...taken, ...lost]);
    const home = this.home.get(command.session);
    if (home !== undefined) home.state = 'ended';
    const isMarked = home === undefined || home.touched.has(this.partition);
    if (isMarked && !this.ended.has(command.session))
      this.ended.set(command.session, this.timestampMs);
    return { kind: 'done' };
  }

  #forgetSession(command: ForgetSessionCommand): Outcome {
    if (this.home.get(command.session)?.state === 'ended') this.home.delete(command.session);
    return { kind: 'done' };
  }

  #dropSpace(command: DropSpaceCommand): Outcome {
    this.dropped.add(command.space);
    const ready = this.listed(command.space, 'ready');
    const others = this.listed(command.space).filter((id) => {
      const state = this.tuples.get(id)?.state;
      return state !== 'handed' && state !== 'ready';
    });
    for (const id of [...ready, ...others].slice(0, this.limits.batchTuplesMax)) {
      this.#forgetTake(this.tuples.get(id) as ModelTuple);
      this.#event('cancelled', id);
      this.#remove(id);
    }
    const isEmpty = this.listed(command.space).every(
      (id) => this.tuples.get(id)?.state === 'handed',
    );
    if (isEmpty) this.#blank(command.space);
    return { kind: 'done' };
  }

  #begin(operation: Operation | undefined): Outcome | undefined {
    if (operation === undefined) return undefined;
    if (operation.kind === 'session') {
      if (operation.opens) this.#know(operation);
      this.#lowWatermark(operation);
      const admitted = this.admit(operation);
      if (admitted !== 'ok') return { kind: 'stop', why: admitted };
    }
    const result = this.result(operation);
    return result && { kind: 'result', result };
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
    for (const [sequence, record] of this.#sorted(known)) {
      if (sequence >= lowWatermark) continue;
      known.operations.delete(sequence);
      this.#unreceived(record.handed);
    }
  }

  /** Tuples that their client did not get. If they are claimed, the claims end. */
  #unreceived(handed: readonly TupleId[]): void {
    for (const id of handed) {
      const tuple = this.tuples.get(id);
      if (tuple?.claim === undefined) continue;
      Object.assign(tuple, { state: 'handed', claim: undefined, dueMs: Infinity });
    }
    this.#letGo(handed);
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
      if (tuple.lost === undefined) this.#release(tuple, 0);
      else this.#fail(tuple, { reason: 'the worker’s session has ended', isCrash: true });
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
      if (tuple.stop !== undefined) tuple.stop.isEnding = true;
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
    if (operation.kind === 'session') {
      const record = this.#record(operation);
      record.change = result;
      record.atMs = this.timestampMs;
    } else {
      this.requests.push({ key: keyOf(operation), timestampMs: this.timestampMs, result });
    }
  }

  /** A request's result has a large tuple only if the tuple is still the same. */
  #withContent(result: Result | undefined): Result | undefined {
    if (result?.kind !== 'replaced') return result;
    const small = ({ bytes }: StoredTuple): Uint8Array =>
      bytes.length <= 256 ? bytes : new Uint8Array();
    const { old, new: now } = result;
    const tuple = this.tuples.get(now.id);
    const isSame = now.bytes.length > 256 && tuple?.revision === now.revision;
    return {
      ...result,
      old: { ...old, bytes: small(old) },
      new: { ...now, bytes: isSame ? tuple.bytes : small(now) },
    };
  }

  #over(tuple: ModelTuple): boolean {
    return tuple.leaseEndMs !== undefined && tuple.leaseEndMs <= this.timestampMs;
  }

  #visible(id: TupleId): boolean {
    const tuple = this.tuples.get(id);
    return tuple !== undefined && tuple.state === 'ready' && !this.#over(tuple);
  }

  #leaseEnd(leaseMs: number | undefined): TimestampMs | undefined {
    return leaseMs === undefined ? undefined : ((this.timestampMs + leaseMs) as TimestampMs);
  }

  #remove(id: TupleId): void {
    this.#releaseNewer(this.tuples.get(id) as ModelTuple);
    this.tuples.delete(id);
  }

  #event(kind: SpaceEvent['kind'], id: TupleId, details: Partial<SpaceEvent> = {}): void {
    const tuple = this.tuples.get(id);
    if (tuple === undefined) throw new Error('an event is about a tuple');
    const hasDue = kind === 'written' && tuple.dueMs < Infinity;
    const dueMs = tuple.dueMs as TimestampMs;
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

function keyOf({ space, requestId, user }: RequestOperation): string {
  return `${space} ${requestId} ${user}`;
}

function close({ closed, operations }: ModelSession, sequence: number): void {
  closed.add(sequence);
  operations.delete(sequence);
}

/** Whether a worker must undo the steps of a job before it is removed. */
function mustBeEnded({ canEnd, steps, stop }: ModelTuple): boolean {
  return canEnd && (steps.length > 0 || stop !== undefined);
}
