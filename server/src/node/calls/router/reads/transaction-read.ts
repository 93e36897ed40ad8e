/** What a get, a read or a count does in addition if it belongs to a transaction (protocol T1). */

import type { CallId, PartitionId, SpaceId, TupleId } from '../../../../base/ids.ts';
import { neededMax } from '../../../../base/limits.ts';
import { type Failure, isFailure } from '../../../../schema/failure.ts';
import type {
  Counted,
  Found,
  Reading,
  RequestedPart,
  Shortage,
} from '../../../../schema/gen/coordination.ts';
import type { Need, Place, ReadId } from '../../../../schema/gen/log.ts';
import type { CallPorts } from '../requests/call.ts';
import type { Answer, RequestedTransaction } from '../requests/request.ts';
import { leave, nextPlace } from '../routing/queue-places.ts';
import type { RoutedSpace } from '../routing/routing.ts';
import { partsOf } from '../routing/transaction-parts.ts';

/** What a call reads. */
interface Scope {
  readonly takes?: boolean | undefined;
  /** See Reading. */
  readonly isOnlyPartition?: boolean | undefined;
  /** Set if any matches will do: with this many, the other partitions do not matter. */
  readonly enough?: number | undefined;
  /** Set if the transaction will wait unless `min` tuples match this encoded template. */
  readonly awaited?: (Pick<Need, 'template' | 'claim'> & { readonly min: number }) | undefined;
}

const layoutChanged: Failure = {
  reason: 'CONFLICT',
  message: 'a partition has split or merged during the transaction',
};

export class TransactionRead {
  readonly #space: RoutedSpace;
  readonly #parts: readonly RequestedPart[];
  readonly #reading: Omit<Reading, 'changes'>;
  readonly #scope: Scope;
  /** The runs that partitions keep for the transaction. */
  readonly #runs: readonly ReadId[];
  /** The answers so far, with the tuples that each has found. */
  readonly #answers: { readonly read: ReadId; readonly tuples: readonly TupleId[] }[] = [];
  readonly #shortages: Shortage[] = [];

  private constructor(
    space: RoutedSpace,
    parts: readonly RequestedPart[],
    reading: Omit<Reading, 'changes'>,
    scope: Scope,
    runs: readonly ReadId[],
  ) {
    this.#runs = runs;
    this.#space = space;
    this.#parts = parts;
    this.#reading = reading;
    this.#scope = scope;
  }

  /** Fails if a change is invalid. */
  static of(
    ports: CallPorts,
    space: RoutedSpace,
    transaction: RequestedTransaction,
    scope: Scope = {},
  ): TransactionRead | Failure {
    const { age = ports.ageOfNow(), conflicts, procedure, lastAttemptMs, handsOver } = transaction;
    const { flushed, changes } = transaction;
    if (flushed !== undefined && flushed.layout !== space.layout) return layoutChanged;
    const parts = partsOf(space, transaction);
    if (isFailure(parts)) return parts;
    // Otherwise the child could return a tuple that the transaction has already taken in the parent.
    if (parts.some(({ reads: [first] }) => first && space.hasSplitSince(first)))
      return layoutChanged;
    const isFirst = flushed === undefined && parts.every(({ reads }) => reads.length === 0);
    return new TransactionRead(
      space,
      parts,
      {
        age,
        conflicts,
        takes: scope.takes ?? false,
        procedure,
        lastAttemptMs,
        leftMs: transaction.leftMs,
        handsOver,
        isOnlyPartition: scope.isOnlyPartition,
        readOnlyUser: transaction.readOnlyUser,
        place: transaction.place,
        willWait: scope.awaited !== undefined || undefined,
        changeCount: flushed && (flushed.changes ?? 0) + changes.length,
        flushUser: transaction.flushUser,
        beginsRerun: (conflicts > 0 && isFirst) || undefined,
      },
      scope,
      flushed?.reads ?? [],
    );
  }

  get takes(): boolean {
    return this.#reading.takes;
  }

