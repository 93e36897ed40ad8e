import test from 'ava';
import type { GroupId, NodeId } from '../../../base/ids.ts';
import { heartbeatMsMax, raftTickMs } from '../../../base/limits.ts';
import type { NodeStatus } from '../../../schema/gen/coordination.ts';
import { CutLinks } from '../cut-links.ts';

/** How long a node must be cut off with the default heartbeat, in ms. */
const linkCutMs = 8_000;

const [first, second, third] = [1, 2, 3] as NodeId[] as [NodeId, NodeId, NodeId];

/** Node 1 in a cluster of three. Node 2 is connected, and leads a partition with a replica on 3. */
function cutLinks(
  links: { linked: NodeId[]; isThirdActive: boolean },
  heartbeatMs: number = raftTickMs,
) {
  const group = 1 as GroupId;
  const replicas = [
    { replica: second, isActive: true },
    { replica: third, isActive: links.isThirdActive },
  ];
  const status = { groups: [{ group, replicas }] } as unknown as NodeStatus;
  return new CutLinks({
    self: first,
    cluster: {
      nodes: () =>
        [first, second, third].map((id) => ({ id, name: `node-${id}`, state: 'member' }) as never),
    },
    peers: { statuses: new Map([[second, status]]) },
    linked: () => new Set(links.linked),
    heartbeatMs: () => heartbeatMs,
    nodeOf: (_group, replica) => replica as NodeId,
  });
}

test('a node that only other nodes reach counts as cut off', (t) => {
  const links = { linked: [second], isThirdActive: true };
  const cut = cutLinks(links);
  t.deepEqual(cut.poll(0), []);
  t.deepEqual(cut.poll(linkCutMs - 1), []);
  t.deepEqual(cut.poll(linkCutMs), ['node-3']);
  links.linked.push(third);
  t.deepEqual(cut.poll(linkCutMs), []);
});

test('a node that is down is not reported as cut off', (t) => {
  const cut = cutLinks({ linked: [second], isThirdActive: false });
  cut.poll(0);
  t.deepEqual(cut.poll(linkCutMs), []);
});

test('with a longer heartbeat, the leaders need longer to notice that a node has failed', (t) => {
  const links = { linked: [second], isThirdActive: true };
  const cut = cutLinks(links, heartbeatMsMax);
  cut.poll(0);
  // A leader counts a silent replica as active for up to 20 heartbeats, and is asked every 5 s.
  t.deepEqual(cut.poll(5_000 + 20 * heartbeatMsMax), []);
  t.deepEqual(cut.poll(5_000 + 30 * heartbeatMsMax), ['node-3']);
});

test('a machine is named instead of its nodes if all of them are cut off', (t) => {
  const linked = new Set([second]);
  const nodes = [1, 2, 3, 4].map((id) => ({ id, name: `node-${id}`, machine: 'abcc'[id - 1] }));
  const replicas = nodes.map(({ id }) => ({ replica: id, isActive: true }));
  const cut = new CutLinks({
    self: first,
    cluster: { nodes: () => nodes as never },
    peers: { statuses: new Map([[second, { groups: [{ replicas }] } as never]]) },
    linked: () => linked,
    heartbeatMs: () => raftTickMs,
    nodeOf: (_group, replica) => replica as NodeId,
  });
  cut.poll(0);
  t.deepEqual(cut.poll(linkCutMs), ['machine c']);
  linked.add(third);
  t.deepEqual(cut.poll(linkCutMs), ['node-4']);
});
