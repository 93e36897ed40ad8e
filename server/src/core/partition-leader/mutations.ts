import { manyMax, type Template } from '@tuplet/proto';
import { unreachable } from '../../base/assert.ts';
import type { RouterId, Slot, SpaceId, TupleId } from '../../base/ids.ts';
import type { Change, Mutate } from '../../schema/gen/coordination.ts';
import type {
  Command,
  HandOver,
  NewTuple,
  RequestRejection,
  SettledClaim,
  WriteCommand,
} from '../../schema/gen/log.ts';
import type { SettledResult } from '../../schema/gen/results.ts';
import { earlierOf } from '../partition/apply.ts';
import { isLeftToUndo } from '../partition/jobs/job-life.ts';
import type { Outcome } from '../partition/outcome.ts';
import { noRow, type Row } from '../partition/tuples/rows.ts';
import { rejectionOfChange, rejectionOfGrowth, tooManyDeliveries } from './admission.ts';
import { busyMsMax } from './busy-tuples.ts';
import { tooMuchToSettle } from './entry-size.ts';
import type { LeaderContext } from './leader-context.ts';
import type { OutboxMessages } from './outbox-delivery.ts';
import { Replaces } from './replaces.ts';
import { retryPauseMs } from './retry-backoff.ts';
import { Search } from './search/search.ts';
import type { TupleMatcher } from './search/tuple-matcher.ts';
import type { Takes } from './takes.ts';
import type { Waiter } from './waiter.ts';

/** A change that a client has requested, and the router that gets the answer. */
export interface SentChange {
  readonly from: RouterId;
  readonly message: Mutate;
  /** Set once it has found no ready match: until when it waits for claimed or handed ones, in monotonic ms. */
  readonly busyEndMs?: number;
}

/** How many older versions one write removes, besides those in flight (semantics 3.35). */
const versionsMax = 100;

const noChecks = { absence: undefined };

type Write = Extract<Change, { readonly kind: 'write' }>;
type WriteIfAbsent = Extract<Change, { readonly kind: 'write-if-absent' }>;

/**
 * Handles the changes that clients request in a partition: checks whether there is room, decides,
 * logs and answers. Every change ends in one log entry, even if it finds nothing to do. So a
 * repeated message gets the stored result, and a late copy has no effect.
 */
export class Mutations {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #replaces: Replaces;
  readonly #outboxMessages: OutboxMessages;

  constructor(context: LeaderContext, takes: Takes, outboxMessages: OutboxMessages) {
    this.#context = context;
    this.#takes = takes;
    this.#outboxMessages = outboxMessages;
    this.#replaces = new Replaces(context, takes, this);
  }

