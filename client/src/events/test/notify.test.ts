import { Readable } from 'node:stream';
import { status as codes } from '@grpc/grpc-js';
import { encodeTemplate, encodeTuple, type Value } from '@tuplet/proto';
import { type EventInit, NotifyRequest, NotifyResponse } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { failWith, type GrpcFake, startGrpcFake } from '../../../test/grpc-server.ts';
import type { NotifyHost } from '../../calls/space-calls.ts';
import {
  type Client,
  connect,
  t as m,
  type Template,
  TupletError,
  type Writable,
} from '../../index.ts';
import { PreparedTemplate } from '../../tuples/template.ts';
import type { EventKind, SyncKind } from '../event.ts';
import { Subscription } from '../notify.ts';

async function start(t: ExecutionContext): Promise<{ fake: GrpcFake; client: Client }> {
  const fake = await startGrpcFake();
  const client = await connect(fake.url);
  t.teardown(async () => {
    await client.close();
    fake.stop();
  });
  return { fake, client };
}

function events(...list: { partition: number; revision: number; n: number; last?: boolean }[]) {
  return list.map(({ partition, revision, n, last = true }, index) => ({
    kind: 1 as const,
    place: { partition, revision, position: index },
    stored: { tuple: encodeTuple(['n', n]), tupleId: n, revision },
    last,
  }));
}

function presentTuples(revision: number, ...numbers: number[]): EventInit[] {
  return events(...numbers.map((n) => ({ partition: 1, revision, n }))).map((event) => ({
    ...event,
    kind: 12,
    stored: { ...event.stored, state: 1 },
  }));
}

/** Only events of matching tuples. */
const written = { kinds: ['written'] } as const;

const cursor = (n: number): Uint8Array => new Uint8Array([n]);

/** The revisions that a position contains beside its cursor. */
function revisionsIn(position = ''): number[] {
  const { seen } = NotifyRequest.decode(Buffer.from(position, 'base64url'));
  return seen.map(({ revision }) => revision);
}

test('§8 a broken stream resumes from the last cursor and the positions received since [8.7]', async (t) => {
  const { client, fake } = await start(t);
  fake.onNotify = [
    (call) => {
      call.write(NotifyResponse.encode({ cursor: cursor(1) }));
      const first = events({ partition: 1, revision: 5, n: 1 });
      call.write(NotifyResponse.encode({ events: first, cursor: cursor(2) }));
      const later = events(
        { partition: 1, revision: 6, n: 2 },
        { partition: 2, revision: 9, n: 3 },
      );
      call.write(NotifyResponse.encode({ events: later }), () => {
        failWith(call, 'SHUTTING_DOWN', codes.UNAVAILABLE);
      });
    },
    (call) => {
      const more = events({ partition: 1, revision: 7, n: 4 });
      call.write(NotifyResponse.encode({ events: more }));
    },
  ];
  const seen: number[] = [];
  for await (const event of client.space('jobs').notify(['n', m.int], written)) {
    seen.push(event.tuple[1]);
    if (event.tuple[1] === 4) break;
  }
  t.deepEqual(seen, [1, 2, 3, 4]);
  t.is(fake.notifies.length, 2);
  t.is(fake.notifies[0]?.from?.kind, 'now');
  const resumed = fake.notifies[1];
  t.deepEqual(new Uint8Array(resumed?.from?.value as Uint8Array), cursor(2));
  t.deepEqual(
    resumed?.seen.map(({ partition, revision }) => [partition, revision]),
    [
      [1, 6],
      [2, 9],
    ],
  );
});

test('a running notification ends when its client closes', async (t) => {
  // Shorter than the silence after which the client would drop the server.
  t.timeout(8_000);
  const { client, fake } = await start(t);
  const isEnded = new Promise<void>((resolve) => {
    fake.onNotify = [
      (call) => {
        call.on('cancelled', resolve);
        call.write(NotifyResponse.encode({ cursor: cursor(1) }));
      },
    ];
  });
  const notification = client.space('jobs').notify();
  await notification.ready;
  const next = notification.next();
  await client.close();
  t.deepEqual(await next, { done: true, value: undefined });
  await t.notThrowsAsync(isEnded, 'the server sees the end of the stream');
});

test('other calls work while a client has many notifications', async (t) => {
  const { client, fake } = await start(t);
  fake.onNotify = [(call) => call.write(NotifyResponse.encode({ cursor: cursor(1) }))];
  const jobs = client.space('jobs');
  const running = Array.from({ length: 250 }, () => jobs.notify());
  await Promise.all(running.map(({ ready }) => ready));
  t.is(fake.notifies.length, 250);
  t.is((await client.admin.describeSpace('jobs', { timeoutMs: 5_000 })).id, 3);
  await Promise.all(running.map((each) => each.return()));
});

