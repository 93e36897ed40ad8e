/** A transaction that the router runs itself, so that a call means the same in several partitions as in one. */
import type { CallId } from '../../../../base/ids.ts';
import type { Place, ReadId } from '../../../../schema/gen/log.ts';
import { endReads } from '../reads/transaction-read.ts';
import type { CallPorts } from '../requests/call.ts';
import {
  type Answer,
  type CommitRequest,
  commitOf,
  type RequestedChange,
  type RequestedTransaction,
  type SpaceRef,
} from '../requests/request.ts';
import { leave } from '../routing/queue-places.ts';
import type { RoutedSpace } from '../routing/routing.ts';

export class OwnTransaction {
  /** By name, because the map can change between two steps. */
  readonly space: SpaceRef;
  /** Set once it has waited for its turn. */
  place: Place | undefined;
  readonly #ports: CallPorts;
  readonly #call: CallId;
  readonly #routed: () => RoutedSpace;
  readonly #age: number;
  readonly #waitEndMs: number;
  #conflicts = 0;

  /** `space` returns the space with its present partitions. `waitMs`: that of the call. */
  constructor(ports: CallPorts, call: CallId, space: () => RoutedSpace, waitMs = 0) {
    this.space = { name: space().record.name };
    this.#ports = ports;
    this.#call = call;
    this.#routed = space;
    this.#age = ports.ageOfNow();
    this.#waitEndMs = ports.nowMs() + waitMs;
  }

  /** How much longer the call waits, in ms. */
  get waitMs(): number {
    return Math.max(0, this.#waitEndMs - this.#ports.nowMs());
  }

  get nowMs(): number {
    return this.#ports.nowMs();
  }

  /** T11: from now on, its reads get reservations, so that newer writers cannot starve it. */
  conflict(): void {
    this.#conflicts += 1;
  }

  /** The present attempt, after these changes. */
  attempt(changes: readonly RequestedChange[] = []): RequestedTransaction {
    const [age, conflicts, procedure] = [this.#age, this.#conflicts, this.#call];
    return { age, conflicts, procedure, changes, reads: [], place: this.place };
  }

  /** T7: asks whether the reads are still valid. */
  validate(reads: readonly ReadId[]): CommitRequest {
    return commitOf(this.space, { ...this.attempt(), reads });
  }

  /** Waits until the reads change or the turn of its place has come, which is a conflict, or until the wait of the call ends. */
  watch(reads: readonly ReadId[]): CommitRequest {
    this.#conflicts = 0;
    return { ...this.validate(reads), waitMs: Math.max(1, this.waitMs) };
  }

  /** Gives up its place, if it has one. */
  leave(): void {
    if (this.place !== undefined) leave(this.#ports, this.#call, this.#routed(), this.place);
  }

  /** Ends reads that are no longer needed. */
  forget(reads: readonly ReadId[]): void {
    endReads(this.#ports, this.#call, this.#routed().id, reads);
  }
}

/** The reads of an answer in a transaction. */
export function readsOf(answer: Answer): readonly ReadId[] {
  return ('reads' in answer && answer.reads) || [];
}
