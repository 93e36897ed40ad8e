/**
 * The fate of every tuple: no acknowledged tuple is lost, none appears without a write, none is
 * written twice, and at rest none is still handed over (protocol I3, I6, I7). Uses only the answers
 * of clients, not the observer.
 */
import { heldUntil } from './claim-ends.ts';
import {
  type Checker,
  claimedBy,
  type FoundJson,
  type History,
  type Operation,
  receivedBy,
  type Violation,
} from './history.ts';
import { receivedAt, sessionEndOf } from './session-ends.ts';
import { type TupleJson, uniqueOf } from './values.ts';

interface Fate {
  readonly unique: string;
  readonly tuple: TupleJson;
  readonly writer: Operation;
  leased: boolean;
  /** Whether the write was acknowledged, definitely failed, or neither. */
  readonly written: 'yes' | 'no' | 'unknown';
  readonly ids: Set<number>;
  readonly receivers: Operation[];
  surveyed: FoundJson | undefined;
  /** It was removed, or may have been. */
  removed: boolean;
  /** The worker's call that definitely removed it. */
  completed: Operation | undefined;
}

function fatesOf(history: History): Map<string, Fate> {
  const fates = new Map<string, Fate>();
  const put = (
    writer: Operation,
    tuple: TupleJson,
    written: Fate['written'],
    id?: number,
  ): void => {
    const unique = uniqueOf(tuple);
    if (unique === undefined) return;
    const leased = writer.arguments.leaseMs !== undefined;
    const ids = new Set(id === undefined ? [] : [id]);
    fates.set(unique, {
      unique,
      tuple,
      writer,
      leased,
      written,
      ids,
      receivers: [],
      surveyed: undefined,
      removed: false,
      completed: undefined,
    });
  };
  for (const operation of history.operations) {
    const { arguments: asked, outcome, result } = operation;
    const written = outcome === 'ok' ? 'yes' : outcome === 'unknown' ? 'unknown' : 'no';
    if (asked.tuple !== undefined) put(operation, asked.tuple, written, result.written?.id);
    // Those of a write-many, or the results of completed work.
    for (const [at, tuple] of asked.tuples?.entries() ?? [])
      put(operation, tuple, written, result.ids?.[at]);
  }
  return fates;
}

class Conservation {
  readonly #history: History;
  readonly #fates: Map<string, Fate>;
  readonly violations: Violation[] = [];

  constructor(history: History) {
    this.#history = history;
    this.#fates = fatesOf(history);
  }

