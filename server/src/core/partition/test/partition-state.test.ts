import { deepStrictEqual, strictEqual } from 'node:assert';
import { env } from 'node:process';
import test from 'ava';
import * as fc from 'fast-check';
import type { LogIndex, Sequence, SpaceId, TupleId } from '../../../base/ids.ts';
import type { Entry, Operation, SessionOperation } from '../../../schema/gen/log.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import { described } from '../jobs/describe-tuples.ts';
import { PartitionState } from '../partition-state.ts';
import { SnapshotCut } from '../snapshot/snapshot.ts';
import { stateHashOf } from '../snapshot/state-hash.ts';
import { ComparisonMeter } from '../store/comparison-meter.ts';
import type { Row } from '../store/rows.ts';
import { WorkMeter } from '../store/work-meter.ts';
import { comparable, loadState, resultIn } from './testing-driver.ts';
import { readEvents } from './testing-events.ts';
import {
  type Choice,
  choices,
  entryOf,
  testLimits,
  testPartition,
  testRequests,
  testSequences,
  testSessions,
  testSpaces,
  testUsers,
} from './testing-history.ts';
import { StateModel } from './testing-model.ts';

const { TUPLET_SPACE_RUNS = '120' } = env;
const numRuns = Number(TUPLET_SPACE_RUNS);
const limits = { ...testLimits, eventBytesMax: 1e9, batchBytesMax: 1e9 };

/** Compares everything that is visible of a space with the model. */
function compare(state: PartitionState, model: StateModel): void {
  strictEqual(state.appliedIndex, model.index);
  strictEqual(state.timestampMs, model.timestampMs);
  for (const id of testSpaces) compareLists(state, model, id);
  for (const [id, tuple] of model.tuples) {
    const row = state.tuples.rowOf(id);
    deepStrictEqual(state.tuples.stored(row), model.stored(id));
    deepStrictEqual(Buffer.from(state.tuples.bytesOf(row)), Buffer.from(tuple.bytes));
    strictEqual(state.tuples.rows.space(row), tuple.space);
    strictEqual(state.tuples.rows.slot(row), tuple.slot);
  }
  const timed = [...model.tuples.values()].map((tuple) => {
    const { id, state, leaseEndMs = Infinity, dueMs } = tuple;
    if (state === 'handed') return { id, endMs: Infinity };
    if (state === 'claimed') return { id, endMs: dueMs };
    return { id, endMs: state === 'delayed' ? Math.min(leaseEndMs, dueMs) : leaseEndMs };
  });
  strictEqual(
    state.tuples.deadlines.nextMs,
    Math.min(Infinity, ...timed.map(({ endMs }) => endMs)),
  );
  const over = timed.filter(({ endMs }) => endMs <= model.timestampMs).map(({ id }) => id);
  const expired = state.expiredRows(model.timestampMs);
  if (over.length <= limits.batchTuplesMax) deepStrictEqual(new Set(expired), new Set(over));
  for (const { id, state: tupleState, claim, reasons, dueMs, steps } of model.tuples.values()) {
    const { job } = described(state, state.tuples.rowOf(id));
    strictEqual(job?.session, claim?.session || undefined);
    strictEqual(job?.claimedAtMs !== undefined, tupleState === 'claimed');
    strictEqual(job?.dueMs ?? Infinity, dueMs);
    deepStrictEqual(job?.reasons ?? [], reasons);
    deepStrictEqual(comparable(job?.steps ?? []), comparable(steps));
  }
  const outboxMessages = state.outbox.receivers().flatMap((to) => state.outbox.to(to));
  deepStrictEqual(
    outboxMessages.map(({ number, resolution }) => [number, comparable(resolution)]),
    model.outbox
      .toSorted((a, b) => a.to - b.to || a.number - b.number)
      .map(({ number, resolution }) => [number, comparable(resolution)]),
  );
  deepStrictEqual(
    state.intents.all().map(({ attempt }) => JSON.stringify(attempt)),
    [...model.intents.keys()],
  );
  compareSessions(state, model);
  compareHistory(state, model);
}

