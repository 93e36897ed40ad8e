/**
 * The space `ledger`, which only atomic calls change. Clients move money between purses, append numbered items to
 * a list, and consume these by range. Each tuple is `[tag, key, label, number]`. DESIGN.md lists the rules.
 */
import { decodeTuple, encodeTemplate, encodeValue, fieldPaths, type Value } from '@tuplet/proto';
import { plainDefinition } from '../../src/core/partition/definitions/definition.ts';
import type { Assignment, Statement } from '../../src/schema/gen/log.ts';
import type { AtomicResult } from '../../src/schema/gen/results.ts';
import { statement } from '../../src/schema/test/testing-atomic.ts';
import { Prng } from '../../test/prng.ts';
import type { ShopPlace } from './shop.ts';
import type { ShopClients } from './workflows.ts';

/** What runs with a shop must reach. */
export const ledgerPaths: readonly string[] = [
  'a transfer was committed',
  'a transfer met a changed purse',
  'a range consumed several items',
];

const space = { name: 'ledger' };
const request = { space, operation: undefined };
const tags = ['purse', 'item', 'last'];
const pursesCount = 4;
/** The first field of the index. It is too long for the stub of a tuple that is in a file. */
const label = '.'.repeat(200);
const fields = 4;

export class LedgerClients {
  readonly #place: ShopPlace;
  readonly #clients: ShopClients;
  readonly #random: Prng;
  /** The numbers of the items that answers have reported as consumed. */
  readonly #consumed = new Set<number>();
  /** The highest number that an answer has reported as appended. */
  #appended = 0;
  #isDefined = false;

  constructor(place: ShopPlace, clients: ShopClients) {
    this.#place = place;
    this.#clients = clients;
    this.#random = new Prng(place.seed, 'ledger');
    // The other checkers cannot judge these events.
    place.tap.follow(space.name, () => undefined);
  }

