import test from 'ava';
import { clusterOf, peerCredentialsOf, withPeerPort } from '../cluster-options.ts';
import type { ServeOptions } from '../serve-options.ts';

function flagsOf(flags: Partial<ServeOptions>): ServeOptions {
  return { listen: '127.0.0.1:7447', ...flags } as ServeOptions;
}

test('the peer port of a single node never gives more access than its client port', (t) => {
  const kindOf = (flags: Partial<ServeOptions>) => peerCredentialsOf(flagsOf(flags))?.kind;
  t.is(kindOf({}), 'insecure');
  t.is(kindOf({ adminTokenFile: 'token' }), undefined);
  t.is(kindOf({ clientTlsCa: 'ca' }), undefined);
  t.is(kindOf({ listen: '0.0.0.0:7447' }), undefined);
  t.is(kindOf({ listen: '0.0.0.0:7447', insecure: true }), 'insecure');
  t.is(kindOf({ listen: '0.0.0.0:7447', tlsCa: 'a', tlsCert: 'b', tlsKey: 'c' }), 'files');
});

test('a peer port that was opened on loopback needs protection when it moves', (t) => {
  const clusterWith = (flags: Partial<ServeOptions>) =>
    clusterOf(withPeerPort(flagsOf(flags), 'a:9'));
  t.like(clusterWith({}), { listen: '127.0.0.1:9', advertise: 'a:9' });
  for (const flags of [{ listen: 'a:7447' }, { listenPeer: 'a:9' }, { adminTokenFile: 'token' }])
    t.throws(() => clusterWith(flags), { message: /a cluster needs --tls-ca/ });
});