/** Applies the next entry to both, and compares the outcomes. The model does not say which intent is in the way. */
function applyBoth(state: PartitionState, model: StateModel, entry: Entry): void {
  const index = (state.appliedIndex + 1) as LogIndex;
  const outcome = state.apply(index, entry);
  deepStrictEqual(
    outcome.kind === 'miss' ? { kind: 'miss' } : comparable(outcome),
    comparable(model.apply(index, entry)),
  );
}

function compareLists(state: PartitionState, model: StateModel, id: SpaceId): void {
  const all: TupleId[] = [];
  for (let row = state.tuples.oldest(id); row >= 0; row = state.tuples.rows.next(row))
    all.push(state.tuples.idOf(row));
  deepStrictEqual(all, model.listed(id));
  const ready: TupleId[] = [];
  for (let row = state.tuples.oldestReady(id); row >= 0; row = state.tuples.nextReady(row)) {
    ready.push(state.tuples.idOf(row));
  }
  deepStrictEqual(ready, model.listed(id, 'ready'));
  for (const [tupleState, count] of Object.entries(state.tuples.counts(id)))
    strictEqual(count, model.listed(id, tupleState as TupleState).length);
}

function compareSessions(state: PartitionState, model: StateModel): void {
  for (const session of testSessions) {
    const expected = model.known.has(session)
      ? 'known'
      : model.ended.has(session)
        ? 'ended'
        : 'unknown';
    strictEqual(state.sessions.state(session), expected);
    const home = state.sessions.home(session);
    const seen = home && {
      leaseMs: home.leaseMs,
      name: home.name,
      owner: home.owner,
      state: home.state,
    };
    deepStrictEqual(seen, model.home.get(session));
    for (const sequence of testSequences) {
      const operation: SessionOperation = {
        kind: 'session',
        session,
        sequence,
        lowWatermark: 1 as Sequence,
      };
      compareOperation(state, model, operation);
      strictEqual(state.sessions.admit(operation), model.admit(operation));
    }
  }
  for (const requestId of testRequests) {
    for (const user of testUsers) {
      for (const id of testSpaces)
        compareOperation(state, model, { kind: 'request', requestId, space: id, user });
    }
  }
}

function compareOperation(state: PartitionState, model: StateModel, operation: Operation): void {
  deepStrictEqual(comparable(resultIn(state, operation)), comparable(model.result(operation)));
}

function compareHistory(state: PartitionState, model: StateModel): void {
  const events = readEvents(state.eventLog, state.eventLog.cutPlace, 1e6, 1e9);
  deepStrictEqual(events, model.events);
}

/** An observer that builds a copy of the state from its notifications. */
function mirror(state: PartitionState): { ready: Map<Row, TupleId>; present: Map<Row, string> } {
  const heard = { ready: new Map<Row, TupleId>(), present: new Map<Row, string>() };
  const text = (row: Row) =>
    `${state.tuples.idOf(row)} ${Buffer.from(state.tuples.bytesOf(row)).toString('hex')}`;
  state.tuples.observers.add({
    changed: (row) => {
      heard.present.set(row, text(row));
      if (state.tuples.rows.isReady(row)) heard.ready.set(row, state.tuples.idOf(row));
      else heard.ready.delete(row);
    },
    renewed: (row) => strictEqual(heard.ready.has(row), state.tuples.rows.isReady(row)),
    removed: (row) => {
      strictEqual(heard.present.get(row), text(row));
      heard.present.delete(row);
      heard.ready.delete(row);
    },
  });
  return heard;
}