  run(): readonly Violation[] {
    for (const operation of this.#history.operations) this.#observe(operation);
    for (const operation of this.#history.operations) this.#remove(operation);
    // A tuple that was passed to a connection may be lost with it (semantics 4.23), unless it was
    // only claimed.
    for (const { found } of this.#history.given.values()) {
      if (found.state === 'claimed') continue;
      const fate = this.#fates.get(uniqueOf(found.tuple) ?? '');
      if (fate !== undefined) fate.removed = true;
    }
    for (const fate of this.#fates.values()) this.#judge(fate);
    return this.violations;
  }

  #observe(operation: Operation): void {
    const { result, operation: name } = operation;
    for (const found of result.found ?? []) {
      const unique = uniqueOf(found.tuple);
      const fate = unique === undefined ? undefined : this.#fates.get(unique);
      if (fate === undefined) {
        this.#say(`tuple ${found.id} was never written`, operation);
        continue;
      }
      if (fate.writer.invoked > operation.completed) {
        this.#say(`${fate.unique} was seen before it was written`, operation);
      }
      fate.ids.add(found.id);
      if (name === 'survey') fate.surveyed = found;
    }
    for (const found of receivedBy(operation)) {
      this.#fates.get(uniqueOf(found.tuple) ?? '')?.receivers.push(operation);
    }
  }

  /** Marks the tuples that an operation removed without receiving them, or may have removed. */
  #remove(operation: Operation): void {
    const { operation: name, arguments: asked, outcome, result } = operation;
    if (outcome === 'failed' || outcome === 'nothing') return;
    if (name === 'delete' && asked.tupleId !== undefined && result.deleted !== false) {
      for (const fate of this.#fates.values()) {
        if (fate.ids.has(asked.tupleId)) fate.removed = true;
      }
    }
    for (const id of result.late ?? [])
      for (const fate of this.#fates.values()) if (fate.ids.has(id)) fate.removed = true;
    if (name === 'complete') {
      for (const fate of this.#fates.values()) {
        if (!fate.ids.has(asked.version?.id ?? 0)) continue;
        fate.removed = true;
        if (outcome === 'ok') fate.completed = operation;
      }
    }
    if (name === 'renew' && asked.leaseMs !== undefined) {
      for (const fate of this.#fates.values()) {
        if (asked.tupleId !== undefined && fate.ids.has(asked.tupleId)) fate.leased = true;
      }
    }
  }

  #judge(fate: Fate): void {
    const { unique, writer, surveyed, receivers } = fate;
    if (fate.ids.size > 1)
      this.#say(`${unique} was written twice: it has ${fate.ids.size} ids`, writer);
    const seen = surveyed !== undefined || receivers.length > 0;
    if (fate.written === 'no' && seen)
      this.#say(`${unique} exists although its write was rejected`, writer);
    if (this.#history.quietAt === undefined) return;
    if (surveyed?.state === 'handed') this.#say(`${unique} is still handed over`, writer);
    const keeper = receivers.find(
      (each) => sessionEndOf(this.#history, each) === Number.POSITIVE_INFINITY,
    );
    if (surveyed !== undefined && keeper !== undefined) {
      this.#say(`${unique} still exists, but ${keeper.process} received it`, keeper);
    }
    if (surveyed !== undefined && fate.completed !== undefined) {
      this.#say(`${unique} still exists, but its work was completed`, fate.completed);
    }
    if (fate.written !== 'yes' || seen || fate.removed || fate.leased) return;
    this.#say(`${unique} was acknowledged and is lost`, writer);
  }

  #say(message: string, operation: Operation): void {
    this.violations.push({ checker: 'conservation', message, operations: [operation.id] });
  }
}

/** Every written tuple still exists, or was received, completed, deleted or has expired. */
export const conservation: Checker = {
  name: 'conservation',
  check: (history) => new Conservation(history).run(),
};

/**
 * I1: an application receives a tuple only after the session or the claim of each earlier receiver
 * has ended. The tokens of a tuple's claims increase.
 */
export const handOver: Checker = {
  name: 'hand-over',
  check(history) {
    const violations: Violation[] = [];
    const receipts = new Map<number, { operation: Operation; found: FoundJson }[]>();
    for (const operation of history.operations) {
      const ended = sessionEndOf(history, operation);
      const received = [...receivedBy(operation), ...claimedBy(operation)];
      if (received.length > 0 && receivedAt(history, operation) > ended) {
        const message = `${operation.process} received a tuple after its session had ended`;
        violations.push({ checker: 'hand-over', message, operations: [operation.id] });
      }
      for (const found of received) {
        const list = receipts.get(found.id);
        if (list === undefined) receipts.set(found.id, [{ operation, found }]);
        else list.push({ operation, found });
      }
    }
    for (const [id, list] of receipts) {
      // A claim can be answered after its timeout, when another worker already has the tuple.
      list.sort(
        (left, right) =>
          left.found.deliveries - right.found.deliveries ||
          left.operation.completed - right.operation.completed,
      );
      for (const [at, later] of list.entries()) {
        for (const earlier of list.slice(0, at)) {
          const ended = heldUntil(history, earlier.operation, earlier.found);
          const same =
            earlier.found.deliveries === later.found.deliveries ||
            (later.found.state === 'claimed' && earlier.found.revision >= later.found.revision);
          if (!same && ended <= later.operation.completed) continue;
          const message = `tuple ${id} (${uniqueOf(later.found.tuple)}) was handed to both ${earlier.operation.process} and ${later.operation.process}`;
          const operations = [earlier.operation.id, later.operation.id];
          violations.push({ checker: 'hand-over', message, operations });
        }
      }
    }
    return violations;
  },
};
