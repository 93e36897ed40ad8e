/** Deliberate bugs of claims, delays, definitions and outbox messages. See table.ts. */
import { type Edit, type Mutant, tested } from './table.ts';

const settle = 'server/dist/src/core/partition/settle.js';
const life = 'server/dist/src/core/partition/jobs/job-life.js';
const job = 'server/dist/src/core/partition/jobs/job.js';
const outbox = 'server/dist/src/core/partition/tuples/outbox.js';
const queue = 'server/dist/src/core/partition-leader/search/job-queues/queue.js';
const queuesOfLeader = 'server/dist/src/core/partition-leader/search/job-queues/queues.js';
const keyed = 'server/dist/src/core/partition/grid/key-checks.js';
const snapshot = 'server/dist/src/core/partition/snapshot/snapshot.js';
const items = 'server/dist/src/core/partition/snapshot/snapshot-items.js';
const outboxMessages = 'server/dist/src/core/partition-leader/tuples/outbox-delivery.js';

function several(name: string, ...edits: readonly Edit[]): Mutant {
  return { name, edits };
}

function one(name: string, file: string, find: string, replace: string): Mutant {
  return several(name, { file, find, replace });
}

const ends: readonly Mutant[] = [
  one('a stale token is accepted', settle, 'rows.revision(row) === revision && ', ''),
  one('a stale token completes a job', life, ' && tuples.rows.revision(row) === revision', ''),
  several(
    'a claim reuses the token of the previous one',
    {
      file: life,
      find: "tuples.rows.setRevision(row, state.revision);\n    tuples.setState(row, 'claimed'",
      replace: "tuples.setState(row, 'claimed'",
    },
    // A tuple that returns gets a new revision, too.
    {
      file: life,
      find: 'state.tuples.rows.setRevision(row, state.revision);\n    // A job that has become ending',
      replace: '// A job that has become ending',
    },
  ),
  one(
    'a completed tuple returns',
    life,
    'endJob(state, row, finishClaim(state, row));',
    'finishClaim(state, row);\n    releaseJob(state, row);',
  ),
  one(
    'a resent completion fails with a lost claim',
    'server/dist/src/core/partition-leader/transactions/coordinator.js',
    'this.#parts.commit(ready, { operation, prepared, batch });',
    'this.#parts.commit(ready, { prepared, batch });',
  ),
  one('a lost claim counts no failure', life, "if (loss === 'crashed')", 'if (false)'),
  one('claims outlive their session', life, '    loseClaims(state, session);', ''),
  several(
    "a claim without a session ends with its node's session",
    {
      file: life,
      find: 'claim.isDetached ? 0 : claim.session',
      replace: 'claim.session',
    },
    { file: life, find: 'if (claim?.isDetached)', replace: 'if (false)' },
  ),
  one(
    'extending a claim has no effect',
    settle,
    'state.tuples.extend(row, endOf(state.timestampMs, settlement.timeoutMs));',
    '',
  ),
  one(
    'claims do not time out',
    life,
    "tuples.setState(row, 'claimed', endOf(claimedAtMs, timeoutMs));",
    "tuples.setState(row, 'claimed');",
  ),
];

const failures: readonly Mutant[] = [
  one(
    'a tuple is dead one failure too early',
    'server/dist/src/core/partition/jobs/failure-limits.js',
    'failures - crashes) >= max',
    'failures - crashes) >= max - 1',
  ),
  one(
    'a dead tuple is handed out',
    life,
    "tuples.setState(row, 'dead');",
    "tuples.setState(row, 'ready');",
  ),
  one(
    'snapshots omit failures',
    items,
    'const { id, revision, space, slot, writtenAtMs, leaseEndMs, deliveries, place } = row;',
    'row.failures = 0;\n    const { id, revision, space, slot, writtenAtMs, leaseEndMs, deliveries, place } = row;',
  ),
];

const steps: readonly Mutant[] = [
  one(
    'a retry forgets the finished steps',
    life,
    '...job, claim: undefined,',
    '...job, steps: [], claim: undefined,',
  ),
  one('snapshots omit finished steps', job, 'steps: job.steps,', 'steps: [],'),
];

