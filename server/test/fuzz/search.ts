/** Decides which calls to send: it explores all RPCs, pushes calls to their limits, and breeds costly sequences. */
import type { Prng } from '../prng.ts';
import { type Call, replaced, type Spot, spots } from './call.ts';
import type { FuzzCaller, Outcome } from './caller.ts';
import { CallGenerator, opening } from './generator.ts';
import { Grower, isSendable } from './grower.ts';
import type { FuzzedNodes } from './nodes.ts';
import { type Field, fieldsBelow, messages, type Rpc, rpcs } from './schema.ts';

/** Number of small calls at a time. Large ones run alone, so that their cost is known. */
const callers = 16;
/** A split by hand stays for an hour, and each partition makes all later rounds slower. */
const partitionsMax = 8;
/** Maximum number of calls in a sequence. */
const sequenceMax = 24;
/** Maximum number of tries to add a field to one call. */
const additionsMax = 80;
/** Enough elements that their bytes stand out from heartbeats. */
const sampleLength = 50;
/** An RPC that is not accepted in this many rounds counts as not covered. */
const coverRoundsMax = 30;
/** Each RPC once for each few fields that it has, because more fields need more calls. */
const ordinary = rpcs
  .filter((rpc) => !rpc.isAdministrative)
  .flatMap((rpc) =>
    Array<Rpc>(Math.ceil(Math.min(fieldsBelow(rpc.path).length, 40) / 4)).fill(rpc),
  );
/** The RPCs with a list of messages. Streams only carry the same messages again, and are slower to try. */
const bulky = [...new Set(ordinary)].filter(({ path }) => {
  const [request, ...others] = fieldsBelow(path);
  return (
    !request?.isRepeated && others.some((field) => field.isRepeated && messages.has(field.type))
  );
});
const administrative = rpcs.filter((rpc) => rpc.isAdministrative);

/** The costliest find for each RPC. One list for all would soon have only variants of one call. */
class Records<Find> {
  readonly #best = new Map<Rpc, { readonly find: Find; score: number }>();

