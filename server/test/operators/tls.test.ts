/** Nodes that authenticate each other with certificates, as real processes. */
import { t as formal } from '@tuplet/client';
import test from 'ava';
import { freePorts } from '../cluster/free-ports.ts';
import { Heard } from '../cluster/heard.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { startCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { Authority } from '../transport/authority.ts';

/** The command-line options for a node's certificate. */
function flagsOf(by: Authority, name: string): string[] {
  const { certificate, key } = by.sign(name);
  return ['--tls-ca', by.file, '--tls-cert', certificate, '--tls-key', key];
}

test('a cluster with TLS accepts only nodes with a certificate of its CA', async (t) => {
  const by = Authority.for(t);
  const other = Authority.for(t);
  const members = new Heard();
  let said = '';
  const servers = await ServerCluster.start(3, {
    security: flagsOf(by, 'node'),
    log: (_node, text) => {
      said += text;
      members.add(text);
    },
  });
  t.teardown(() => servers.dispose());
  await servers.join(['--name', 'fourth']);
  const client = await connect(servers.url());
  const space = client.space('default');
  for (let each = 0; each < 20; each += 1) await space.write(['job', each]);
  t.is(await space.count(['job', formal.int]), 20);
  const outside: readonly (readonly [readonly string[], RegExp, RegExp])[] = [
    [
      flagsOf(other, 'stranger'),
      /waiting for 127\.0\.0\.1:\d+ to accept this node: its certificate is not signed by a CA in this node's --tls-ca/,
      /^/,
    ],
    [
      // It trusts the cluster's CA, but its own certificate is from another one.
      ['--tls-ca', by.file, ...flagsOf(other, 'intruder').slice(2)],
      /certificate in .*intruder\.pem was not signed by a CA in/,
      /^/,
    ],
    [
      ['--insecure'],
      /to accept this node: it closed the connection: it may require TLS/,
      /rejected peer connection from 127\.0\.0\.1: it does not use TLS/,
    ],
  ];
  for (const [security, said, told] of outside) {
    const [port] = await freePorts(1);
    const args = ['--join', servers.seeds, '--listen-peer', `127.0.0.1:${port}`, ...security];
    const data = ['--listen', '127.0.0.1:0', '--data', `${other.folder}/${port}`];
    const { child, ended } = startCommand(['serve', ...args, ...data]);
    const heard = new Heard();
    child.stderr?.on('data', (chunk: Buffer) => heard.add(chunk.toString()));
    await Promise.all([heard.until(said), members.until(told)]);
    child.kill('SIGKILL');
    await ended;
  }
  t.is((await client.admin.describeCluster()).nodes.length, 4);
  // Node.js warns if a TLS connection has an IP address as its server name.
  t.notRegex(said, /DeprecationWarning/);
  await client.close();
});

test('a single node with certificates opens its peer port with TLS', async (t) => {
  const by = Authority.for(t);
  const [own = '', other = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const first = await ServerProcess.start({ arguments: flagsOf(by, 'first') });
  t.teardown(() => first.dispose());
  const client = await connect(`tuplet://${first.address}`);
  t.teardown(() => client.close());
  await client.admin.openPeerPort(own);
  const joining = ['--join', own, '--listen-peer', other, ...flagsOf(by, 'second')];
  const second = await ServerProcess.start({ arguments: joining });
  t.teardown(() => second.dispose());
  await first.stop();
  await first.restart();
  // The second node has no data, so it only answers through the first.
  const through = await connect(`tuplet://${second.address}`);
  t.teardown(() => through.close());
  await through.space('default').write(['job', 1]);
  t.is(
    (await through.admin.describeCluster()).nodes.filter(({ reachable }) => reachable).length,
    2,
  );
});
