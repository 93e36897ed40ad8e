/** Ordered keys (semantics 7.10): one tuple at a time, the oldest first. */
import {
  type Checker,
  claimedBy,
  type EventJson,
  type FoundJson,
  type History,
  handOverOf,
  receivedBy,
  type SpaceJson,
  type Violation,
} from './history.ts';
import { receivedAt } from './session-ends.ts';
import type { TupleJson } from './values.ts';

/** The group of a tuple. Undefined if it has none. */
export function orderedKeyOf(space: SpaceJson | undefined, tuple: TupleJson): string | undefined {
  const ordered = space?.ordered;
  if (ordered === undefined || tuple[0] !== ordered.tag) return undefined;
  return JSON.stringify([space?.name, ...ordered.fields.map((field) => tuple[field])]);
}

/**
 * By hand-over: when its receiver had the tuple. No event shows when the tuple is gone after that.
 */
export function receiptTimesOf(history: History): ReadonlyMap<string, number> {
  const times = new Map<string, number>();
  for (const { time, found } of history.given.values()) times.set(handOverOf(found), time);
  for (const operation of history.operations) {
    for (const found of receivedBy(operation))
      times.set(handOverOf(found), receivedAt(history, operation));
  }
  return times;
}

/** A tuple of a group, after its last event. */
interface Member {
  readonly event: EventJson;
  /** When it was written or revived. */
  readonly liveSince: number;
}

class Groups {
  readonly #history: History;
  readonly #receipts: ReadonlyMap<string, number>;
  readonly violations: Violation[] = [];

  constructor(history: History) {
    this.#history = history;
    this.#receipts = receiptTimesOf(history);
  }

  run(): readonly Violation[] {
    for (const events of this.#history.committed?.values() ?? []) {
      const groups = new Map<string, Map<number, Member>>();
      for (const { event, time } of events) {
        const group = orderedKeyOf(this.#history.spaces.get(event.space), event.tuple);
        if (group === undefined) continue;
        const members = groups.get(group) ?? new Map<number, Member>();
        groups.set(group, members);
        this.#enter(members, event, time);
      }
    }
    return this.violations;
  }

  #enter(members: Map<number, Member>, event: EventJson, time: number): void {
    const { id, kind } = event;
    if (kind === 'TAKEN' || kind === 'CLAIMED') {
      for (const other of members.values()) {
        if (!this.#holdsUp(other, event, time)) continue;
        const { state: how, id: first } = other.event;
        this.#say(`tuple ${id} was handed out while ${first} of its group was ${how}`);
      }
    }
    const before = members.get(id);
    const wasDead = before?.event.state === 'dead';
    const liveSince = before === undefined || wasDead ? time : before.liveSince;
    const isGone = kind === 'EXPIRED' || kind === 'DELETED' || kind === 'COMPLETED';
    if (isGone) members.delete(id);
    else members.set(id, { event, liveSince });
  }

  /** Whether another tuple of the group must be gone before this one can be handed out. */
  #holdsUp({ event: other, liveSince }: Member, event: EventJson, time: number): boolean {
    const { id } = event;
    if (other.id === id || other.state === 'dead') return false;
    if (other.state === 'claimed') return true;
    if (other.state === 'handed') {
      return (this.#receipts.get(handOverOf(other)) ?? Number.POSITIVE_INFINITY) > time;
    }
    // The leader may have chosen the tuple before an older one was revived.
    const wasRevived = other.kind === 'RETURNED' && liveSince > this.#askedAt(event);
    return other.id < id && !wasRevived;
  }

  /** When the call began that has got a tuple. 0 if it had no answer. */
  #askedAt(event: EventJson): number {
    const isIt = (found: FoundJson): boolean => handOverOf(found) === handOverOf(event);
    const call = this.#history.operations.find((each) =>
      [...receivedBy(each), ...claimedBy(each)].some(isIt),
    );
    return call?.invoked ?? 0;
  }

  #say(message: string): void {
    this.violations.push({ checker: 'groups', message, operations: [] });
  }
}

/** No tuple of an ordered key is handed out while an older one exists, unless that is dead. */
export const groups: Checker = {
  name: 'groups',
  check: (history) => new Groups(history).run(),
};
