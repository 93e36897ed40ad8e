import { SessionService } from '@tuplet/proto/contract';
import test from 'ava';
import { BareClient, methods } from '../../../../test/gateway/client.ts';
import { startSecured } from '../../../../test/gateway/secured.ts';
import type { SessionId } from '../../../base/ids.ts';
import { startTestNode } from '../../../lifecycle/test-node.ts';
import { ClientLimits } from '../client-limits.ts';

const { count } = methods;
const { openSession, closeSession } = SessionService.methods;
const space = 'default';

test('an address has a limited number of connections, until one closes [10.10]', async (t) => {
  const node = await startTestNode({ gatewayLimits: { clientConnectionsMax: 2 } });
  const clients = Array.from({ length: 3 }, () => new BareClient(node.address));
  t.teardown(async () => {
    for (const each of clients) each.close();
    await node.close();
  });
  const [one, two, three] = clients as [BareClient, BareClient, BareClient];
  await one.call(count, { space });
  await two.call(count, { space });
  t.like(await three.failure(count, { space }), {
    reason: 'CONNECTIONS_EXHAUSTED',
    message:
      'address 127.0.0.1 has 2 connections on this node, limit 2; share one client in each process, or raise --max-client-connections',
  });
  await one.call(count, { space });
  const client = await node.connect();
  const late = client.space('default').write(['job', 0], { timeoutMs: 3_000 });
  t.regex((await t.throwsAsync(late)).message, /timed out .*CONNECTIONS_EXHAUSTED: .*limit 2/);
  const write = client.space('default').write(['job', 1], { timeoutMs: 60_000 });
  one.close();
  await t.notThrowsAsync(write, 'the SDK repeats the call until there is room');
});

test('a client has a limited number of sessions, until one closes or expires [10.10]', async (t) => {
  const node = await startTestNode({ gatewayLimits: { clientSessionsMax: 2 } });
  const client = new BareClient(node.address);
  t.teardown(async () => {
    client.close();
    await node.close();
  });
  const open = { lease: { seconds: 10 } };
  const opened = await Promise.allSettled([1, 2, 3].map(() => client.call(openSession, open)));
  const sessions = opened.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []));
  t.is(sessions.length, 2);
  const { reason, message } = await client.failure(openSession, open);
  t.is(reason, 'SESSIONS_EXHAUSTED');
  t.regex(message, /^address 127.0.0.1 has 2 sessions on this node, limit 2; .*--max-client-sess/);
  await client.call(closeSession, { sessionId: sessions[0]?.sessionId ?? 0 });
  await client.call(openSession, open);
  await client.failure(openSession, open);
  await node.advance(11_000);
  await client.call(openSession, open);
});

test('a session counts until it ends, even if its connection closes [10.10]', async (t) => {
  const node = await startTestNode({ gatewayLimits: { clientSessionsMax: 1 } });
  t.teardown(() => node.close());
  const open = { lease: { seconds: 10 } };
  const first = new BareClient(node.address);
  await first.call(openSession, open);
  first.close();
  const second = new BareClient(node.address);
  t.teardown(() => second.close());
  t.is((await second.failure(openSession, open)).reason, 'SESSIONS_EXHAUSTED');
  await node.advance(11_000);
  await second.call(openSession, open);
});

test('sessions that were never answered count for a minute at most [10.10]', (t) => {
  let nowMs = 0;
  const bounds = { clientConnectionsMax: Number.POSITIVE_INFINITY, clientSessionsMax: 1 };
  const limits = new ClientLimits(bounds, () => nowMs);
  const client = { caller: undefined, peer: '10.0.0.1:5000' };
  limits.opened(client.peer);
  t.is(limits.rejectionOf(undefined, client.peer), undefined);
  const open = () =>
    limits.counting(
      client,
      { kind: 'open-session', name: '', leaseMs: 3_600_000 },
      () => undefined,
    );
  open();
  t.throws(open, { message: /has 1 sessions on this node, limit 1/ });
  nowMs = 60_000;
  t.notThrows(open);
});

test('a client that opens and closes sessions all the time leaves room for others [10.10]', (t) => {
  let nowMs = 0;
  const bounds = { clientConnectionsMax: 10, clientSessionsMax: 10 };
  const limits = new ClientLimits(bounds, () => nowMs);
  const session = 1 as SessionId;
  const openAndClose = (peer: string): void => {
    const open = { kind: 'open-session', name: '', leaseMs: 10_000 } as const;
    const listener = limits.counting({ caller: undefined, peer }, open, () => undefined);
    listener({ kind: 'session-opened', session, leaseMs: 10_000 }, 0, 0);
    const close = { kind: 'close-session', session } as const;
    limits.counting({ caller: undefined, peer }, close, () => undefined)(
      { kind: 'session-closed' },
      0,
      0,
    );
  };
  const connect = (peer: string): void => {
    limits.opened(peer);
    t.is(limits.rejectionOf(undefined, peer), undefined);
  };
  connect('10.0.0.1:5000');
  for (let at = 0; at < 6_000; at += 1) openAndClose('10.0.0.1:5000');
  limits.closed('10.0.0.1:5000');
  nowMs += 2_000;
  connect('10.0.0.2:5000');
  openAndClose('10.0.0.2:5000');
  connect('10.0.0.1:5001');
  for (let at = 0; at < 200; at += 1) openAndClose('10.0.0.1:5001');
  t.throws(() => openAndClose('10.0.0.1:5001'), { message: /opened 6000 sessions .* minute/ });
});

test('with access control each user has its own limits, and administrators have none [10.10]', async (t) => {
  const { address, admin, user } = await startSecured(t, undefined, { clientConnectionsMax: 1 });
  const [first, second] = [await user('first', ['read']), await user('second', ['read'])];
  const clients = [first, first, second].map((token) => new BareClient(address, token));
  t.teardown(() => {
    for (const each of clients) each.close();
  });
  const [one, two, other] = clients as [BareClient, BareClient, BareClient];
  await one.call(count, { space });
  t.regex((await two.failure(count, { space })).message, /^user first has 1 connections on this/);
  await other.call(count, { space });
  t.is((await admin.admin.listSpaces()).length, 1);
});