const times: readonly Mutant[] = [
  one('a failed tuple is ready without a delay', life, 'if (retryMs === 0 ||', 'if (true ||'),
  one(
    'a restart forgets the end of a delay',
    items,
    'const isDue = row.dueMs < Number.POSITIVE_INFINITY;',
    'const isDue = false;',
  ),
  one(
    'a restart starts a delay again',
    items,
    'const isDue = row.dueMs < Number.POSITIVE_INFINITY;',
    "if (row.state === 'delayed')\n        row.dueMs += row.dueMs - row.writtenAtMs;\n    const isDue = row.dueMs < Number.POSITIVE_INFINITY;",
  ),
];

const definitions: readonly Mutant[] = [
  one('the second job of an ordered key runs beside the first', queue, 'begun === 0 && ', ''),
  one(
    'a delayed job loses its turn in an ordered key',
    queuesOfLeader,
    "queue.definition.isOrdered ? 'delayed' : 'absent'",
    "false ? 'delayed' : 'absent'",
  ),
  one(
    'running jobs do not count towards the limit of their key',
    queue,
    'freeSlots(perKey, begun)',
    'freeSlots(perKey, key.reserved)',
  ),
  tested(
    'server/dist/src/core/partition-leader/search/test/queues.test.js',
    one(
      'only the first tag of a shared definition has its queue',
      queuesOfLeader,
      '({ definition }) => definition.tags)',
      '({ definition }) => definition.tags.slice(0, 1))',
    ),
  ),
  one(
    'a take ignores that its tag is shared fairly',
    'server/dist/src/core/partition-leader/search/job-queues/queue-index.js',
    'definition.isFair ? byShare : byAge',
    'byAge',
  ),
  one(
    'running jobs do not count towards a total limit',
    queue,
    'begun = this.reserved.size + this.#running',
    'begun = this.reserved.size',
  ),
  one(
    'a new leader forgets the recent takes of a rate',
    queuesOfLeader,
    'this.#context = context;',
    'this.#context = context;\n        for (const { takes } of context.state.definitions.all()) takes.forget(Infinity, Infinity);',
  ),
  one(
    'a new definition forgets the recent takes of a rate',
    'server/dist/src/core/partition/grid/definition-table.js',
    'this.#takesAfter(before, definition)',
    'new RecentTakes()',
  ),
  one(
    'a write ignores a unique key',
    keyed,
    'const row = key.keys.rowWith(key.bytes);',
    'const row = noRow;',
  ),
];

const elsewhere: readonly Mutant[] = [
  several(
    'resent outbox messages are applied again',
    {
      file: outboxMessages,
      find: 'number > received',
      replace: 'true',
    },
    {
      file: settle,
      find: 'if (number <= state.outbox.receivedFrom(from))\n            continue;',
      replace: '',
    },
    {
      file: outbox,
      find: "assert(number > this.receivedFrom(partition), 'an outbox message must be written only once');",
      replace: '',
    },
  ),
  one(
    'a confirmation removes one outbox message too many',
    outbox,
    'outboxMessages.filter((outboxMessage) => outboxMessage.number > number)',
    'outboxMessages.filter((outboxMessage) => outboxMessage.number > number + 1)',
  ),
  {
    ...one(
      'lost outbox messages are not resent',
      outboxMessages,
      'delivery.againAtMs = nowMs + askAgainMs * 2 ** Math.min(delivery.sendings, doublingsMax);',
      'delivery.againAtMs = Number.POSITIVE_INFINITY;',
    ),
    // One node loses no messages between its partitions.
    world: 'partition',
  },
  one(
    'a commit is answered before its outbox messages have arrived',
    'server/dist/src/core/partition-leader/tuples/change-proposer.js',
    "if (result?.kind === 'committed' && result.outboxMessages.length > 0)",
    'if (false)',
  ),
  one('snapshots omit the outbox', snapshot, '[...outboxMessageItems(state)]', '[]'),
  {
    ...one(
      'snapshots omit the numbers of received outbox messages',
      items,
      '...state.outbox.numbers(),',
      '...state.outbox.numbers(),\n        received: [],',
    ),
    // On a single node, an outbox message is confirmed before its receiver has written a snapshot.
    world: 'partition',
    test: 'server/dist/src/core/partition/splits/test/splits.test.js',
  },
  one(
    'snapshots omit the numbers of sent outbox messages',
    items,
    '...state.outbox.numbers(),',
    '...state.outbox.numbers(),\n        sent: [],',
  ),
];

/** All mutants of this file. */
export const claimMutants: readonly Mutant[] = [
  ...ends,
  ...failures,
  ...steps,
  ...times,
  ...definitions,
  ...elsewhere,
];
