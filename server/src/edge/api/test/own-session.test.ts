import { status } from '@grpc/grpc-js';
import { TupleState } from '@tuplet/proto/contract';
import test from 'ava';
import { methods } from '../../../../test/gateway/client.ts';
import { type GatewayBench, start, turns } from '../../../../test/gateway/start.ts';
import { any, template, tuple } from '../../../../test/router/bench.ts';

const space = 'default';
const ifExists = { seconds: 0, nanos: 0 };
const job = template('job', any);

/** Waits until no tuple is on its way to a client. The node's clock does not move. */
async function noneHanded({ client }: GatewayBench): Promise<void> {
  const states = [TupleState.HANDED];
  while ((await client.call(methods.count, { space, states })).count > 0) await turns(1);
}

test('a take without a session is acknowledged once its answer was passed to the connection [4.23]', async (t) => {
  const bench = await start(t);
  const { client } = bench;
  for (let number = 0; number < 50; number += 1)
    await client.call(methods.write, { space, items: [{ tuple: tuple('job', number) }] });
  const takes = Array.from({ length: 50 }, () => {
    return client.call(methods.take, { space, template: job, wait: ifExists });
  });
  const answers = await Promise.all(takes);
  t.true(answers.every(({ found }) => found.length === 1));
  t.is(new Set(answers.map(({ found }) => found[0]?.tupleId)).size, 50);
  await noneHanded(bench);
});

test('a tuple for a take whose caller has disconnected is given back at once', async (t) => {
  const bench = await start(t);
  const { client, connect } = bench;
  for (const ask of [job, template(any, any)]) {
    const gone = connect();
    const taking = gone.begin(methods.take, { space, template: ask });
    await client.call(methods.count, { space });
    taking.cancel();
    gone.close();
    await turns(50);
    await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
    const { found } = await client.call(methods.take, { space, template: job, wait: ifExists });
    t.not(found, null);
  }
});

test('a tuple that was handed over when the connection broke is given back [4.20]', async (t) => {
  const bench = await start(t);
  const { node, client, connect } = bench;
  let back = 0;
  for (let round = 0; round < 30; round += 1) {
    const gone = connect();
    const exchange = gone.exchange();
    exchange.send({ callId: 1, request: { kind: 'take', value: { space, template: job } } });
    await client.call(methods.count, { space });
    // The connection ends at about the time when the write hands over the tuple.
    const writing = client.call(methods.write, { space, items: [{ tuple: tuple('job', round) }] });
    await turns(round % 6);
    exchange.stream.cancel();
    gone.close();
    await writing;
    await turns(30);
    // Either the answer was sent and is lost with the connection, as documented, or the tuple is
    // given back.
    await node.advance(40);
    const { found } = await client.call(methods.take, { space, template: job, wait: ifExists });
    if (found !== null) back += 1;
    await noneHanded(bench);
  }
  t.true(back > 0, 'some tuples were given back');
});

test('a tuple for a cancelled take returns at once, even while an older take waits [4.23]', async (t) => {
  const bench = await start(t);
  const { client, connect } = bench;
  const waiting = client.begin(methods.take, { space, template: template('later', any) });
  await client.call(methods.count, { space });
  let returned = 0;
  for (let round = 0; round < 40 && returned === 0; round += 1) {
    const gone = connect();
    const exchange = gone.exchange();
    exchange.send({ callId: 1, request: { kind: 'take', value: { space, template: job } } });
    await client.call(methods.count, { space });
    // The take is cancelled at about the time when the write hands over the tuple.
    const writing = client.call(methods.write, { space, items: [{ tuple: tuple('job', round) }] });
    await turns(round % 6);
    exchange.stream.cancel();
    await writing;
    await noneHanded(bench);
    const { found } = await client.call(methods.take, { space, template: job, wait: ifExists });
    returned += found[0]?.deliveries ?? 0;
  }
  t.is(returned, 1, 'one tuple was handed over to the cancelled take');
  await client.call(methods.write, { space, items: [{ tuple: tuple('later', 1) }] });
  t.is((await waiting.answer).found.length, 1);
});

test('the node keeps its session alive while takes wait in it', async (t) => {
  const { node, client } = await start(t);
  const waiting = client.begin(methods.take, { space, template: job });
  await client.call(methods.count, { space });
  await node.advance(60_000);
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  t.is((await waiting.answer).found.length, 1);
});

test('a stopping node gives back the tuples that no client has received', async (t) => {
  const first = await start(t);
  await first.client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  const waiting = first.client.begin(methods.take, { space, template: template('none', any) });
  await first.client.call(methods.count, { space });
  const rejected = t.throwsAsync(waiting.answer);
  await first.node.close();
  t.like(await rejected, { code: status.UNAVAILABLE });
  const second = await start(t, { disk: first.node.disk });
  const { found } = await second.client.call(methods.take, {
    space,
    template: job,
    wait: ifExists,
  });
  t.not(found, null);
});
