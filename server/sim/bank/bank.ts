/** Clients that run transactions in the space `bank`, beside the other clients of a run. */
import { fieldPaths } from '@tuplet/proto';
import type { SpaceId } from '../../src/base/ids.ts';
import { noLimit, plainDefinition } from '../../src/core/partition/grid/definition.ts';
import { described } from '../../src/core/partition/jobs/describe-tuples.ts';
import type { PartitionState } from '../../src/core/partition/partition-state.ts';
import type { Definition } from '../../src/schema/gen/log.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import type { Settings } from '../settings.ts';
import type { ShopPlace } from '../shop/shop.ts';
import { accountTags } from '../workload.ts';
import { itemOf, leaveTags, rivalTags, stockTags } from './books.ts';
import { checkBank } from './checkers.ts';
import {
  audit,
  checkStock,
  compete,
  leave,
  race,
  sell,
  transfer,
  transferAsJob,
} from './records.ts';
import { buy, buyLate, serve, supply } from './seats.ts';
import { space, Teller } from './teller.ts';
import { putDesks, runTrials } from './trials.ts';

/** Longest time for the trials, in ms. */
const trialsMsMax = 300_000;

const programs = [
  ...[transfer, transfer, transfer, race, transferAsJob, audit, compete, leave],
  ...[sell, sell, checkStock, supply, supply, supply, supply, buy, buyLate, serve, serve],
];

function definitions(): readonly Definition[] {
  const keyed = (tag: string) => ({ ...plainDefinition([tag], 1), key: fieldPaths.slice(1, 2) });
  const records = [...accountTags, ...rivalTags, ...stockTags];
  // The programs are older than the last fields, so each put looks for old values to keep.
  const fields = ['key', 'unique', 'amount', 'version', 'padding', 'added'].map((name, at) => ({
    name,
    kind: 0,
    isNullable: at > 0,
    values: [],
  }));
  return [
    ...records.map((tag) => ({ ...keyed(tag), fields, isUnique: true })),
    ...leaveTags.map(keyed),
    ...['coin', 'order'].map((tag) => ({ ...keyed(tag), isOrdered: true })),
    { ...keyed('seat'), perKey: { ...noLimit, max: 2, perMs: 400 } },
  ];
}

export class Bank {
  readonly #place: ShopPlace;
  readonly #teller: Teller;
  readonly #settings: Pick<Settings, 'banks'>;
  #hasOpened = false;

  constructor(place: ShopPlace, settings: Pick<Settings, 'banks' | 'wallJumps'>) {
    this.#place = place;
    this.#settings = settings;
    this.#teller = new Teller(place, !settings.wallJumps);
    place.tap.follow(space.name, (_, event) => this.#teller.books.committed(event));
  }

  /** Starts the clients. Errors are reported as unhandled rejections. */
  open(): void {
    if (this.#settings.banks > 0) void this.#run();
  }

  /** Starts no more calls. */
  close(): void {
    this.#teller.client.isOpen = false;
  }

  /** Continues the run with the trials. Call it when the world is calm, and the calls before `close` have ended. */
  async settle(): Promise<void> {
    const { scheduler, record } = this.#place;
    if (!this.#hasOpened || record.hasFailed) return;
    const { client } = this.#teller;
    client.isOpen = true;
    void runTrials(this.#teller).then(() => this.close());
    await scheduler.run(scheduler.nowUs + trialsMsMax * 1_000, () => !client.isOpen);
    // The last commits can still be on their way.
    await scheduler.run(scheduler.nowUs + 2_000_000);
  }

  /** Call it when a backup begins, and the returned function with the restored partitions. */
  beginSurvey(name: string): (states: Iterable<PartitionState>, id: SpaceId) => StoredTuple[] {
    const { books } = this.#teller;
    const beganAt = books.now();
    return (states, id) => {
      const all: StoredTuple[] = [];
      for (const state of states)
        for (let row = state.tuples.oldest(id); row >= 0; row = state.tuples.rows.next(row))
          if (state.tuples.rows.state(row) !== 'prepared') all.push(described(state, row));
      books.surveys.push({ name, beganAt, endedAt: books.now(), items: all.map(itemOf) });
      return all;
    };
  }

  /** Runs the checkers. Call it at rest. */
  judge(): void {
    const { record, tap } = this.#place;
    const seen = this.#place.seen();
    const id = seen?.map.space(space.name)?.id;
    if (seen === undefined || id === undefined) return;
    const left = this.beginSurvey('final state')(seen.partitions.map(seen.stateOfPartition), id);
    const seat = left.find((tuple) => itemOf(tuple).tag === 'seat');
    const waiting = left.find(({ state }) => state === 'waiting');
    // Q5: the workers have gone, so the queue skips the orders behind one that it has woken.
    const isStalled = left.some(({ job }) => job?.wait?.isWoken && job.wait.need);
    if (seat && waiting && !isStalled)
      record.say('progress', `order ${waiting.id} waits beside seat ${seat.id}`);
    checkBank(this.#teller.books, record, !tap.isBlind);
  }

  async #run(): Promise<void> {
    const teller = this.#teller;
    const { client, random } = teller;
    const define = async (definition: Definition): Promise<void> => {
      const request = { kind: 'define', space, definition, canChange: true } as const;
      while (client.isOpen && (await client.call(request))?.kind !== 'definitions')
        await client.pause(100);
    };
    await Promise.all(definitions().map(define));
    // Later, the quota can leave no room for them.
    this.#hasOpened = (await putDesks(teller, accountTags)).outcome === 'committed';
    const { banks } = this.#settings;
    const lane = () => client.repeat(Math.ceil(400 / banks), () => random.pick(programs)(teller));
    await Promise.all(Array.from({ length: 2 * banks }, lane));
  }
}
