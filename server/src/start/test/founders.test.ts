import test from 'ava';
import type { NodeId } from '../../base/ids.ts';
import { standingClock } from '../../node/groups/test/testing-groups.ts';
import { hostSockets } from '../../node/system/socket-door.ts';
import { levels } from '../../schema/levels.ts';
import { Gathering } from '../founders.ts';

const [one, two, three] = [1, 2, 3] as NodeId[] as [NodeId, NodeId, NodeId];
const founders = new Map([
  [one, 'a:1'],
  [two, 'b:2'],
  [three, 'c:3'],
]);

function gathering(): Gathering {
  return new Gathering({
    self: one,
    founders,
    listen: { host: '127.0.0.1', port: 0 },
    sockets: hostSockets,
    credentials: { kind: 'insecure' },
    clock: standingClock,
    onWaiting: () => undefined,
  });
}

const request = { name: 'n', zone: '', peerAddress: 'x:1', ...levels };

test('founding begins when all founders are present, each with its latest key', (t) => {
  const at = gathering();
  t.is(at.founded('k1'), undefined);
  t.deepEqual(at.heard({ ...request, founder: 2, key: 'old' }), {
    unavailable: 'there is no cluster yet; missing founders: 3 (c:3)',
  });
  at.heard({ ...request, founder: 0, key: 'joins' });
  t.is(at.founded('k1'), undefined);
  at.heard({ ...request, founder: 3, key: 'k3' });
  // The founder has lost its disk, and has a new key.
  at.heard({ ...request, founder: 2, key: 'k2' });
  const nodes = [...founders].map(([node, address]) => ({ node, address }));
  t.deepEqual(at.founded('k1'), {
    joined: { cluster: '', node: one, nodes },
    founders: [
      { node: one, key: 'k1' },
      { node: two, key: 'k2' },
      { node: three, key: 'k3' },
    ],
  });
});

test('the founders learn their machines', (t) => {
  const at = gathering();
  at.heard({ ...request, founder: 2, key: 'k2', machine: 'b' });
  at.heard({ ...request, founder: 3, key: 'k3' });
  t.deepEqual(at.founded('k1')?.joined.machines, [{ node: two, machine: 'b' }]);
  t.like(at.heard({ ...request, founder: 3, key: 'k3', machine: 'a b' }), {
    reason: 'NOT_ADMITTED',
  });
});

test('a founder with a different list of founders is rejected and does not count', (t) => {
  const at = gathering();
  for (const founder of [1, 4]) {
    const verdict = at.heard({ ...request, founder, key: 'k' });
    t.like(verdict, { reason: 'NOT_ADMITTED' });
  }
  t.is(at.founded('k1'), undefined);
});
