import test from 'ava';
import type { NodeId } from '../../../base/ids.ts';
import { heartbeatMsMax, raftTickMs } from '../../../base/limits.ts';
import type { NodeStatus } from '../../../schema/gen/coordination.ts';
import { CutLinks } from '../cut-links.ts';

/** How long a node must be cut off with the default heartbeat, in ms. */
const linkCutMs = 8_000;

const [first, second, third] = [1, 2, 3] as NodeId[] as [NodeId, NodeId, NodeId];

/** Node 1 in a cluster of three. Node 2 is connected, and leads nothing. */
function cutLinks(
  links: { linked: NodeId[]; isThirdReached: boolean },
  heartbeatMs: number = raftTickMs,
) {
  const reachable = links.isThirdReached ? [first, second, third] : [first, second];
  const status = { groups: [], reachable } as unknown as NodeStatus;
  return new CutLinks({
    self: first,
    cluster: {
      nodes: () =>
        [first, second, third].map((id) => ({ id, name: `node-${id}`, state: 'member' }) as never),
    },
    peers: { statuses: new Map([[second, status]]) },
    linked: () => new Set(links.linked),
    heartbeatMs: () => heartbeatMs,
  });
}

test('a node that only other nodes reach counts as cut off, even if these lead nothing', (t) => {
  const links = { linked: [second], isThirdReached: true };
  const cut = cutLinks(links);
  t.deepEqual(cut.poll(0), []);
  t.deepEqual(cut.poll(linkCutMs - 1), []);
  t.deepEqual(cut.poll(linkCutMs), ['node-3']);
  links.linked.push(third);
  t.deepEqual(cut.poll(linkCutMs), []);
});

test('a node that is down is not reported as cut off', (t) => {
  const cut = cutLinks({ linked: [second], isThirdReached: false });
  cut.poll(0);
  t.deepEqual(cut.poll(linkCutMs), []);
});

test('with a longer heartbeat, other nodes need longer to notice that a node has failed', (t) => {
  const links = { linked: [second], isThirdReached: true };
  const cut = cutLinks(links, heartbeatMsMax);
  cut.poll(0);
  // A node keeps a silent link for 10 heartbeats, and is asked every 5 s.
  t.deepEqual(cut.poll(5_000 + 20 * heartbeatMsMax), []);
  t.deepEqual(cut.poll(5_000 + 30 * heartbeatMsMax), ['node-3']);
});

test('a machine is named instead of its nodes if all of them are cut off', (t) => {
  const linked = new Set([second]);
  const nodes = [1, 2, 3, 4].map((id) => ({ id, name: `node-${id}`, machine: 'abcc'[id - 1] }));
  const reachable = nodes.map(({ id }) => id);
  const cut = new CutLinks({
    self: first,
    cluster: { nodes: () => nodes as never },
    peers: { statuses: new Map([[second, { reachable } as never]]) },
    linked: () => linked,
    heartbeatMs: () => raftTickMs,
  });
  cut.poll(0);
  t.deepEqual(cut.poll(linkCutMs), ['machine c']);
  linked.add(third);
  t.deepEqual(cut.poll(linkCutMs), ['node-4']);
});
