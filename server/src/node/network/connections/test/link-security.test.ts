import { Channel, ChannelCredentials, status } from '@grpc/grpc-js';
import { omitIpServerName } from '@tuplet/proto/grpc-internals';
import test from 'ava';
import { Authority } from '../../../../../test/transport/authority.ts';
import { nodeId, pair, TestNode } from '../../../../../test/transport/links.ts';
import { dataFormat } from '../../../../base/format-error.ts';
import { levels } from '../../../../schema/levels.ts';
import type { Certificates, MutualTls } from '../../tls/peer-credentials.ts';
import { Lane } from '../lane.ts';
import { OutgoingCall } from '../outgoing-call.ts';
import { encodeHello } from '../peer-codec.ts';
import { linkPath } from '../peer-service.ts';

const one = nodeId(1);
const two = nodeId(2);

function withTls(current: Certificates): MutualTls {
  return { kind: 'mutual-tls', current };
}

async function closeAll(...nodes: readonly TestNode[]): Promise<void> {
  await Promise.all(nodes.map(({ links }) => links.close()));
}

test('nodes with certificates of the same CA are linked', async (t) => {
  const by = Authority.for(t);
  const [a, b] = await pair(
    { credentials: withTls(by.certificates('node-1')) },
    { credentials: withTls(by.certificates('node-2')) },
  );
  a.links.send(two, Lane.raft, new Uint8Array(100_000).fill(7));
  a.links.flush();
  b.links.send(one, Lane.coordination, Uint8Array.of(8));
  b.links.flush();
  await Promise.all([a.heard('frame 2'), b.heard('frame 1')]);
  t.is(b.frames[0]?.bytes.length, 100_000);
  await closeAll(a, b);
});

/** What node 1, which has a valid certificate, and node 2 report about each other. */
interface Told {
  readonly certificates: Certificates;
  readonly one: RegExp;
  readonly two: RegExp;
}

test('a peer with an invalid certificate is rejected, and both sides learn why', async (t) => {
  const by = Authority.for(t);
  const other = Authority.for(t);
  const good = by.certificates('node-1');
  const stranger = other.certificates('node-2');
  const unsigned = "not signed by a CA in this node's --tls-ca";
  const notAccepted = /^unreached 1: it closed the connection: .* its log has the reason$/;
  const cases: readonly Told[] = [
    {
      certificates: stranger,
      one: RegExp(`^unreached 2: its certificate is ${unsigned}`),
      two: RegExp(`^unreached 1: its certificate is ${unsigned}`),
    },
    {
      // It trusts the CA of the others, but they do not trust its own.
      certificates: { ...stranger, authority: good.authority },
      one: RegExp(`^stranger: its certificate \\(CN=node-2\\) is ${unsigned}`),
      two: notAccepted,
    },
    {
      certificates: by.certificates('node-2', { valid: ['20200101000000Z', '20200201000000Z'] }),
      one: /^stranger: its certificate \(CN=node-2\) has expired$/,
      two: notAccepted,
    },
    {
      certificates: by.certificates('node-2', { usage: 'serverAuth' }),
      one: /^stranger: its certificate \(CN=node-2\) does not allow client use \(clientAuth\)$/,
      two: notAccepted,
    },
    {
      certificates: by.certificates('node-2', { names: 'IP:127.0.0.9' }),
      one: /^unreached 2: .*127\.0\.0\.1 is not in the cert's list: 127\.0\.0\.9/,
      two: /^/,
    },
  ];
  for (const { certificates, ...told } of cases) {
    const a = await TestNode.open({ node: 1, credentials: withTls(good) });
    const b = await TestNode.open({ node: 2, credentials: withTls(certificates) });
    a.know(b);
    b.know(a);
    const hasEvent = ({ events }: TestNode, what: RegExp): boolean =>
      what.source === '^' || events.some((event) => what.test(event));
    await Promise.all([a.until(() => hasEvent(a, told.one)), b.until(() => hasEvent(b, told.two))]);
    t.deepEqual(
      [...a.events, ...b.events].filter((event) => event.startsWith('connected')),
      [],
    );
    await closeAll(a, b);
  }
});

test('a peer without a certificate or without TLS is rejected', async (t) => {
  const by = Authority.for(t);
  const current = by.certificates('node-1');
  const a = await TestNode.open({ node: 1, credentials: withTls(current) });
  const b = await TestNode.open({ node: 2 });
  a.know(b);
  b.know(a);
  for (const [shown, told] of [
    [
      omitIpServerName(ChannelCredentials.createSsl(current.authority)),
      'stranger: it shows no certificate',
    ],
    [ChannelCredentials.createInsecure(), 'stranger: it does not use TLS'],
  ] as const) {
    const channel = new Channel(a.address, shown, {});
    const answer = await new Promise((resolve) => {
      const call = new OutgoingCall(channel, linkPath, {
        message: () => resolve('a welcome'),
        taken: () => {},
        ended: ({ code }) => resolve(code),
      });
      const hello = {
        cluster: 'c1',
        from: two,
        to: one,
        life: 1,
        address: '',
        logFrame: 0,
        heartbeatMs: 100,
        level: 0,
        ...levels,
        format: dataFormat,
      };
      call.send(encodeHello({ ...hello, lane: Lane.raft }));
    });
    t.is(answer, status.UNAVAILABLE);
    channel.close();
    await a.heard(told);
  }
  await a.heard('unreached 2: it does not use TLS, but this node does');
  await b.heard(
    'unreached 1: it closed the connection: it may require TLS, which this node does not use',
  );
  t.false([...a.events, ...b.events].includes('connected 2'));
  await closeAll(a, b);
});

test('replaced certificates are used and required from the next connection on', async (t) => {
  const old = Authority.for(t);
  const next = Authority.for(t);
  const changing = (name: string): { kind: 'mutual-tls'; current: Certificates } => ({
    kind: 'mutual-tls',
    current: old.certificates(name),
  });
  const shown = [changing('node-1'), changing('node-2')] as const;
  const [a, b] = await pair({ credentials: shown[0] }, { credentials: shown[1] });
  for (const [at, each] of shown.entries()) each.current = next.certificates(`node-${at + 1}`);
  a.links.send(two, Lane.raft, Uint8Array.of(7));
  a.links.flush();
  await b.heard('frame 1');
  t.is(a.count('broken 2'), 0, 'existing links continue');
  a.links.break(two, 'so that it is made anew');
  await Promise.all([a.heard('connected 2', 2), b.heard('connected 1', 2)]);
  const { authority } = shown[0].current;
  const late = { ...old.certificates('late'), authority };
  const c = await TestNode.open({ node: 3, credentials: withTls(late) });
  c.know(a);
  await a.until(() => a.events.some((event) => /^stranger: .*CN=late.*not signed/.test(event)));
  await closeAll(a, b, c);
});