  /**
   * Decides a change, and logs one entry for it. Its session, if any, is known or has ended. Called
   * again if the entry had no effect, or if the change had to wait.
   */
  begin(sent: SentChange): void {
    const { change } = sent.message;
    const { budgets } = this.#context;
    if (change.kind === 'settle') this.#takes.stages.observe(change.space, change.claims);
    const rejection =
      rejectionOfChange(this.#context, sent.message) ?? budgets.rejection(sent.message);
    if (rejection !== undefined) {
      this.reject(sent, rejection);
      return;
    }
    budgets.makeRoom(sent.message);
    switch (change.kind) {
      case 'write':
        if (change.replaces === undefined) this.#write(sent, change.space, change.tuples);
        else this.#debounce(sent, change, change.replaces);
        return;
      case 'write-if-absent':
        this.#writeIfAbsent(sent, change);
        return;
      case 'replace':
      case 'increment':
        this.#replaces.begin(sent, change);
        return;
      case 'put':
      case 'delete':
        this.#replaces.changeByKey(sent, change);
        return;
      case 'settle': {
        const tooMuch = tooMuchToSettle(this.#context.state, change.claims);
        if (tooMuch !== undefined) {
          this.logUnchanged(sent, tooMuch);
          return;
        }
        const claims = change.claims.map((claim) => this.#decided(change.space, claim));
        const results = claims.flatMap(({ settlement }) =>
          settlement.kind === 'complete' ? settlement.tuples : [],
        );
        this.#takes.logResults(
          { ...change, operation: sent.message.operation, claims },
          results,
          (outcome) => this.settle(sent, outcome),
        );
        return;
      }
      case 'cancel': {
        const stop = change.stop && budgets.fittingReason(change.space, change.stop);
        this.log(sent, { ...change, stop, operation: sent.message.operation });
        return;
      }
      case 'renew':
        this.log(sent, { ...change, operation: sent.message.operation });
        return;
      default:
        unreachable(change);
    }
  }

  /** Logs the entry of a change, and answers with its result. */
  log(sent: SentChange, command: Command): void {
    this.#context.propose(command, (outcome) => this.settle(sent, outcome));
  }

  /** Logs that a change found nothing to do, or why it was rejected. */
  logUnchanged(sent: SentChange, rejection?: RequestRejection): void {
    const { operation, change } = sent.message;
    this.log(sent, { kind: 'unchanged', operation, rejection, space: change.space });
  }

  /** Answers a change whose entry was applied. If the entry had no effect, tries again. */
  settle(sent: SentChange, outcome: Outcome): void {
    const result = outcome.kind === 'result' ? outcome.result : undefined;
    if (result?.kind === 'settled' && result.outboxMessages.length > 0)
      this.#answerWhenDelivered(sent, result);
    else if (outcome.kind === 'result' || outcome.kind === 'stop')
      this.#context.answer(sent.from, sent.message.call, outcome);
    else if (outcome.kind === 'miss' && outcome.busy !== undefined)
      this.awaitHolder(sent, outcome.busy);
    else this.begin(sent);
  }

  /** Waits until a client no longer has a tuple. Rejects the change if that takes too long. */
  awaitHolder(sent: SentChange, tuple: TupleId): void {
    const { nowMs } = this.#context;
    const { busyEndMs = nowMs + busyMsMax } = sent;
    if (nowMs < busyEndMs) this.block({ ...sent, busyEndMs }, tuple, busyEndMs);
    else {
      const message = `workers or transactions have had all matches for ${busyMsMax} ms, such as tuple ${tuple}; to change its own job, a worker returns the new tuple`;
      this.reject(sent, { reason: 'TUPLE_BUSY', message });
    }
  }

  /** Rejects a change before it is logged. If it already has a result, answers with that. */
  reject(sent: SentChange, { reason, message }: RequestRejection): void {
    const { operation, call } = sent.message;
    const earlier = operation && earlierOf(this.#context.state, operation);
    if (earlier !== undefined) this.settle(sent, earlier);
    else this.#context.answer(sent.from, call, { kind: 'rejected', reason, message });
  }

  /**
   * Rejects a change for which the node or its space has no room, and returns true. `replaced` are
   * the tuples that it changes.
   */
  rejectsGrowth(
    sent: SentChange,
    replaced: readonly Row[],
    change: Change = sent.message.change,
  ): boolean {
    const why = rejectionOfGrowth(this.#context, change, replaced);
    if (why !== undefined) this.reject(sent, why);
    return why !== undefined;
  }

  /** Waits until the tuple is unlocked, or with `endMs` until it changes. Then decides the change again. */
  block(sent: SentChange, tuple: TupleId, endMs?: number): void {
    const rejection = this.#context.keep(sent.message);
    if (rejection !== undefined) {
      this.reject(sent, rejection);
      return;
    }
    const resume = (): void => {
      this.#context.release(sent.message);
      this.begin(sent);
    };
    const { locks, busy } = this.#context;
    if (endMs !== undefined) busy.wait(tuple, { endMs, resume });
    // A change that has waited for a worker stays ahead of takes while the worker's result is applied.
    else locks.block(tuple, resume, sent.busyEndMs === undefined ? undefined : busy.woken);
  }

  /**
   * Searches in slices, because too much data must be compared for one turn. Then decides the change
   * with the matches.
   */
  searchFirst(
    sent: SentChange,
    matcher: TupleMatcher,
    space: SpaceId,
    template: Template,
    states: TupleMatcher['states'] = matcher.states,
  ): void {
    const { searches, limits, state } = this.#context;
    // Searches can take long, so they leave room for changes that wait for a tuple.
    const rejection = this.#context.keep(sent.message, limits.parkedBytesMax / 2);
    if (rejection !== undefined) {
      this.reject(sent, rejection);
      return;
    }
    const search = new Search(state, matcher, {
      space,
      template,
      states,
      max: manyMax,
    });
    searches.add(undefined, search, () => {
      this.#context.release(sent.message);
      matcher.withKnown(template, search.rows(), () => this.begin(sent));
    });
  }

  /**
   * For a completion, decides which tuples its results replace. For a failure, decides the reason and the pause.
   * Semantics 5.8: if the worker sets no pause, it doubles with each error.
   */
  #decided(space: SpaceId, claim: SettledClaim): SettledClaim {
    const { tuple, settlement } = claim;
    if (settlement.kind === 'complete' && settlement.tuples.length > 0) {
      const tuples = this.#takes.withReplaced(space, settlement.tuples);
      return tuples === settlement.tuples
        ? claim
        : { ...claim, settlement: { ...settlement, tuples } };
    }
    const { state, budgets } = this.#context;
    const row = state.tuples.rowOf(tuple);
    // Y5: another partition may have completed the claim, so those that have joined it must not return.
    // An extension of a missing claim only reports it as lost.
    if (settlement.kind === 'release' && row === noRow && !state.family.isOnlyHolder(claim))
      return { ...claim, settlement: { kind: 'extend', timeoutMs: 1 } };
    if (settlement.kind !== 'fail') return claim;
    const reason = budgets.fittingReason(space, settlement.reason);
    const errors =
      row < 0 ? 0 : state.tuples.rows.failures(row) - state.jobs.of(row).failures.crashes;
    const retryMs = settlement.retryMs ?? retryPauseMs(tuple, errors);
    return { ...claim, settlement: { ...settlement, reason, retryMs } };
  }

  /**
   * Logs a write. The entry also hands over the tuples that waiting takes get (E2). With `checks`, it
   * compares tuples with a template.
   */
  #write(
    sent: SentChange,
    space: SpaceId,
    tuples: readonly NewTuple[],
    checks: Pick<WriteCommand, 'absence' | 'debounce'> = noChecks,
  ): void {
    const { operation } = sent.message;
    const { absence, debounce } = checks;
    const waiters: Waiter[] = [];
    const handOvers: HandOver[] = [];
    const left: NewTuple[] = [];
    for (const [at, tuple] of tuples.entries()) {
      // A new version may have to wait for an older one.
      const waiter = debounce ? undefined : this.#takes.receiver(space, tuple);
      if (waiter === undefined) {
        left.push(tuple);
        this.#takes.countWrite(tuple.slot, 1);
      } else {
        waiters.push(waiter);
        handOvers.push({ tuple: at, to: waiter.operation, claim: waiter.query.claim });
      }
    }
    this.#context.propose(
      { kind: 'write', operation, space, tuples, absence, handOvers, debounce },
      (outcome) => {
        for (const { slot } of left) this.#takes.countWrite(slot, -1);
        const results = outcome.kind === 'result' ? outcome.handOvers : undefined;
        for (const [at, waiter] of waiters.entries())
          this.#takes.settleHandOver(waiter, results?.[at]);
        this.settle(sent, outcome);
      },
    );
  }

  /**
   * Searches the applied state. If nothing matches, the entry compares the tuples that were written
   * or changed since then.
   */
  #writeIfAbsent(sent: SentChange, change: WriteIfAbsent): void {
    const { space, tuple, absent: template } = change;
    const { allMatcher, nowMs, state } = this.#context;
    const { busyEndMs = nowMs + busyMsMax } = sent;
    const match = this.#findPresent(change);
    if (match === undefined) this.searchFirst(sent, allMatcher, space, template);
    // Its take may have returned already, and then the receipt is on its way.
    else if (match !== noRow && state.tuples.rows.state(match) === 'handed' && nowMs < busyEndMs)
      this.block({ ...sent, busyEndMs }, state.tuples.idOf(match), busyEndMs);
    else if (match !== noRow) this.logUnchanged(sent);
    else if (!this.rejectsGrowth(sent, [])) {
      const changing = this.#changing(tuple.slot);
      const since = state.tupleCounter;
      this.#write(sent, space, [tuple], { absence: { template, since, changing } });
    }
  }

