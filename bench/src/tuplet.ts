import { type Client, connect, type Space, t } from '@tuplet/client';
import { processCpuUs } from './process-cpu.ts';
import { startSecure } from './secure.ts';
import { MeasuredServer } from './server-process.ts';
import { filler, type Protocol, type Target, type TargetClient } from './target.ts';
import { UnaryTarget } from './unary.ts';

/** The name of another checkout's server in a comparison. */
export const beforeName = 'before';
/** The name of a server with TLS and access control. */
export const secureName = 'secure';

/**
 * Starts `tuplet serve` with its default options in its own folder. `before` is the root of another
 * checkout whose server to start. It is used with this checkout's client.
 */
export async function startTuplet(
  folder: string,
  protocol: Protocol,
  before?: string,
): Promise<Target> {
  const server = await MeasuredServer.start(
    folder,
    before === undefined ? {} : { checkout: before },
  );
  const name = protocol === 'exchange' ? 'tuplet' : 'tuplet unary';
  const url = `tuplet://${server.address}`;
  return targetOf(before === undefined ? name : beforeName, server, {
    admin: () => connect(url),
    open: async (space) =>
      protocol === 'exchange'
        ? new TupletTarget(await connect(url), space)
        : new UnaryTarget(server.address, space),
  });
}

/** The same with TLS and access control. Its clients can read, write and take, but nothing else. */
export async function startSecureTuplet(folder: string): Promise<Target> {
  const { servers, url, admin, user } = await startSecure(folder);
  const [server] = servers;
  if (server === undefined) throw new Error('no server');
  return targetOf(secureName, server, {
    admin: () => connect(url, admin),
    open: async (space) => new TupletTarget(await connect(url, user), space),
  });
}

/** Uses a new space in each round. */
function targetOf(
  name: string,
  server: MeasuredServer,
  {
    admin,
    open,
  }: {
    readonly admin: () => Promise<Client>;
    readonly open: (space: string) => Promise<TargetClient>;
  },
): Target {
  let round = 0;
  let space = 'default';
  return {
    name,
    connect: () => open(space),
    clear: async () => {
      await using client = await admin();
      if (round > 0) await client.admin.dropSpace(space);
      round += 1;
      space = `round-${round}`;
      await client.admin.createSpace(space);
    },
    serverCpuUs: () => [processCpuUs(server.pid)],
    close: () => server.close(),
  };
}

/** The SDK client with the operations of the workloads. */
export function tupletClient(client: Client): TargetClient {
  return new TupletTarget(client, 'default');
}

/** The SDK client with its defaults: sessions, receipts and retries. */
export class TupletTarget implements TargetClient {
  readonly #client: Client;
  /** The space with the tuples. */
  protected readonly space: Space;

  constructor(client: Client, space: string) {
    this.#client = client;
    this.space = client.space(space);
  }

  async write(): Promise<void> {
    await this.space.write(['job', filler]);
  }

  async takeAny(): Promise<void> {
    await this.space.take(['job', t.any]);
  }

  async send(stamp: number): Promise<void> {
    await this.space.write(['hand-off', stamp, filler]);
  }

  async receive(): Promise<number> {
    const [, stamp] = await this.space.take(['hand-off', t.number, t.any]);
    return stamp;
  }

  async put(key: number): Promise<void> {
    await this.space.write(['key', key, filler]);
  }

  async readKey(key: number): Promise<void> {
    await this.space.read(['key', key, t.any]);
  }

  close(): Promise<void> {
    return this.#client.close();
  }
}