  /** Those that have its changes or its earlier reads. */
  get partitions(): readonly PartitionId[] {
    return this.#parts.map(({ partition }) => partition);
  }

  /** What the message to a partition says about the transaction. Reads still find claimed and cancelled tuples. */
  readingIn(partition: PartitionId): Reading {
    const { changes = [], reads } = this.#parts.find((part) => part.partition === partition) ?? {};
    return {
      ...this.#reading,
      changes: changes.filter(({ action: { kind } }) => kind !== 'claim' && kind !== 'cancel'),
      earlier: reads?.length ? reads : undefined,
      flushed: this.#runs.find((run) => run.partition === partition),
    };
  }

  add(answer: Found | Counted): void {
    const tuples = answer.kind === 'found' ? answer.tuples.map(({ id }) => id) : [];
    if (answer.read !== undefined) this.#answers.push({ read: answer.read, tuples });
    if (answer.kind === 'found' && answer.shortage) this.#shortages.push(answer.shortage);
  }

  /** Adds the check to the answer of the call, and frees the reads on which that does not depend. */
  finish(ports: CallPorts, call: CallId, answer: Answer): Answer {
    const { takes, enough, awaited } = this.#scope;
    const final: Answer =
      answer.kind === 'nothing' ? { kind: 'found', tuples: [], delivery: undefined } : answer;
    const found = new Set(final.kind === 'found' ? final.tuples.map(({ id }) => id) : []);
    const all = this.#answers.map(({ read, tuples }) => ({
      ...read,
      taken: tuples.filter((id) => found.has(id)).length,
    }));
    const place = final.kind === 'found' ? this.#placeAfter(ports, call, final) : undefined;
    if (place !== undefined) {
      endReads(ports, call, this.#space.id, all);
      return { kind: 'found', tuples: [], delivery: undefined, place };
    }
    const hasCheck =
      final.kind === 'found' || final.kind === 'counted' || final.kind === 'aggregated';
    const isNeeded = ({ taken }: ReadId): boolean =>
      hasCheck && (taken > 0 || found.size !== enough);
    endReads(
      ports,
      call,
      this.#space.id,
      all.filter((read) => !isNeeded(read)),
    );
    if (!hasCheck) return final;
    const { place: last } = this.#reading;
    const unused = all.filter(({ taken }) => taken === 0).map(({ partition }) => partition);
    if (found.size > 0 && last && last.need.template === awaited?.template)
      leave(ports, call, this.#space, last, unused);
    return {
      ...final,
      reads: all.filter(isNeeded).map((read) => (takes ? read : { ...read, taken: 0 })),
    };
  }

  /** The place with which the transaction must wait. Undefined if it has enough, or must wait for a change. */
  #placeAfter(
    ports: CallPorts,
    call: CallId,
    { tuples, isCut }: Extract<Answer, { readonly kind: 'found' }>,
  ): Place | undefined {
    const { awaited, takes = false } = this.#scope;
    const shortages = this.#shortages;
    if (awaited === undefined || tuples.length >= awaited.min || isCut) return undefined;
    if (shortages.length < this.#answers.length) return undefined;
    const taken = shortages.reduce((sum, each) => sum + each.taken, 0);
    const written = shortages.reduce((sum, each) => sum + each.written, 0);
    const need = {
      template: awaited.template,
      count: Math.min(Math.max(1, awaited.min + taken - written), neededMax),
      takes,
      claim: awaited.claim,
      isStrict: shortages.some(({ isStrict }) => isStrict) || undefined,
    };
    const nowMs = Math.min(...shortages.map((each) => each.nowMs));
    return nextPlace(ports, call, this.#space, this.#reading.place, { need, nowMs });
  }
}

/** Only saves memory and waits, so it is not repeated. */
export function endReads(
  ports: CallPorts,
  call: CallId,
  space: SpaceId,
  all: readonly ReadId[],
): void {
  if (all.length === 0) return;
  for (const [partition, reads] of Map.groupBy(all, (read) => read.partition))
    if (ports.epochOf(partition) !== undefined)
      ports.send(partition, { kind: 'end-reads', call, space, reads });
}
