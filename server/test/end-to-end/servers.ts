import type { Client, Space } from '@tuplet/client';
import anyTest, { type SerialFn, type TestFn } from 'ava';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';

interface Context {
  readonly servers: ServerCluster;
  /** Knows the addresses of all servers. */
  readonly client: Client;
  /** The space `default`. */
  readonly space: Space;
}

/** Returns a `test` function whose tests share `count` server processes, and run one at a time. */
export function useServers(count: number): SerialFn<Context> {
  const test = anyTest as TestFn<Context>;
  let servers: ServerCluster | undefined;
  test.before(async (t) => {
    servers = await ServerCluster.start(count);
    const client = await connect(servers.url());
    t.context = { servers, client, space: client.space('default') };
  });
  test.after.always(() => servers?.dispose());
  return test.serial;
}