function behavesLikeModel(history: readonly Choice[]): void {
  const state = new PartitionState({ partition: testPartition, limits });
  const model = new StateModel(testPartition, testLimits);
  const heard = mirror(state);
  for (const choice of history) {
    applyBoth(state, model, entryOf(model, choice));
    if (choice.d % 10 === 0) compare(state, model);
    if (choice.d % 15 === 0) state.verify();
    if (choice.d % 5 === 0) state.tuples.compactSlice(10);
  }
  compare(state, model);
  state.verify();
  deepStrictEqual(
    new Set(heard.ready.values()),
    new Set(testSpaces.flatMap((s) => model.listed(s, 'ready'))),
  );
  strictEqual(heard.present.size, model.tuples.size);
}

test('a space behaves like its model for every command (E1 to E5, T3 to T6)', async (t) => {
  await fc.assert(fc.property(choices(100), behavesLikeModel), { numRuns });
  t.pass();
});

test('jobs with steps behave like their model [5.22, 5.27, 15.6, 15.7, 15.12]', async (t) => {
  await fc.assert(fc.property(choices(150, true), behavesLikeModel), { numRuns });
  t.pass();
});

test.serial('no entry depends on how much its templates read', async (t) => {
  const counted = Object.getOwnPropertyDescriptor(ComparisonMeter.prototype, 'bytes') ?? {};
  let bytes = 0;
  const get = (): number => {
    bytes += 1e9;
    return bytes;
  };
  Object.defineProperty(ComparisonMeter.prototype, 'bytes', { configurable: true, get });
  // The meter would stop the replica, which changes no outcome.
  const { limit } = WorkMeter.prototype;
  WorkMeter.prototype.limit = () => undefined;
  const property = fc.property(choices(100), behavesLikeModel);
  try {
    await fc.assert(property, { numRuns: Math.ceil(numRuns / 10) });
  } finally {
    Object.defineProperty(ComparisonMeter.prototype, 'bytes', counted);
    WorkMeter.prototype.limit = limit;
  }
  t.pass();
});

test('a snapshot that is cut while entries continue equals the state at its index', async (t) => {
  const property = fc.property(
    fc.boolean().chain((isForJobs) => {
      const history = choices(60, isForJobs);
      return fc.tuple(history, history, history);
    }),
    fc.nat({ max: 400 }),
    ([before, during, after], size) => {
      const state = new PartitionState({ partition: testPartition, limits });
      const model = new StateModel(testPartition, testLimits);
      const twin = new StateModel(testPartition, testLimits);
      const during2: { index: LogIndex; entry: ReturnType<typeof entryOf> }[] = [];
      let index = 0;
      const step = (choice: Choice) => {
        index += 1;
        const entry = entryOf(model, choice);
        applyBoth(state, model, entry);
        return { index: index as LogIndex, entry };
      };
      const first = (choice: Choice): void => {
        const { index: at, entry } = step(choice);
        twin.apply(at, entry);
      };
      before.forEach(first);
      const hash = stateHashOf(state);
      const cut = new SnapshotCut(state);
      strictEqual(cut.appliedIndex, index);
      const chunks: Uint8Array[] = [];
      for (const choice of during) {
        during2.push(step(choice));
        const chunk = cut.next(size + 1);
        if (chunk !== undefined) chunks.push(chunk);
        state.tuples.compactSlice(50);
      }
      for (let chunk = cut.next(size + 1); chunk !== undefined; chunk = cut.next(size + 1)) {
        chunks.push(chunk);
      }
      const loaded = loadState(chunks, limits);
      loaded.verify();
      strictEqual(stateHashOf(loaded), hash);
      compare(loaded, twin);
      for (const { entry } of during2) applyBoth(loaded, twin, entry);
      strictEqual(stateHashOf(loaded), stateHashOf(state));
      for (const choice of after) applyBoth(loaded, twin, step(choice).entry);
      compare(loaded, model);
      compare(state, model);
      state.verify();
      loaded.verify();
      strictEqual(stateHashOf(loaded), stateHashOf(state));
    },
  );
  await fc.assert(property, { numRuns: Math.ceil(numRuns / 2) });
  t.pass();
});