test('§8 no part of an interrupted batch is delivered; the whole batch follows after the resume [8.5]', async (t) => {
  const { client, fake } = await start(t);
  const batch = events(
    { partition: 1, revision: 5, n: 1, last: false },
    { partition: 1, revision: 5, n: 2, last: false },
    { partition: 1, revision: 5, n: 3 },
  );
  fake.onNotify = [
    (call) => {
      const part = { events: batch.slice(0, 2), cursor: new Uint8Array() };
      call.write(NotifyResponse.encode({ cursor: cursor(1) }));
      call.write(NotifyResponse.encode(part), () => {
        failWith(call, 'SHUTTING_DOWN', codes.UNAVAILABLE);
      });
    },
    (call) => {
      call.write(NotifyResponse.encode({ events: batch }));
    },
  ];
  const seen: number[] = [];
  for await (const event of client.space('jobs').notify(['n', m.int], written)) {
    seen.push(event.tuple[1]);
    if (event.tuple[1] === 3) break;
  }
  t.deepEqual(seen, [1, 2, 3]);
  t.deepEqual(fake.notifies[1]?.seen, []);
});

test('§8 a notification from the oldest event does not skip events after it has started [8.9]', async (t) => {
  const { client, fake } = await start(t);
  fake.onNotify = [
    (call) => {
      call.write(NotifyResponse.encode({ cursor: cursor(1) }), () => {
        failWith(call, 'CURSOR_COMPACTED', codes.OUT_OF_RANGE);
      });
    },
    (call) => {
      const later = events({ partition: 1, revision: 9, n: 9 });
      call.write(NotifyResponse.encode({ events: later, cursor: cursor(2) }));
    },
  ];
  const past = client.space('jobs').notify(['n', m.int], { from: 'oldest' });
  await past.ready;
  await t.throwsAsync(past.next(), {
    instanceOf: TupletError,
    message: /CURSOR_COMPACTED|by the test/,
  });
  t.is(fake.notifies.length, 1);
  t.is(fake.notifies[0]?.from?.kind, 'oldest');
});

test('§8 the loop ends with CURSOR_COMPACTED if the events are gone [8.9]', async (t) => {
  const { client, fake } = await start(t);
  fake.onNotify = [(call) => failWith(call, 'CURSOR_COMPACTED', codes.OUT_OF_RANGE)];
  const subscription = client.space('jobs').notify();
  const error = await t.throwsAsync(subscription.next(), { instanceOf: TupletError });
  t.like(error, { reason: 'CURSOR_COMPACTED', code: 'OUT_OF_RANGE', definite: true });
  await t.throwsAsync(subscription.ready, { instanceOf: TupletError });
  t.is(fake.notifies.length, 1);
});

test('an abort ends the loop with CANCELLED, and also the call at the server', async (t) => {
  const { client, fake } = await start(t);
  const ended = new Promise<void>((resolve) => {
    fake.onNotify = [
      (call) => {
        call.on('cancelled', () => resolve());
        call.write(NotifyResponse.encode({ cursor: cursor(1) }));
      },
    ];
  });
  const controller = new AbortController();
  const subscription = client.space('jobs').notify(undefined, { signal: controller.signal });
  await subscription.ready;
  const next = subscription.next();
  controller.abort();
  const error = await t.throwsAsync(next, { instanceOf: TupletError });
  t.is(error.reason, 'CANCELLED');
  await ended;
});

test('an abort ends the loop while the space is still being looked up', async (t) => {
  const { client, fake } = await start(t);
  fake.stop();
  const controller = new AbortController();
  const subscription = client.space('jobs').notify(undefined, { signal: controller.signal });
  const next = subscription.next();
  await new Promise(setImmediate);
  controller.abort();
  const error = await t.throwsAsync(next, { instanceOf: TupletError });
  t.like(error, { reason: 'CANCELLED', definite: true });
});

test('a notification that ended before it began does not block', async (t) => {
  const { client, fake } = await start(t);
  fake.onNotify = [() => undefined];
  const subscription = client.space('jobs').notify();
  await subscription.return();
  const error = await t.throwsAsync(subscription.ready, { instanceOf: TupletError });
  t.is(error.reason, 'CANCELLED');
});

test('leaving the loop ends the call at the server', async (t) => {
  const { client, fake } = await start(t);
  const ended = new Promise<void>((resolve) => {
    fake.onNotify = [
      (call) => {
        call.on('cancelled', () => resolve());
        call.write(NotifyResponse.encode({ events: events({ partition: 1, revision: 1, n: 1 }) }));
      },
    ];
  });
  for await (const _event of client.space('jobs').notify()) break;
  await ended;
  t.pass();
});

