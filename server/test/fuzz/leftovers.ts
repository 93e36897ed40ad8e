/** Each kind of thing that outlives a call, and how a client creates many of them. */
import { randomBytes } from 'node:crypto';
import { encodeTemplate, encodeValue, type MatcherSpec } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { type BareClient, methods } from '../gateway/client.ts';
import type { Prng } from '../prng.ts';
import { any, template, tuple } from '../router/bench.ts';

type Request = NonNullable<contract.CallInit['request']>;

const hour = { seconds: 3_600, nanos: 0 };
const patienceMs = 60_000;

/** A client that leaves things behind in its space. */
export class Litterer {
  readonly space: string;
  readonly random: Prng;
  readonly bare: BareClient;
  /** Scales how much a round creates. */
  share = 1;
  #number = 0;

  constructor(space: string, random: Prng, bare: BareClient) {
    this.space = space;
    this.random = random;
    this.bare = bare;
  }

  /** A number that no other call of this client has, so that nothing is shared. */
  next(): number {
    this.#number += 1;
    return this.#number;
  }

  /** About this many items, in a whole round. */
  many<Item>(count: number, make: (at: number) => Item): Item[] {
    return times(Math.ceil(count * this.share), make);
  }

  /** Sends calls, a few in each message, and returns their answers. Throws if one fails. */
  async answers(requests: readonly Request[]): Promise<contract.ReplyResponse[]> {
    const exchange = this.bare.exchange();
    const calls = requests.map((request, at) => ({ callId: at + 1, request }));
    const replies: (contract.ReplyResponse | null)[] = [];
    while (calls.length > 0) {
      const next = calls.splice(0, 100);
      exchange.send(...next);
      replies.push(...(await Promise.all(next.map(({ callId }) => exchange.reply(callId)))));
    }
    exchange.stream.end();
    return replies.map((reply) => {
      if (reply !== null && reply.kind !== 'error') return reply;
      throw new Error(`a call failed: ${reply?.value.message}`);
    });
  }

  /** Sends calls that wait. Resolves when each partition has answered a later call. */
  async leave(requests: readonly Request[]): Promise<void> {
    const exchange = this.bare.exchange();
    const all = [...requests, { kind: 'count', value: { space: this.space } } as const];
    exchange.send(...all.map((request, at) => ({ callId: at + 1, request })));
    await exchange.reply(all.length);
  }

  /** Resolves with the checks of reads in transactions. */
  async checks(requests: readonly Request[]): Promise<Uint8Array[]> {
    const answers = await this.answers(requests);
    return answers.flatMap(({ value }) => ('check' in value ? value.check : []));
  }

  /** Writes jobs, and claims them. */
  async claims(count: number): Promise<contract.ClaimTokenInit[]> {
    const { space, bare } = this;
    const tag = `job ${this.next()}`;
    await bare.call(methods.write, {
      space,
      items: this.many(count, () => ({ tuple: tuple(tag) })),
    });
    const take = { space, template: template(tag), limit: count, claimOptions: { timeout: hour } };
    const { found } = await bare.call(methods.take, take, patienceMs);
    return found.map(({ tupleId, revision }) => ({ tupleId, revision }));
  }

  count(bytes: Uint8Array): Request {
    return { kind: 'count', value: { space: this.space, template: bytes, transaction: {} } };
  }

  wait(kind: 'read' | 'take', bytes: Uint8Array): Request {
    return { kind, value: { space: this.space, template: bytes, wait: hour } };
  }

  /** A large call that ends at once. A small one in the same message must not keep it in memory. */
  ballast(): Request {
    return {
      kind: 'count',
      value: { space: this.space, template: template('none', 'x'.repeat(100_000)) },
    };
  }

  /** A template of about 2,000 matchers or values of one kind. It needs far more memory than its encoding. */
  largeTemplate(matcher: (random: Prng) => MatcherSpec): Uint8Array {
    const list = {
      kind: 'list',
      pattern: {
        matchers: times(2_000 / sizeOf(matcher(this.random)), () => matcher(this.random)),
      },
    } as const;
    return template('none', this.next(), list);
  }
}

function sizeOf(matcher: MatcherSpec): number {
  return matcher.kind === 'any-of' ? matcher.values.length : 1;
}

