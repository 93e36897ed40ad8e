import { present } from '../../../../base/assert.ts';
import type { Cancel } from '../../../../base/environment.ts';
import type { CallId, PartitionId, Term } from '../../../../base/ids.ts';
import {
  type Failure,
  noLeader,
  outcomeUnknown,
  rejectedBy,
  stopped,
} from '../../../../schema/failure.ts';
import type { FromLeader, Query, Rank } from '../../../../schema/gen/coordination.ts';
import type { SessionOperation } from '../../../../schema/gen/log.ts';
import type { Result } from '../../../../schema/gen/results.ts';
import type { Call, CallPorts } from '../requests/call.ts';
import type { Answer } from '../requests/request.ts';
import { compareRanks } from '../routing/compare-ranks.ts';
import {
  type CarriedReceipt,
  queryAfter,
  receiptFor,
  type Taking,
  takenAnswer,
  waitBegin,
} from './direct-take.ts';

// A waiting call stores one number per partition. To save memory, the number contains these bits.
/** C4: the partition had no match at some moment during this call. */
const empty = 1;
/** C1: its offer was declined, so the take must register there again. */
const declined = 2;
/** C6: it has neither made an offer nor said that it has none, so a better offer can still come. */
const unanswered = 4;

/** How long the router waits for better offers, in ms. Half the shortest time after which an offer lapses (W3). */
const compareMsMax = 100;

interface Offer {
  readonly partition: PartitionId;
  readonly epoch: Term;
  readonly offer: number;
  readonly rank: Rank;
}

/**
 * A take whose match can be in several partitions: chooses the best of their offers, and decides when
 * nothing was found. It accepts one offer at a time (protocol C).
 */
export class OfferedTake implements Call {
  readonly #ports: CallPorts;
  readonly #number: CallId;
  readonly #operation: SessionOperation;
  readonly query: Query;
  /** The partitions that can contain a match. Takes with the same template share this array. */
  readonly #partitions: readonly PartitionId[];
  /** The epoch of each partition's leader. Undefined if no leader is known. */
  readonly #epochs: (Term | undefined)[];
  /** The state bits of each partition. */
  readonly #bits: number[];
  readonly #beganMs: number | undefined;
  /** Names only the holders that have not confirmed it. */
  #receipt: CarriedReceipt | undefined;
  /** C6: the best offer so far, while other partitions may have better ones. */
  #best: Offer | undefined;
  #cancelTimer: Cancel | undefined;
  /** C3: the only acceptance in flight. With a second one, two partitions could hand tuples over. */
  #acceptance: Offer | undefined;
  /** X4: whether all partitions give the take their oldest matches. */
  #isByAge = true;
  #isWaitEnded: boolean;
  /** Whether a real wait has ended, so that too little time is left to compare offers. */
  #isHurried = false;
  #isCancelled = false;
  /** A rejection that arrived while an acceptance was in flight. */
  #rejection: Failure | undefined;

  constructor(ports: CallPorts, number: CallId, taking: Taking) {
    const { partitions } = taking;
    this.#ports = ports;
    this.#number = number;
    this.#operation = taking.operation;
    this.query = taking.query;
    this.#partitions = partitions;
    this.#epochs = partitions.map((each) => ports.epochOf(each));
    this.#bits = partitions.map(() => 0);
    this.#beganMs = waitBegin(ports, taking);
    this.#receipt = taking.receipt;
    this.#isWaitEnded = !taking.waits;
  }

  start(): void {
    for (let at = 0; at < this.#partitions.length; at += 1) this.#send(at);
  }

  receive(message: FromLeader): void {
    const at = this.#partitions.indexOf(message.partition);
    if (at < 0) return;
    switch (message.kind) {
      case 'result':
        this.#finish(takenAnswer(message.result, this.#backlogs(at, message.result)));
        return;
      case 'stop':
        this.#finish(stopped(message.why, message.partition));
        return;
      case 'done':
        this.#receipt &&= {
          ...this.#receipt,
          holders: this.#receipt.holders.filter((each) => each !== message.partition),
        };
        return;
      case 'offer':
        this.#offer(message);
        this.#answered(at, message);
        return;
      case 'pass':
        this.#answered(at, message);
        return;
      case 'miss':
        this.#miss(at, message);
        return;
      case 'empty':
        this.#mark(at, empty);
        this.#conclude();
        return;
      case 'rejected':
        this.#rejection = rejectedBy(message);
        this.#conclude();
        return;
      default: // NOT-LEADER: the next leader gets the take.
    }
  }