  /** Like a write-if-absent, but looks for the older versions that the write replaces (semantics 3.35). */
  #debounce(sent: SentChange, { space, tuples, delayMsMax }: Write, template: Template): void {
    const { allMatcher, state, limits } = this.#context;
    const walk = allMatcher.walk({ space, template });
    const changing = tuples.flatMap(({ slot }) => this.#changing(slot));
    const matches: TupleId[] = [];
    const surplus: TupleId[] = [];
    for (let [count, bytes] = [0, 0]; count < manyMax; count += 1) {
      const row = walk.next();
      if (row === noRow && walk.isOver) break;
      if (row === noRow) {
        this.searchFirst(sent, allMatcher, space, template);
        return;
      }
      const tuple = state.tuples.idOf(row);
      // The entry compares those again that are changing.
      if (changing.includes(tuple) || isLeftToUndo(state, row)) continue;
      const hasRoom = matches.length < versionsMax && bytes < limits.touchedBytesMax;
      (hasRoom ? matches : surplus).push(tuple);
      bytes += state.answerBytes(row);
    }
    const others = { template, since: state.tupleCounter, changing };
    const debounce = { others, matches, surplus, delayMsMax };
    this.#write(sent, space, tuples, { absence: undefined, debounce });
  }

  /**
   * A match in any state, if possible one that is not handed over (semantics 3.17). Undefined if the
   * search needs more than one turn.
   */
  #findPresent({ space, absent }: WriteIfAbsent): Row | undefined {
    const { allMatcher, state } = this.#context;
    const { rows } = state.tuples;
    const walk = allMatcher.walk({ space, template: absent });
    let handed = noRow;
    for (let row = walk.next(); row !== noRow; row = walk.next()) {
      if (rows.isExpired(row, state.timestampMs)) continue;
      if (rows.state(row) !== 'handed') return row;
      handed = row;
    }
    return walk.isOver || handed !== noRow ? handed : undefined;
  }

  /** The tuples of a slot that changes in flight name. */
  #changing(slot: Slot): readonly TupleId[] {
    const { locks, state } = this.#context;
    return locks.changing().filter((tuple) => {
      const row = state.tuples.rowOf(tuple);
      return row !== noRow && state.tuples.rows.slot(row) === slot;
    });
  }

  /** Answers with a result when its tuples for other partitions have arrived there. */
  #answerWhenDelivered({ from, message: { call } }: SentChange, result: SettledResult): void {
    // Keep only the data that the answer needs. If another partition has no leader, clients repeat
    // their calls, and the results of each copy can have 3.5 MiB.
    const { outboxMessages } = result;
    const answer = (): void =>
      this.#context.answer(from, call, {
        kind: 'result',
        result: { ...result, outboxMessages: [] },
      });
    if (!this.#outboxMessages.whenDelivered(outboxMessages, answer))
      this.#context.answer(from, call, { ...tooManyDeliveries, inDoubt: true });
  }
}