/** An event in which one tuple replaces another. */
function replacement(old: Value[], young: Value[]): EventInit {
  const place = { partition: 1, revision: 5, position: 0 };
  const stored = { tuple: encodeTuple(young), tupleId: 1, revision: 5 };
  return { kind: 4, place, stored, old: encodeTuple(old), last: true };
}

test('a replacement that comes in two messages is one event [8.2]', async (t) => {
  const { client, fake } = await start(t);
  const whole = replacement(['x', 1], ['x', 2]);
  fake.onNotify = [
    (call) => {
      call.write(NotifyResponse.encode({ events: [{ ...whole, stored: null, last: false }] }));
      call.write(NotifyResponse.encode({ events: [{ ...whole, old: null }] }));
    },
  ];
  await using subscription = client.space('jobs').notify(['x', m.bigint]);
  t.like((await subscription.next()).value, { old: ['x', 1n], tuple: ['x', 2n], matches: true });
});

test('if only one form of a replaced tuple matches, the other keeps its stored types [8.2]', async (t) => {
  const { client, fake } = await start(t);
  const cases: [Template, Value[], Value[], Writable[], Writable[]][] = [
    [
      ['x', m.bigint],
      ['x', 1],
      ['x', 1.5],
      ['x', 1n],
      ['x', 1.5],
    ],
    [
      ['x', m.bigint],
      ['x', 1.5],
      ['x', 1],
      ['x', 1.5],
      ['x', 1n],
    ],
    [
      ['x', m.record({ n: m.bigint })],
      ['x', new Map([['n', 1]])],
      ['x', null],
      ['x', { n: 1n }],
      ['x', null],
    ],
    [['x', m.list(m.bigint)], ['x', [1]], ['x'], ['x', [1n]], ['x']],
  ];
  for (const [template, old, young, oldRead, youngRead] of cases) {
    fake.onNotify = [
      (call) => call.write(NotifyResponse.encode({ events: [replacement(old, young)] })),
    ];
    const subscription = client.space('jobs').notify(template);
    const { value } = await subscription.next();
    t.deepEqual([...(value?.tuple ?? [])], youngRead);
    t.deepEqual(value?.old, oldRead);
    await subscription.return();
  }
});

test('the position does not include an event that the application has not requested [8.7]', async (t) => {
  const messages = [
    NotifyResponse.encode({ cursor: cursor(1) }),
    NotifyResponse.encode({
      events: events({ partition: 1, revision: 5, n: 1 }, { partition: 1, revision: 6, n: 2 }),
    }),
  ];
  const host: NotifyHost = {
    openStream: () => ({
      [Symbol.asyncIterator]: () => Readable.from(messages).iterator(),
      cancel: () => {},
    }),
    unary: () => t.fail(),
    pause: () => Promise.resolve(),
    random: { uint32: () => 0 },
  };
  const subscription = new Subscription(host, 'jobs', undefined, {});
  await subscription.ready;
  await new Promise(setImmediate);
  t.deepEqual(revisionsIn(subscription.position), []);
  await subscription.next();
  t.deepEqual(revisionsIn(subscription.position), [5]);
  await subscription.return();
});

test('the position comes before `restarted`, and after it begins with all tuples [8.14]', async (t) => {
  const { client, fake } = await start(t);
  fake.onNotify = [(call) => failWith(call, 'CURSOR_COMPACTED', codes.OUT_OF_RANGE)];
  const old = NotifyRequest.encode({ from: { kind: 'cursor', value: cursor(1) }, kinds: [12] });
  const from = Buffer.from(old).toString('base64url');
  await using subscription = client.space('jobs').notify(undefined, { from });
  await subscription.ready;
  t.is(subscription.position, from);
  t.like((await subscription.next()).value, { kind: 'restarted' });
  t.is(subscription.position, 'all');
});

test('an unknown kind of event is rejected', async (t) => {
  const { client } = await start(t);
  const kinds = ['writen'] as unknown as ['written'];
  const error = t.throws(() => client.space('jobs').notify(undefined, { kinds }), {
    instanceOf: TupletError,
  });
  t.like(error, { code: 'INVALID_ARGUMENT', field: 'kinds' });
});

test('a subscription keeps its template even if the caller changes the bytes', async (t) => {
  const { client, fake } = await start(t);
  fake.onNotify = [(call) => void call.write(NotifyResponse.encode({ cursor: cursor(1) }))];
  const value = Uint8Array.of(1);
  const subscription = client.space('jobs').notify([value]);
  value.fill(9);
  await subscription.ready;
  const [request] = fake.notifies;
  t.deepEqual(
    new Uint8Array(request?.template ?? []),
    encodeTemplate(new PreparedTemplate([Uint8Array.of(1)]).specs),
  );
});

