/** Limits for each key (semantics 7.8 and 7.9): never more tuples at once, or within a period. */
import { receiptTimesOf } from './groups.ts';
import {
  type Checker,
  type Committed,
  type EventJson,
  type History,
  handOverOf,
  type KeyLimitJson,
  type Violation,
} from './history.ts';
import type { TupleJson } from './values.ts';

/** The limit of a tuple. Undefined if it has none. */
export function limitOf(
  history: History,
  { space, tuple }: { readonly space: string; readonly tuple: TupleJson },
): KeyLimitJson | undefined {
  const limit = history.spaces.get(space)?.keyLimit;
  return limit?.tag === tuple[0] ? limit : undefined;
}

function groupOf(space: string, { fields }: KeyLimitJson, tuple: TupleJson): string {
  return JSON.stringify([space, ...fields.map((field) => tuple[field])]);
}

/** The key of a tuple that has a limit. Otherwise undefined. */
export function limitedKeyOf(
  history: History,
  job: { readonly space: string; readonly tuple: TupleJson },
): string | undefined {
  const limit = limitOf(history, job);
  return limit && `limit ${groupOf(job.space, limit, job.tuple)}`;
}

class LimitGroup {
  /** The tuples that clients may have, after their last event. */
  readonly held = new Map<number, EventJson>();
  readonly takes: Committed[] = [];
}

class Limits {
  readonly #history: History;
  readonly #receipts: ReadonlyMap<string, number>;
  readonly #groups = new Map<string, LimitGroup>();
  readonly violations: Violation[] = [];

  constructor(history: History) {
    this.#history = history;
    this.#receipts = receiptTimesOf(history);
  }

  run(): readonly Violation[] {
    for (const events of this.#history.committed?.values() ?? []) {
      for (const committed of events) this.#enter(committed);
    }
    return this.violations;
  }

  #enter(committed: Committed): void {
    const { event, time } = committed;
    const limit = limitOf(this.#history, event);
    if (limit === undefined) return;
    const name = groupOf(event.space, limit, event.tuple);
    const group = this.#groups.get(name) ?? new LimitGroup();
    this.#groups.set(name, group);
    const { held, takes } = group;
    const before = held.get(event.id);
    held.delete(event.id);
    // A tuple that never reached its client uses no rate.
    if (event.kind === 'RETURNED' && before && !this.#receipts.has(handOverOf(before))) {
      const at = takes.findIndex((each) => each.event === before);
      takes.splice(at, 1);
    }
    if (event.kind !== 'TAKEN' && event.kind !== 'CLAIMED') return;
    // No event shows when the client has acknowledged a tuple.
    for (const [id, other] of held) {
      const receipt = this.#receipts.get(handOverOf(other)) ?? Number.POSITIVE_INFINITY;
      if (other.kind === 'TAKEN' && receipt <= time) held.delete(id);
    }
    held.set(event.id, event);
    if (held.size > limit.atOnce)
      this.#say(`clients had ${held.size} tuples of ${name} at once, limit ${limit.atOnce}`);
    takes.push(committed);
    const recent = takes.filter((each) => each.event.atMs > event.atMs - limit.perMs).length;
    if (recent > limit.max)
      this.#say(
        `${recent} tuples of ${name} were taken within ${limit.perMs} ms, limit ${limit.max}`,
      );
  }

  #say(message: string): void {
    this.violations.push({ checker: 'key-limits', message, operations: [] });
  }
}

export const keyLimits: Checker = {
  name: 'key-limits',
  check: (history) => new Limits(history).run(),
};
