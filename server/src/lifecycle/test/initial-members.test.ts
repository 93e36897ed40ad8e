import test from 'ava';
import { dataFormat } from '../../base/format-error.ts';
import type { NodeId } from '../../base/ids.ts';
import { standingClock } from '../../node/replicas/raft-groups/test/testing-groups.ts';
import { levels } from '../../schema/levels.ts';
import { Bootstrapper } from '../initial-members.ts';

const [one, two, three] = [1, 2, 3] as NodeId[] as [NodeId, NodeId, NodeId];
const initialMembers = new Map([
  [one, 'a:1'],
  [two, 'b:2'],
  [three, 'c:3'],
]);

function newBootstrapper(): Bootstrapper {
  return new Bootstrapper({
    self: one,
    initialMembers,
    listen: { host: '127.0.0.1', port: 0 },
    credentials: { kind: 'insecure' },
    clock: standingClock,
    onWaiting: () => undefined,
  });
}

const request = { name: 'n', zone: '', peerAddress: 'x:1', ...levels, format: dataFormat };

test('bootstrap begins when all initial members are present, each with its latest key', (t) => {
  const bootstrapper = newBootstrapper();
  t.is(bootstrapper.bootstrapped('k1'), undefined);
  t.deepEqual(bootstrapper.heard({ ...request, initialMember: 2, key: 'old' }), {
    unavailable: 'there is no cluster yet; missing initial members: 3 (c:3)',
  });
  bootstrapper.heard({ ...request, initialMember: 0, key: 'joins' });
  t.is(bootstrapper.bootstrapped('k1'), undefined);
  bootstrapper.heard({ ...request, initialMember: 3, key: 'k3' });
  // The initial member has lost its disk, and has a new key.
  bootstrapper.heard({ ...request, initialMember: 2, key: 'k2' });
  const nodes = [...initialMembers].map(([node, address]) => ({ node, address }));
  t.deepEqual(bootstrapper.bootstrapped('k1'), {
    joined: { cluster: '', node: one, nodes },
    initialMembers: [
      { node: one, key: 'k1' },
      { node: two, key: 'k2' },
      { node: three, key: 'k3' },
    ],
  });
});

test('the initial members learn their machines', (t) => {
  const bootstrapper = newBootstrapper();
  bootstrapper.heard({ ...request, initialMember: 2, key: 'k2', machine: 'b' });
  bootstrapper.heard({ ...request, initialMember: 3, key: 'k3' });
  t.deepEqual(bootstrapper.bootstrapped('k1')?.joined.machines, [{ node: two, machine: 'b' }]);
  t.like(bootstrapper.heard({ ...request, initialMember: 3, key: 'k3', machine: 'a b' }), {
    reason: 'NOT_ADMITTED',
  });
});

test('an initial member with a different list of initial members is rejected and does not count', (t) => {
  const bootstrapper = newBootstrapper();
  for (const initialMember of [1, 4]) {
    const verdict = bootstrapper.heard({ ...request, initialMember, key: 'k' });
    t.like(verdict, { reason: 'NOT_ADMITTED' });
  }
  t.is(bootstrapper.bootstrapped('k1'), undefined);
});