test('a list or view that the end of its client interrupts does not look complete', async (t) => {
  const { client, fake } = await start(t);
  const present = events({ partition: 1, revision: 5, n: 1 }).map((event) => ({
    ...event,
    kind: 12 as const,
  }));
  fake.onNotify = [
    (call) => void call.write(NotifyResponse.encode({ cursor: cursor(1), events: present })),
  ];
  const space = client.space('jobs');
  const list = space.readEach(['n', m.int]);
  t.deepEqual(await list.next(), { done: false, value: ['n', 1] });
  const next = list.next();
  const view = space.view(['n', m.int]);
  while (fake.notifies.length < 2) await new Promise(setImmediate);
  await client.close();
  for (const call of [next, view])
    t.like(await t.throwsAsync<TupletError>(call), { reason: 'CLIENT_CLOSED' });
});

test('a list rejects if no server answers for its timeout', async (t) => {
  const { client, fake } = await start(t);
  fake.onNotify = [(call) => failWith(call, 'NO_LEADER', codes.UNAVAILABLE)];
  const list = client.space('jobs').readEach(['n', m.int], { timeoutMs: 1_500 });
  const error = await t.throwsAsync<TupletError>(list.next());
  t.like(error, { reason: 'NO_LEADER', operation: 'readEach' });
});

test.serial(
  'a list continues after a lost connection, even if the program is slower than its timeout',
  async (t) => {
    const { now } = performance;
    let workMs = 0;
    performance.now = () => now.call(performance) + workMs;
    t.teardown(() => {
      performance.now = now;
    });
    const lost = new TupletError({
      ...{ reason: 'CONNECTION_LOST', code: 'UNAVAILABLE', message: 'by the test' },
      ...{ definite: true, retryable: true },
    });
    async function* first(): AsyncGenerator<Uint8Array> {
      yield NotifyResponse.encode({ cursor: cursor(1), events: presentTuples(5, 1) });
      throw lost;
    }
    async function* second(): AsyncGenerator<Uint8Array> {
      yield NotifyResponse.encode({ cursor: cursor(2), events: presentTuples(5, 2), synced: true });
    }
    const streams = [first(), second()];
    const host: NotifyHost = {
      openStream: () => Object.assign(streams.shift() ?? second(), { cancel: () => {} }),
      unary: () => t.fail(),
      pause: () => Promise.resolve(),
      random: { uint32: () => 0 },
    };
    const listing = { isOnly: true, silentMsMax: 30_000 };
    const seen: unknown[] = [];
    const all = { from: 'all' } as const;
    for await (const event of new Subscription<unknown[], EventKind | SyncKind>(
      ...([host, 'jobs', undefined, all, undefined, listing] as const),
    )) {
      seen.push(event.tuple?.[1]);
      if (event.kind === 'synced') break;
      workMs += 60_000;
    }
    t.deepEqual(seen, [1, 2, undefined]);
  },
);

test('a view that was cut off for too long finds out what has changed [8.14]', async (t) => {
  const { client, fake } = await start(t);
  let cut = (): void => undefined;
  fake.onNotify = [
    (call) => {
      const all = presentTuples(5, 1, 2);
      call.write(NotifyResponse.encode({ events: all, cursor: cursor(1), synced: true }));
      cut = () => failWith(call, 'CURSOR_COMPACTED', codes.OUT_OF_RANGE);
    },
    (call) => {
      const all = [...presentTuples(5, 2), ...presentTuples(9, 3)];
      call.write(NotifyResponse.encode({ events: all, cursor: cursor(2), synced: true }));
    },
  ];
  const changes: unknown[] = [];
  await using view = await client.space('jobs').view(['n', m.int], {
    onChange: (now, old) => changes.push([old?.[1], now?.[1]]),
  });
  t.deepEqual(
    [...view],
    [
      ['n', 1],
      ['n', 2],
    ],
  );
  cut();
  while (changes.length < 2) await new Promise(setImmediate);
  t.deepEqual(changes, [
    [undefined, 3],
    [1, undefined],
  ]);
  t.deepEqual(
    [...view],
    [
      ['n', 2],
      ['n', 3],
    ],
  );
  t.deepEqual(
    fake.notifies.map(({ from }) => from?.kind),
    ['all', 'all'],
  );
});

test('a view whose `key` throws while it loads ends its call at the server', async (t) => {
  t.timeout(8_000);
  const { client, fake } = await start(t);
  const ended = new Promise<void>((resolve) => {
    fake.onNotify = [
      (call) => {
        call.on('cancelled', resolve);
        call.write(NotifyResponse.encode({ events: presentTuples(5, 1), cursor: cursor(1) }));
      },
    ];
  });
  const key = (): never => {
    throw new Error('no key');
  };
  await t.throwsAsync(client.space('jobs').view(['n', m.int], { key }), { message: /no key/ });
  await ended;
});