  /** Runs the clients. `repeat` calls a step until the shop closes. */
  run(repeat: (pauseMsMax: number, step: () => unknown) => Promise<void>): Promise<unknown> {
    const use = (pauseMsMax: number, step: () => unknown): Promise<void> =>
      repeat(pauseMsMax, () => this.#isDefined && step());
    return Promise.all([
      repeat(100, () => this.#isDefined || this.#create()),
      ...[1, 2, 3].map(() => use(200, () => this.#transfer())),
      ...[1, 2].map(() => use(200, () => this.#append())),
      ...[1, 2].map(() => use(600, () => this.#consume())),
      use(1_000, () => this.#holdPurse()),
      use(200, () => this.#audit()),
    ]);
  }

  async #create(): Promise<void> {
    const map = this.#place.leaderOf(0)?.map;
    if (map === undefined) return;
    if (map.cluster.space(space.name) === undefined) {
      // With a quota, the leader tries each call first.
      const quota = { tuplesMax: 30, bytesMax: 0, writeRateMax: 0 };
      const sizes = {
        tupleBytesMax: 65_536,
        failuresMax: 0,
        quotas: this.#random.chance(1, 2) ? quota : undefined,
      };
      const settings = { rules: [], tagGroups: [{ tags }], like: undefined, ...sizes };
      map.change({ kind: 'create-space', name: space.name, settings }, () => undefined);
      return;
    }
    this.#place.tap.learn(map.cluster);
    const [key, index] = [fieldPaths.slice(1, 2), fieldPaths.slice(2, 4)];
    const definition = { ...plainDefinition(tags, 1), key, index, isUnique: true };
    const answer = await this.#clients.call({ kind: 'define', space, definition, canChange: true });
    this.#isDefined = answer?.kind === 'definitions';
  }

  /** A purse that does not exist has no money. */
  async #transfer(): Promise<void> {
    const from = this.#random.below(pursesCount);
    const keys = [from, (from + this.#random.between(1, pursesCount - 1)) % pursesCount];
    const read = await this.#call(keys.map((key) => statement('read', ['purse', key], { fields })));
    if (read === undefined) return;
    const amount = this.#random.between(1, 1_000);
    const puts = keys.map((key, at) => {
      const [balance = 0] = numbersOf(read, at);
      const revision = read.tuples.find((each) => each.statement === at)?.revision ?? 0;
      const added = key === from ? -amount : amount;
      return statement('put', ['purse', key, label, balance + added], { revision });
    });
    const { isUnmet } = (await this.#call(puts)) ?? {};
    if (isUnmet !== undefined)
      this.#place.record.count(`a transfer ${isUnmet ? 'met a changed purse' : 'was committed'}`);
  }

  /** Transfers must wait for the claim, which soon times out. */
  async #holdPurse(): Promise<void> {
    const template = encodeTemplate([
      { matchers: [{ kind: 'actual', value: 'purse' }], rest: true },
    ]);
    const claim = { timeoutMs: 100, failuresMax: undefined, detached: true };
    await this.#clients.call({
      kind: 'take',
      ...request,
      template,
      claim,
      max: 1,
      min: 1,
      waitMs: 0,
    });
  }

  async #append(): Promise<void> {
    const result = await this.#call([
      statement('update', ['last', 0], { set: [assign(3, 'same', 1)], fields }),
      statement('put', ['last', 0, label, 0], { ifNone: [0] }),
      statement('put', ['item', null, label, null], {
        computed: [assign(1, 'copy'), assign(3, 'copy')],
        ifAny: [0],
      }),
    ]);
    if (result !== undefined) this.#appended = Math.max(this.#appended, ...numbersOf(result, 0));
  }

  async #consume(): Promise<void> {
    const { record } = this.#place;
    const result = await this.#call([statement('delete', ['item', label], first(3))]);
    const numbers = result === undefined ? [] : numbersOf(result, 0);
    if (numbers.length > 1) record.count('a range consumed several items');
    if (numbers.some((each, at) => this.#consumed.has(each) || each - at !== numbers[0]))
      record.say('list', `a call consumed the items ${numbers} again, or out of order`);
    for (const each of numbers) this.#consumed.add(each);
  }

  async #audit(): Promise<void> {
    const { record } = this.#place;
    const [appended, consumed] = [this.#appended, Math.max(0, ...this.#consumed)];
    const result = await this.#call([
      statement('read', ['purse'], first(2 * pursesCount)),
      statement('read', ['last', 0], { fields }),
      statement('read', ['item'], first(1)),
      statement('count', ['item'], { ...first(0), fields: 0 }),
      statement('count', ['purse'], { ...first(0), fields: 0 }),
    ]);
    if (result === undefined) return;
    const balances = numbersOf(result, 0);
    // A read leaves out a purse that is on its way back from a closed take.
    const hasAll = balances.length === result.counts[4];
    if (hasAll && balances.reduce((sum, each) => sum + each, 0) !== 0)
      record.say('money', `the purses have ${balances}, but their sum must be 0`);
    const [last = 0] = numbersOf(result, 1);
    const [oldest = last + 1] = numbersOf(result, 2);
    const count = result.counts[3];
    if (count !== last + 1 - oldest || last < appended || oldest <= consumed)
      record.say(
        'list',
        `the list has ${count} items from ${oldest} to ${last}, after ${appended} was appended and ${consumed} consumed`,
      );
  }

  /** Undefined if the call fails. */
  async #call(statements: readonly Statement[]): Promise<AtomicResult | undefined> {
    const isWork = this.#random.chance(1, 4);
    const answer = await this.#clients.call({ kind: 'atomic', ...request, statements, isWork });
    return answer?.kind === 'atomic' ? answer : undefined;
  }
}

/** Selects and returns the first tuples of a range. */
function first(limit: number): Partial<Statement> {
  return { range: { from: undefined, to: undefined, isDescending: false, skip: 0, limit }, fields };
}

/** A copy comes from the number of the first statement's tuple. */
function assign(field: number, source: Assignment['source'], plus?: Value): Assignment {
  const value = plus === undefined ? undefined : encodeValue(plus);
  return { field, source, value, statement: 0, copiedField: 3 };
}

function numbersOf({ tuples }: AtomicResult, position: number): number[] {
  return tuples
    .filter((each) => each.statement === position)
    .map(({ bytes }) => Number(decodeTuple(bytes)[3]));
}
