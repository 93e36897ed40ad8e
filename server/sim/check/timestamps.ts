/** The partition's clock, and leases, which depend on it. */
import { type Checker, type History, type Operation, staysOf, type Violation } from './history.ts';

const nsPerMs = 1_000_000;
/** Expiry is visible within 100 ms (semantics 4.27), plus the time of the request. */
const expirySeenMs = 100;

/** Protocol M3: a merge does not correct this difference between two clocks, in ms. */
const mergeSkewMsMax = 30_000;

/** Timestamps never decrease, even across restarts and splits. */
export const timestamps: Checker = {
  name: 'timestamps',
  check(history) {
    const violations: Violation[] = [];
    for (const [partition, events] of history.committed ?? []) {
      let last = 0;
      const merges = mergesOf(history, partition);
      for (const { event } of events) {
        for (; (merges[0] ?? Infinity) <= event.revision; merges.shift()) last -= mergeSkewMsMax;
        if (event.atMs < last) {
          const message = `partition ${partition} revision ${event.revision}: timestamp ${event.atMs} after ${last}`;
          violations.push({ checker: 'timestamps', message, operations: [] });
        }
        last = Math.max(last, event.atMs);
      }
    }
    return violations;
  },
};

/** The revisions at which the keys of a home have returned to a parent, in order. */
function mergesOf(history: History, home: number): number[] {
  const descent: number[] = [];
  return staysOf(history, home).flatMap(({ partition, from }) => {
    const isMerge = descent.at(-2) === partition;
    if (isMerge) descent.pop();
    else descent.push(partition);
    return isMerge ? from : [];
  });
}

interface Lease {
  readonly id: number;
  readonly leaseMs: number;
  readonly from: Operation;
}

/** The leases of each tuple. A renewed tuple has several. */
function leasesOf(history: History): Map<number, Lease[]> {
  const leases = new Map<number, Lease[]>();
  const grant = (id: number | undefined, leaseMs: number | undefined, from: Operation): void => {
    if (id === undefined) return;
    const list = leases.get(id) ?? [];
    list.push({ id, leaseMs: leaseMs ?? Number.POSITIVE_INFINITY, from });
    leases.set(id, list);
  };
  for (const operation of history.operations) {
    const { result, arguments: asked, outcome, operation: name } = operation;
    if (name === 'renew') {
      // A renewal with an unknown outcome may count as an endless lease or as none.
      if (outcome === 'ok' ? result.renewed === true : outcome === 'unknown') {
        grant(asked.tupleId, asked.leaseMs, operation);
        if (outcome === 'unknown') grant(asked.tupleId, 0, operation);
      }
    } else if (outcome === 'ok') grant(result.written?.id, asked.leaseMs, operation);
    for (const id of result.ids ?? []) grant(id, asked.leaseMs, operation);
  }
  // If the answer to a write was lost, its lease is unknown, and a renewal may have changed it.
  for (const [id, granted] of leases) {
    if (granted.every(({ from }) => from.outcome !== 'ok')) leases.delete(id);
  }
  return leases;
}

/** Faults that may separate a partition's clock from real time, or delay its answers. */
const clockFaults = new Set([
  'crash',
  'leader changed',
  'restart',
  'node paused',
  'wall clock jumped',
  'clock set',
  'slow sync',
  'disk full',
  'disk error',
  'file damaged',
]);

/** Whether the partitions' clocks followed real time: no restart, jump or pause of the node. */
export function undisturbed(history: History, from: number, to: number): boolean {
  return !history.faults.some(
    (fault) =>
      clockFaults.has(fault.fault) &&
      fault.time + (fault.forMs ?? 0) * nsPerMs >= from - 2_000 * nsPerMs &&
      fault.time <= to,
  );
}

/** The time since which no fault has affected the partitions' clocks. */
export function calmSinceOf(history: History): number {
  return history.faults
    .filter((fault) => clockFaults.has(fault.fault))
    .reduce((last, fault) => Math.max(last, fault.time + (fault.forMs ?? 0) * nsPerMs), 0);
}