  /**
   * C3: the take cannot be rerouted while an acceptance is in flight, because that may already have got a tuple. If it
   * gets none, the take is resent to the partition that moved.
   */
  moved(partition: PartitionId): boolean {
    if (this.#acceptance === undefined) return false;
    this.#mark(this.#partitions.indexOf(partition), declined);
    return true;
  }

  /** C1, C3: resends the take or its acceptance, because a new leader or a broken link may have lost it. */
  newEpoch(partition: PartitionId, epoch: Term): void {
    const at = this.#partitions.indexOf(partition);
    if (at < 0 || epoch <= (this.#epochs[at] ?? 0)) return;
    this.#epochs[at] = epoch;
    if (this.#best?.partition === partition) this.#dropBest(this.#best);
    else this.#send(at);
  }

  awaits(partition: PartitionId): boolean {
    const accepting = this.#acceptance?.partition ?? partition;
    return accepting === partition && this.#partitions.includes(partition);
  }

  linkBroken(partition: PartitionId): void {
    const at = this.#partitions.indexOf(partition);
    if (at < 0) return;
    this.#epochs[at] = undefined;
    if (this.#best?.partition === partition) this.#dropBest(this.#best);
    else this.#choose();
  }

  endWait(): void {
    if (this.#isWaitEnded) return;
    this.#isWaitEnded = true;
    this.#isHurried = true;
    this.#accept();
    const [call, operation] = [this.#number, this.#operation];
    for (const [at, partition] of this.#partitions.entries())
      if (this.#epochs[at] !== undefined)
        this.#ports.send(partition, { kind: 'end-wait', call, operation, cancelled: false });
  }

  /** C5: the client cancels the take. An acceptance in flight finishes first, because it may get a tuple. */
  cancel(): void {
    this.#isCancelled = true;
    this.#conclude();
  }

  /** C4: no answer has arrived in time after the end of the wait. */
  giveUp(): void {
    const silent = this.#partitions.find((_, at) => !this.#is(at, empty));
    const failure =
      this.#acceptance === undefined
        ? noLeader(present(silent, 'a partition must not have answered'))
        : outcomeUnknown(this.#acceptance.partition);
    this.#finish(failure);
  }

  /**
   * C5: removes the take in all partitions. If an acceptance is already logged, its tuples return
   * when the client closes the take.
   */
  abandon(): void {
    this.#forgetBest();
    for (const partition of this.#partitions) {
      const operation = this.#operation;
      this.#ports.send(partition, { kind: 'withdraw', call: this.#number, operation });
    }
  }

  /** C2: answers every offer. After the end of the call, the router answers them. */
  #offer(offer: Offer): void {
    const best = this.#best;
    const isWorse = best !== undefined && compareRanks(offer.rank, best.rank, this.query) >= 0;
    if (this.#acceptance !== undefined || isWorse) this.#decline(offer);
    else {
      if (best !== undefined) this.#decline(best);
      this.#best = offer;
    }
  }

  #decline({ partition, epoch, offer }: Offer): void {
    this.#mark(this.#partitions.indexOf(partition), declined);
    const [call, operation] = [this.#number, this.#operation];
    this.#ports.send(partition, { kind: 'decline', call, operation, epoch, offer });
  }

  #answered(at: number, { isByAge }: { readonly isByAge: boolean }): void {
    this.#isByAge &&= isByAge;
    this.#unmark(at, unanswered);
    this.#choose();
  }

  /** C6: accepts the best offer once no other is expected, or after `compareMsMax`. */
  #choose(): void {
    if (this.#best === undefined) return;
    const isExpected = (epoch: Term | undefined, at: number): boolean =>
      this.#is(at, unanswered) && epoch !== undefined;
    if (this.#isHurried || !this.#epochs.some(isExpected)) this.#accept();
    else this.#cancelTimer ??= this.#ports.after(compareMsMax, () => this.#accept());
  }

  /** Does nothing without an offer. */
  #accept(): void {
    const best = this.#best;
    if (best === undefined) return;
    this.#forgetBest();
    this.#acceptance = best;
    this.#send(this.#partitions.indexOf(best.partition));
  }

  /**
   * The leader that made the best offer is gone. Accepting that offer would block the take until the partition is
   * reachable again, so decline it and ask the others again.
   */
  #dropBest(best: Offer): void {
    this.#forgetBest();
    this.#decline(best);
    this.#askDeclined();
  }

  #forgetBest(): void {
    this.#best = undefined;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #askDeclined(): void {
    for (let each = 0; each < this.#bits.length; each += 1)
      if (this.#is(each, declined)) this.#send(each);
  }

  /**
   * X4: the partitions that probably have more matches: those whose offers were declined, and the winner if it filled
   * the take.
   */
  #backlogs(winner: number, result: Result): readonly PartitionId[] | 'ranked' {
    if (!this.#isByAge) return 'ranked';
    const isFilled = result.kind === 'handed' && result.tuples.length === this.query.max;
    return this.#partitions.filter((_, at) => (at === winner ? isFilled : this.#is(at, declined)));
  }

  /**
   * C1, C3: the accepted tuple was gone, so the take asks this partition and the declined ones again. The answer counts
   * only for the offer that is being accepted.
   */
  #miss(
    at: number,
    { partition, offerEpoch, offer }: FromLeader & { readonly kind: 'miss' },
  ): void {
    const accepted = this.#acceptance;
    if (accepted?.partition !== partition) return;
    if (accepted.epoch !== offerEpoch || accepted.offer !== offer) return;
    this.#acceptance = undefined;
    if (this.#conclude()) return;
    this.#mark(at, declined);
    this.#askDeclined();
  }

  /** Ends the call if its answer is certain. Returns whether it did. */
  #conclude(): boolean {
    if (this.#acceptance !== undefined) return false;
    if (this.#isCancelled) this.#finish({ kind: 'cancelled' });
    else if (this.#rejection !== undefined) this.#finish(this.#rejection);
    else if (this.#isWaitEnded && this.#bits.every((bits) => (bits & empty) !== 0)) {
      this.#finish({ kind: 'nothing' });
    } else return false;
    return true;
  }

  #is(at: number, bit: number): boolean {
    return ((this.#bits[at] ?? 0) & bit) !== 0;
  }

  #mark(at: number, bit: number): void {
    this.#bits[at] = (this.#bits[at] ?? 0) | bit;
  }

  #unmark(at: number, bit: number): void {
    this.#bits[at] = (this.#bits[at] ?? 0) & ~bit;
  }

  /** Sends the message that the partition must get next: TAKE or ACCEPT (C1, C3). */
  #send(at: number): void {
    const to = this.#partitions[at];
    const epoch = this.#epochs[at];
    if (this.#acceptance?.partition !== to) this.#mark(at, unanswered);
    if (to === undefined || epoch === undefined) return;
    const call = this.#number;
    const operation = this.#operation;
    if (this.#acceptance?.partition === to) {
      this.#ports.send(to, {
        kind: 'accept',
        call,
        operation,
        epoch: this.#acceptance.epoch,
        offer: this.#acceptance.offer,
      });
      return;
    }
    this.#unmark(at, declined);
    const query = queryAfter(this.#ports, this.query, this.#beganMs);
    this.#ports.send(to, {
      kind: 'take',
      call,
      operation,
      epoch,
      query,
      direct: false,
      waitEnded: this.#isWaitEnded,
      receipt: receiptFor(to, this.#receipt),
    });
  }

  #finish(answer: Answer): void {
    this.abandon();
    this.#ports.answer(this.#number, answer);
  }
}
