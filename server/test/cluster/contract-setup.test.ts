/** Shows that the run of the contract on three nodes is not vacuous. */
import { mock } from 'node:test';
import test from 'ava';
import {
  startTestNode,
  type TestNode,
  type TestNodeOptions,
} from '../../src/lifecycle/test-node.ts';
import { PeerLinks } from '../../src/node/network/connections/peer-links.ts';
import { splitTag } from '../contract/house.ts';
import { type ContractServer, failing } from '../contract/setups.ts';
import { startThreeNodes } from '../contract/three-nodes.ts';

function start(
  onFailure: (message: string) => void,
  options: TestNodeOptions = {},
): Promise<TestNode> {
  return startTestNode({ partitions: 2, ...options }, (all) =>
    startThreeNodes(onFailure, all, all.clock),
  );
}

test.serial('each call of the SDK crosses a link, also after splits and a restart', async (t) => {
  const first = await start(failing(t));
  await splitTag(await first.connect(), 'default', 'job');
  await first.close();
  const node = await start(failing(t), { disk: first.disk });
  t.teardown(node.close);
  const client = await node.connect();
  // Enough time to move replicas and leaderships for balance.
  await node.advance(60_000);
  const before = await client.admin.describeNode();
  for (let key = 0; key < 200; key += 1) await client.space('default').write(['job', key]);
  const after = await client.admin.describeNode();
  t.is(after.sentHere, 0);
  t.true(after.sentElsewhere >= before.sentElsewhere + 200);
});

test.serial('a closed link fails the test, although the call succeeds', async (t) => {
  const failures: string[] = [];
  const node = await start((message) => failures.push(message));
  t.teardown(node.close);
  const client = await node.connect();
  const breakLink: PeerLinks['send'] = function (this: PeerLinks, peer) {
    this.break(peer, 'on purpose');
    return false;
  };
  mock.method(PeerLinks.prototype, 'send', breakLink, { times: 1 });
  await client.space('default').write(['job']);
  t.regex(failures.join(), /lost connection to node/);
});

test.serial('a stream of events survives a jump of the clock', async (t) => {
  const node = await start(failing(t));
  t.teardown(node.close);
  const space = (await node.connect()).space('default');
  const events = space.notify(['job']);
  await events.ready;
  await node.advance(300_000);
  await space.write(['job']);
  t.like(await events.next(), { value: { kind: 'written' } });
});

for (const followsLoad of [true, false])
  test.serial(
    `with followsLoad: ${followsLoad}, the splits of a dropped space ${followsLoad ? 'are undone' : 'stay'}`,
    async (t) => {
      let map: ContractServer['map'] | undefined;
      await using node = await startTestNode({ partitions: 2, spreadsKeys: false }, async (all) => {
        const server = await startThreeNodes(failing(t), all, all.clock, { followsLoad });
        map = server.map;
        return server;
      });
      const client = await node.connect();
      await splitTag(client, 'default', 'job');
      await client.admin.dropSpace('default');
      await node.advance(20_000);
      t.is(map?.lineage.splits.length, followsLoad ? 0 : 3);
    },
  );