function times<Item>(count: number, make: (at: number) => Item): Item[] {
  return Array.from({ length: count }, (_, at) => make(at));
}

const matchers: Readonly<Record<string, (random: Prng) => MatcherSpec>> = {
  'any-of': anyOf,
  actual: (random) => ({ kind: 'actual', value: random.below(64) }),
  range: (random) => ({ kind: 'range', lower: { value: random.pick([0.5, 'a']) } }),
  negation: () => ({ kind: 'negation', matcher: { kind: 'list-of', matcher: any } }),
  contains: (random) => ({
    kind: 'contains',
    matchers: [{ kind: 'actual', value: random.below(64) }, any],
  }),
  record: () => ({
    kind: 'record',
    entries: new Map([['a', { kind: 'list', pattern: { matchers: [] } }]]),
  }),
};

function anyOf(random: Prng): MatcherSpec {
  return { kind: 'any-of', values: times(250, () => random.below(64)) };
}

/** Prepares what the things need, and returns a function that creates them. Only that function is measured. */
export type Leftover = (it: Litterer) => Promise<() => Promise<unknown>> | (() => Promise<unknown>);

/** What routers and leaders keep in memory. */
export const unlogged: Readonly<Record<string, Leftover>> = {
  'reads of templates': (it) => () =>
    it.answers(it.many(2_000, () => it.count(template('none', it.next())))),
  ...Object.fromEntries(
    Object.entries(matchers).map(([name, matcher]): [string, Leftover] => [
      `reads of large templates: ${name}`,
      (it) => () => it.answers(it.many(10, () => it.count(it.largeTemplate(matcher)))),
    ]),
  ),
  'reads in large messages': (it) => async () => {
    for (let each = 0; each < 30 * it.share; each += 1)
      await it.answers([it.count(template('none', it.next())), it.ballast()]);
  },
  async 'reads of absent keys'(it) {
    const { space, bare } = it;
    const definition = { tags: [encodeValue('user')], keyFields: ['1'], unique: true, version: 1 };
    await bare.call(methods.define, { space, definition });
    const get = (): Request => {
      const keys = times(1_000, () => encodeValue(it.next()));
      return { kind: 'get', value: { space, tag: encodeValue('user'), keys, transaction: {} } };
    };
    return () => it.answers(it.many(10, get));
  },
  async 'reads of tuples'(it) {
    const { space, bare } = it;
    const tags = it.many(10, () => `row ${it.next()}`);
    for (const tag of tags)
      await bare.call(methods.write, { space, items: times(1_000, () => ({ tuple: tuple(tag) })) });
    const read = (tag: string): Request => ({
      kind: 'read',
      value: { space, template: template(tag), limit: 1_000, transaction: {} },
    });
    return () => it.answers(tags.map(read));
  },
  'waiting transactions': (it) => async () => {
    const checks = await it.checks(it.many(200, () => it.count(template(any, it.next()))));
    const waiting = { space: it.space, awaitConflict: true, wait: hour };
    await it.leave(
      checks.map((check) => ({
        kind: 'commit',
        value: { ...waiting, transaction: { checks: [check] } },
      })),
    );
  },
  'pinned takes': (it) => () =>
    it.leave(it.many(1_000, () => it.wait('take', template('none', it.next())))),
  'unpinned takes': (it) => () =>
    it.leave(it.many(400, () => it.wait('take', template(any, it.next())))),
  'unpinned reads': (it) => () =>
    it.leave(it.many(400, () => it.wait('read', template(any, it.next())))),
  'takes of several tuples': (it) => () => {
    const take = () => ({
      space: it.space,
      template: template(any, it.next()),
      wait: hour,
      min: 2,
      limit: 2,
    });
    return it.leave(it.many(100, () => ({ kind: 'take', value: take() })));
  },
  'calls in many lines': (it) => () => {
    const pattern = () => ({
      matchers: [{ kind: 'any-of', values: times(16, () => it.next()) } as const],
    });
    return it.leave(it.many(20, () => it.wait('read', encodeTemplate(times(8, pattern)))));
  },
  'calls with large templates': (it) => () =>
    it.leave(it.many(10, () => it.wait(it.random.pick(['read', 'take']), it.largeTemplate(anyOf)))),
  'calls in large messages': (it) => async () => {
    for (let each = 0; each < 30 * it.share; each += 1)
      await it.leave([
        it.wait(each % 2 ? 'read' : 'take', template('none', it.next())),
        it.ballast(),
      ]);
  },
  'calls with their own streams': (it) => () => {
    for (let each = 0; each < 200 * it.share; each += 1)
      it.bare.begin(methods.read, { space: it.space, template: template('none'), wait: hour });
    return it.leave([]);
  },
  'large calls with their own streams': (it) => async () => {
    const states = times(300_000, () => contract.TupleState.READY);
    const request = { space: it.space, template: template('none'), wait: hour, states };
    for (let each = 0; each < 20 * it.share; each += 1) {
      it.bare.begin(methods.read, request);
      // It is as large, so it arrives later.
      await it.bare.call(methods.count, { space: it.space, states });
    }
  },
  async 'watches of claims'(it) {
    const claims = await it.claims(1_000);
    const watch = (claim: contract.ClaimTokenInit): Request => ({
      kind: 'watchClaim',
      value: { space: it.space, claim, wait: hour },
    });
    return () => it.leave(claims.map(watch));
  },
  'notify streams': (it) => () => {
    const bytes = (at: number) => (at % 10 === 0 ? it.largeTemplate(anyOf) : template(any));
    const streams = it.many(100, (at) => it.bare.notify({ space: it.space, template: bytes(at) }));
    return Promise.all(streams.map((each) => each.until(() => each.cursors.length > 0)));
  },
};