  offer(rpc: Rpc, find: Find, score: number): void {
    if (score > (this.#best.get(rpc)?.score ?? 0)) this.#best.set(rpc, { find, score });
  }

  /** Picks in proportion to the scores. A score fades with use, so that a dead end or an outlier gives way. */
  pick(random: Prng): Find | undefined {
    const all = [...this.#best.values()];
    let rest = (all.reduce((sum, { score }) => sum + score, 0) * random.uint32()) / 2 ** 32;
    for (const each of all) {
      rest -= each.score;
      if (rest > 0) continue;
      each.score *= 0.7;
      return each.find;
    }
    return undefined;
  }
}

export class FuzzSearch {
  readonly #random: Prng;
  readonly #caller: FuzzCaller;
  readonly #nodes: FuzzedNodes;
  readonly #endMs: number;
  readonly #generator: CallGenerator;
  readonly #grower: Grower;
  /** Lists whose elements become larger on their way to the log. */
  readonly #expanding = new Records<{ call: Call; list: Spot }>();
  /** Sequences whose last call is costly. */
  readonly #costly = {
    cpuMs: new Records<readonly Call[]>(),
    work: new Records<readonly Call[]>(),
  };
  /** How long each strategy has run, in ms. */
  readonly #strategies = [
    { share: 2, usedMs: 0, run: () => this.#survey() },
    { share: 4, usedMs: 0, run: () => this.#pushSome() },
    { share: 2, usedMs: 0, run: () => this.#explore() },
    { share: 2, usedMs: 0, run: () => this.#breed() },
  ];

  constructor(random: Prng, caller: FuzzCaller, nodes: FuzzedNodes, endMs: number) {
    this.#endMs = endMs;
    this.#random = random;
    this.#caller = caller;
    this.#nodes = nodes;
    this.#generator = new CallGenerator(random, () => caller.answers);
    this.#grower = new Grower(random, (call) => this.#send(call));
  }

  get hasTime(): boolean {
    return performance.now() < this.#endMs;
  }

  /** Runs one round of the strategy that is furthest behind its share of the time. */
  async round(): Promise<void> {
    const strategy = this.#strategies.reduce((one, other) =>
      other.usedMs / other.share < one.usedMs / one.share ? other : one,
    );
    const beganMs = performance.now();
    await this.#beginRound();
    await strategy.run();
    strategy.usedMs += performance.now() - beganMs;
  }

  /** Tries the RPCs that were not accepted yet. It counts rounds and not time, so a slow machine covers as much. */
  async cover(): Promise<void> {
    for (let round = 0; round < coverRoundsMax; round += 1) {
      const missing = rpcs.filter((rpc) => this.#caller.counts.get(rpc)?.accepted === 0);
      if (missing.length === 0) return;
      await this.#beginRound();
      await Promise.all(missing.map((rpc) => rpc.isAdministrative || this.#valid(rpc)));
      for (const rpc of missing) if (rpc.isAdministrative) await this.#valid(rpc);
    }
  }

  /** Only few requests get a cursor, so the RPCs that have one need more calls than the others. */
  async followCursors(): Promise<void> {
    await this.#beginRound();
    for (const rpc of rpcs.filter(
      ({ hasCursor, isAdministrative }) => hasCursor && !isAdministrative,
    ))
      await Promise.all(Array.from({ length: 48 }, () => this.#attempt(this.#generator.call(rpc))));
  }

  async #beginRound(): Promise<void> {
    await this.#caller.beginRound();
    for (const call of opening) await this.#send(call);
  }

  async #send(call: Call): Promise<Outcome> {
    const outcome = await this.#caller.send(call);
    if (outcome.isAccepted) this.#generator.learn(call, outcome.answered);
    return outcome;
  }

  /** Sends a call, repairs it if it is rejected, and follows its cursor. Returns what was not rejected. */
  async #attempt(first: Call): Promise<Call | undefined> {
    let call = first;
    for (let tries = 0; tries < 4 && isSendable(call); tries += 1) {
      const { failure, answered } = await this.#send(call);
      if (failure === undefined) {
        const next = this.#generator.followUp(call, answered);
        if (next !== undefined) await this.#send(next);
        return call;
      }
      call = this.#generator.repair(call, failure.metadata.get('field') ?? '');
    }
    return undefined;
  }

  async #valid(rpc: Rpc): Promise<Call | undefined> {
    for (let tries = 0; tries < 8; tries += 1) {
      const call = await this.#attempt(this.#generator.call(rpc));
      if (call !== undefined) return call;
    }
    return undefined;
  }

  /** Many small calls at once, and a few malformed ones. Then again, beside an administrative call. */
  async #explore(): Promise<void> {
    const random = this.#random;
    const some = (count: number) =>
      Array.from({ length: callers }, async () => {
        for (let each = 0; each < count; each += 1) {
          const call = this.#generator.mutate(this.#generator.call(random.pick(ordinary)));
          await this.#attempt(call);
          if (random.chance(1, 8)) await this.#caller.send({ ...call, damage: random.uint32() });
        }
      });
    await Promise.all(some(12));
    await Promise.all([...some(1), this.#administer(random.pick(administrative))]);
  }

  async #administer(rpc: Rpc): Promise<void> {
    const isSplit = rpc.name === 'SplitPartition';
    if (isSplit && this.#nodes.partitions >= partitionsMax) return;
    const call = await this.#valid(rpc);
    if (call !== undefined && !isSplit) await this.#push(await this.#complete(call), []);
  }

  /** Sets each field that the server accepts beside the others, and makes the names as long as they can be. */
  async #complete(first: Call): Promise<Call> {
    let call = first;
    const tried: Field[] = [];
    while (tried.length < additionsMax) {
      const present = spots(call.parts).map(({ part }) => part.field);
      const isOpen = (field: Field): boolean =>
        !present.includes(field) && tried.filter((each) => each === field).length < 8;
      const open = this.#generator.additions(call).filter(({ field }) => isOpen(field));
      if (open.length === 0) break;
      const { field, make } = this.#random.pick(open);
      tried.push(field);
      const larger = make();
      if (!(await this.#send(larger)).rejection) call = larger;
    }
    return this.#grower.growNames(call);
  }

  /** Completes a call of each bulky RPC, and measures with a few elements what each of its lists adds to the log. */
  async #survey(): Promise<void> {
    const completed = bulky.map(async (rpc) => {
      const call = await this.#valid(rpc);
      return call === undefined ? [] : this.#complete(call);
    });
    const calls = (await Promise.all(completed)).flat();
    await this.#beginRound();
    for (const call of calls) {
      for (const list of spots(call.parts)) {
        if (list.isData || !list.part.field.isRepeated || list.path.length === 1) continue;
        await this.#sample(replaced(call, list, { ...list.part, times: sampleLength }));
      }
    }
  }

  /** Measures a call with one longer list. It needs a repair if a field is valid in only one element. */
  async #sample(first: Call): Promise<void> {
    let call = first;
    for (let tries = 0; tries < 6; tries += 1) {
      const list = spots(call.parts).find(({ part }) => part.times === sampleLength);
      if (list === undefined) return;
      const { cost, rejection } = await this.#send(call);
      if (!rejection) return this.#expanding.offer(call.rpc, { call, list }, cost.addedBytes);
      call = this.#generator.repair(call, rejection.metadata.get('field') ?? '');
    }
  }

  /** Pushes calls that expand, and then any call, which meets what they have stored. */
  async #pushSome(): Promise<void> {
    const sequence: Call[] = [];
    for (let each = 0; each < 3 && this.hasTime; each += 1) {
      const known = this.#expanding.pick(this.#random);
      if (known) await this.#push(await this.#grower.growList(known.call, known.list), sequence);
    }
    const call = await this.#valid(this.#random.pick(ordinary));
    if (call !== undefined) await this.#push(await this.#grower.growNames(call), sequence);
  }

  /** Grows a call to several limits at once. */
  async #push(first: Call, sequence: Call[]): Promise<void> {
    if (!this.hasTime) return;
    let call = await this.#grower.growList(first);
    while (this.#random.chance(1, 3)) call = await this.#grower.growList(call);
    const filled = await this.#grower.fill(call);
    await this.#record(this.#random.pick([call, filled]), sequence);
  }

  /** Sends a call as the next one of a sequence, and keeps the sequence if the call sets a record. */
  async #record(call: Call, sequence: Call[]): Promise<void> {
    const { rpc } = call;
    if (rpc.isAdministrative || !isSendable(call) || !this.hasTime) return;
    const { cost } = await this.#send(call);
    sequence.push(call);
    this.#costly.cpuMs.offer(rpc, [...sequence], cost.cpuMs);
    this.#costly.work.offer(rpc, [...sequence], cost.work);
  }

  /** Runs a changed copy of a costly sequence, and then looks for calls that its state makes costly. */
  async #breed(): Promise<void> {
    const random = this.#random;
    const pick = () => random.pick(Object.values(this.#costly)).pick(random) ?? [];
    const calls = pick().flatMap((call) => {
      if (random.chance(1, 8)) return [];
      return random.chance(1, 4) ? this.#generator.mutate(call) : call;
    });
    const inserted = random.chance(1, 2) ? calls.slice(0, -1) : pick().slice(-2);
    calls.splice(random.below(calls.length + 1), 0, ...inserted);
    const sequence: Call[] = [];
    for (const call of calls.slice(-sequenceMax)) await this.#record(call, sequence);
    for (let each = 0; each < 20; each += 1)
      await this.#record(this.#generator.call(random.pick(ordinary)), [...sequence]);
  }
}
