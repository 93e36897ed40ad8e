import test from 'ava';
import { present } from '../../src/base/assert.ts';
import { Authority } from '../transport/authority.ts';
import { Heard } from './heard.ts';
import { ServerCluster } from './server-cluster.ts';
import { SilentConnections } from './silent.ts';

test('a restarted node rejoins while 600 silent connections occupy its peer port', async (t) => {
  const by = Authority.for(t);
  const { certificate, key } = by.sign('node');
  let heard = new Heard();
  let said = '';
  const cluster = await ServerCluster.start(3, {
    security: ['--tls-ca', by.file, '--tls-cert', certificate, '--tls-key', key],
    log: (number, text) => {
      if (number !== 1) return;
      heard.add(text);
      said += text;
    },
  });
  t.teardown(() => cluster.dispose());
  const node = present(cluster.nodes[0], 'there are three');
  await node.kill();
  heard = new Heard();
  const silent = new SilentConnections(cluster.peerPort(0), 600);
  t.teardown(() => silent.close());
  await node.restart();
  for (const peer of [2, 3]) await heard.until(new RegExp(`connected to node-${peer}"`));
  await heard.until(/rejected peer connection from 127.0.0.2: no valid greeting within 15000 ms/);
  const rejected = said.match(/rejected peer connection/g) ?? [];
  t.true(rejected.length < 10, 'the log has few lines about it');
});