/** What the log stores. A single node shows it alone, because it keeps no entries in memory. */
export const logged: Readonly<Record<string, Leftover>> = {
  workers: (it) => () =>
    Promise.all(
      it.many(100, (at) => {
        const bytes = at % 10 === 0 ? it.largeTemplate(anyOf) : template(any, it.next());
        const stream = it.bare.work(3_600_000).on('error', () => undefined);
        stream.write({ start: { space: it.space, template: bytes, lease: hour } });
        return new Promise((resolve) => stream.once('data', resolve));
      }),
    ),
  async 'results of sessions'(it) {
    const { sessionId } = await it.bare.call(contract.SessionService.methods.openSession, {
      lease: hour,
    });
    const add = (at: number): Request => ({
      kind: 'write',
      value: {
        ...write(it),
        operation: {
          kind: { kind: 'session', value: { sessionId, sequence: at + 1, lowWatermark: 1 } },
        },
      },
    });
    return () => it.answers(it.many(4_000, add));
  },
  'results of request ids'(it) {
    const operation = () => ({ kind: { kind: 'requestId', value: randomBytes(64) } }) as const;
    return () =>
      it.answers(
        it.many(8_000, () => ({ kind: 'write', value: { ...write(it), operation: operation() } })),
      );
  },
  steps: settling((it) => ({
    kind: 'step',
    value: { name: `step ${it.next()}`, result: encodeValue('x'.repeat(200)) },
  })),
  failures: settling((it) => ({
    kind: 'fail',
    value: { reason: `${it.next()}`.padEnd(500, '€'), retryIn: hour },
  })),
  'waiting jobs': settling((it) => ({
    kind: 'waitFor',
    value: { name: 'wait', template: template('none', it.next()), count: 1, timeout: hour },
  })),
  'jobs that wait everywhere': settling(
    (it) => ({
      kind: 'waitFor',
      value: {
        name: 'wait',
        template: encodeTemplate(
          times(8, () => ({ matchers: [any, { kind: 'actual', value: it.next() }] })),
        ),
        count: 1,
      },
    }),
    300,
  ),
};

/** Its tuple expires at once. */
function write({ space }: Litterer): contract.WriteRequestInit {
  return { space, items: [{ tuple: tuple('brief'), lease: { nanos: 1e6 } }] };
}

/** Settles claims in one way. */
function settling(
  action: (it: Litterer) => contract.SettlementInit['action'],
  count = 1_000,
): Leftover {
  return async (it) => {
    const claims = [...(await it.claims(count)), ...(await it.claims(count))];
    const settle = (claim: contract.ClaimTokenInit): Request => ({
      kind: 'settle',
      value: { space: it.space, settlement: { claim, action: action(it) } },
    });
    return () => it.answers(claims.map(settle));
  };
}
