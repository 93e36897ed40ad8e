/** Deliberate bugs in wait queues, by their rules in docs/reference/protocol.md. See table.ts. */
import { leader, partition } from './shop-table.ts';
import type { Mutant } from './table.ts';

const queue = `${leader}/wait-queue/wait-queue.js`;
const reservations = `${leader}/wait-queue/reservations.js`;
const turns = `${leader}/waiting-transactions/turns.js`;
const keptTurns = `${leader}/waiting-transactions/kept-turns.js`;
const transactions = `${leader}/waiting-transactions/waiting-transactions.js`;
const jobWaiters = `${leader}/waiting-transactions/job-waiters.js`;
const windows = `${leader}/waiting-transactions/reader-windows.js`;
const groups = `${leader}/waiting-transactions/stalled-worker-groups.js`;
const finishStep = 'server/dist/src/node/calls/router/procedures/finish-step.js';

function one(name: string, file: string, find: string, replace: string): Mutant {
  return { name, world: 'cluster', profile: 'waiting', edits: [{ file, find, replace }] };
}

export const waitingMutants: readonly Mutant[] = [
  one('Q1: a waiting job loses its priority', jobWaiters, 'priority: urgency,\n', 'priority: 0,\n'),
  one(
    'Q1: a waiting call goes before older jobs',
    `${leader}/waiting-transactions/call-waiters.js`,
    'place?.sinceMs ??',
    '0 ??',
  ),
  one('Q1: fair keys do not take turns', transactions, 'entering.fairKey !== undefined', 'false'),
  one('Q2: a woken waiter gets no reservation', turns, '!this.#groups.isStalled(waiter)', 'false'),
  one(
    'Q2: a woken increment reserves no amount',
    turns,
    'this.#context.amounts.count(amount, by);',
    ';',
  ),
  one(
    'Q3: a newcomer passes the waiters of a record',
    transactions,
    'isPromised(visitor, row, request) {',
    'isPromised(visitor, row, request) { return false;',
  ),
  one(
    'Q3: an earlier waiter leaves a later one its reservation',
    reservations,
    'if (waiter === undefined || isServed)',
    'if (waiter !== undefined) return true;\n        if (waiter === undefined)',
  ),
  one('Q4: a delivery wakes all readers', windows, 'window.readers >= window.size', 'false'),
  one('Q4: the window of readers never grows', windows, 'window.size + unchangedGrowth', '1'),
  one('Q5: the reservation of a job never lapses', groups, 'group.dueMs > nowMs', 'true'),
  one('Q5: each job of a dead worker lapses alone', jobWaiters, 'group,\n', 'group: undefined,\n'),
  one(
    'Q6: small requests pass a large one at a strict thing',
    queue,
    '!definitions.hasStrict(tuples.rows.space(row))',
    'true',
  ),
  one(
    'Q6: a waiter that leaves does not free what it has blocked',
    queue,
    'this.#context.freed.push(tuple);',
    ';',
  ),
  one('Q7: a transaction keeps no turn', transactions, 'entering.kept ?? []', '[]'),
  one('Q7: a kept turn never ends', keptTurns, 'keepsFactor * firstMs * needs.length', 'Infinity'),
  one(
    'Q8: a waiter with a need ignores its other reads',
    transactions,
    'reads.length > 0',
    '!waiter.need',
  ),
  one(
    'Q8: only the first waiter of a change runs again',
    `${leader}/waiting-transactions/reruns.js`,
    'waiters = new Set([first, ...all])',
    'waiters = new Set([first])',
  ),
  one(
    'Q9: a waiter that blocks others never runs again',
    transactions,
    'this.#periodic.tick();',
    ';',
  ),
  one('A1: a new leader ignores the waits in its log', jobWaiters, 'waits.all().reverse()', '[]'),
  one(
    'A1: a split gives its child no waits',
    `${partition}/splits/division.js`,
    'child.waits.add(wait);',
    ';',
  ),
  one(
    'A1: a parent does not forward a wait',
    `${partition}/splits/forward.js`,
    'send(split, message, message);',
    ';',
  ),
  one(
    'A1: a waiting call does not follow a split',
    `${leader}/splits/layout-checks.js`,
    'message.waits && message.place !== undefined',
    'false',
  ),
  one('A2: a lost WAKE is not repeated', jobWaiters, 'wake.againAtMs <= nowMs', 'false'),
  one(
    'A2: a job that is released unstarted loses its turn',
    `${partition}/jobs/job-life.js`,
    'isPostponed || retryMs > 0',
    'true',
  ),
  one('A3: a step leaves its matches', finishStep, '[claim, ...takes]', '[claim]'),
  one(
    'A3: a timeout beats a match',
    finishStep,
    'isEnough = tuples.length === need.count',
    'isEnough = !hasTimedOut && tuples.length === need.count',
  ),
];