function seenTooLate(
  history: History,
  leases: ReadonlyMap<number, readonly Lease[]>,
  violations: Violation[],
): void {
  for (const operation of history.operations) {
    const { operation: name, result, invoked, outcome } = operation;
    if (outcome !== 'ok' || !/^(read|take|claim)/.test(name)) continue;
    for (const found of result.found ?? []) {
      const granted = leases.get(found.id) ?? [];
      const ends = granted.map((lease) => lease.from.completed + lease.leaseMs * nsPerMs);
      const end = Math.max(...ends, 0);
      const begun = Math.min(...granted.map((lease) => lease.from.invoked), invoked);
      // The margin covers a drifting clock: a lease of ten minutes at 200 ppm.
      if (end === 0 || invoked <= end + (expirySeenMs + 120) * nsPerMs) continue;
      if (!undisturbed(history, begun, invoked)) continue;
      const message = `${name} returned tuple ${found.id} ${Math.round((invoked - end) / nsPerMs)} ms after its lease`;
      violations.push({ checker: 'late-expiry', message, operations: [operation.id] });
    }
  }
}

function endedTooEarly(
  history: History,
  leases: ReadonlyMap<number, readonly Lease[]>,
  violations: Violation[],
): void {
  for (const events of history.committed?.values() ?? []) {
    for (const { event, time } of events) {
      if (event.kind !== 'EXPIRED') continue;
      const say = (message: string): void => {
        violations.push({ checker: 'leases', message, operations: [] });
      };
      if (event.leaseEndMs === null) say(`tuple ${event.id} expired without a lease`);
      else if (event.atMs < event.leaseEndMs) {
        say(`tuple ${event.id} expired at ${event.atMs}, before ${event.leaseEndMs}`);
      }
      const granted = leases.get(event.id) ?? [];
      const earliest = Math.min(
        ...granted.map((lease) => lease.from.invoked + lease.leaseMs * nsPerMs),
      );
      const begun = Math.min(...granted.map((lease) => lease.from.invoked));
      // 5 ms: rounding to whole milliseconds, and the drift of the node's clock.
      if (time < earliest - 5 * nsPerMs && undisturbed(history, begun, time)) {
        if (Number.isFinite(earliest)) {
          say(
            `tuple ${event.id} expired ${(earliest - time) / nsPerMs} ms before its lease could be over`,
          );
        }
      }
    }
  }
}

/** At rest, no tuple exists whose lease ended long ago. */
function neverEnded(
  history: History,
  granted: ReadonlyMap<number, readonly Lease[]>,
  violations: Violation[],
): void {
  const calmSince = calmSinceOf(history);
  for (const operation of history.operations) {
    if (operation.operation !== 'survey') continue;
    for (const found of operation.result.found ?? []) {
      // A claimed tuple expires when its claim ends.
      if (found.state === 'claimed') continue;
      const ends = (granted.get(found.id) ?? []).map(
        (lease) => Math.max(lease.from.completed, calmSince) + lease.leaseMs * nsPerMs,
      );
      const end = Math.max(...ends, 0);
      if (end === 0 || operation.invoked <= end + 1_000 * nsPerMs) continue;
      const message = `tuple ${found.id} still exists ${Math.round((operation.invoked - end) / nsPerMs)} ms after its lease`;
      violations.push({ checker: 'leases', message, operations: [operation.id] });
    }
  }
}

/** Expiry is visible within 100 ms if entries are committed at once. */
export const lateExpiry: Checker = {
  name: 'late-expiry',
  check(history) {
    const violations: Violation[] = [];
    seenTooLate(history, leasesOf(history), violations);
    return violations;
  },
};

/** No lease ends early, and at rest none has ended. */
export const leases: Checker = {
  name: 'leases',
  check(history) {
    const violations: Violation[] = [];
    const granted = leasesOf(history);
    endedTooEarly(history, granted, violations);
    neverEnded(history, granted, violations);
    return violations;
  },
};
