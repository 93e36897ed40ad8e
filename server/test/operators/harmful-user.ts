/**
 * A program that does the worst that the rights of its user allow, until it is ended. It gets the
 * addresses of the nodes, their HTTP ports, its token and the name of its space.
 */
import { connect as connectSocket, type Socket } from 'node:net';
import { constants, setPriority } from 'node:os';
import { connect, type Space, t } from '@tuplet/client';
import { BareClient, methods } from '../gateway/client.ts';
import { any, template } from '../router/bench.ts';

const [nodes = '', httpPorts = '', token = '', name = ''] = process.argv.slice(2);
const addresses = nodes.split(',');

// The test compares how fast the servers answer, not how the system shares the processors.
setPriority(constants.priority.PRIORITY_LOW);

/** Calls again and again, whatever the answers are. One line for each kind of error shows which. */
async function forever(what: string, call: (round: number) => Promise<unknown>): Promise<never> {
  const errors = new Set<string>();
  for (let round = 0; ; round += 1) {
    try {
      await call(round);
    } catch (error) {
      const text = error instanceof Error ? error.message.slice(0, 200) : String(error);
      if (!errors.has(text) && errors.size < 5) process.stdout.write(`${what}: ${text}\n`);
      errors.add(text);
      // A call that fails at once must not turn into a loop without pauses.
      await new Promise((resolve) => setImmediate(resolve));
    }
  }
}

/** A template that is expensive to compare with large tuples. */
function costly(): unknown {
  const inner = Array.from({ length: 60 }, (_, at) => t.not(t.prefix(`${'x'.repeat(30)}${at}`)));
  return t.not(
    t.listOf(t.not(t.list(t.not(t.oneOf(...inner.map((_each, at) => `y${at}`))), t.rest))),
  );
}

function searches(space: Space): Promise<never>[] {
  const template = ['large', t.int, costly()] as never;
  return [
    forever('count', () => space.count(template, { timeoutMs: 10_000 })),
    forever('read', () => space.read(template, { waitMs: 1_000 })),
    forever('readMany', () => space.readMany(template, { waitMs: 0 })),
    ...Array.from({ length: 10 }, (_, at) =>
      forever('waiting reads', () =>
        space.read(['never', at, costly()] as never, { waitMs: 5_000 }),
      ),
    ),
  ];
}

function largeTuples(space: Space): Promise<never>[] {
  // Just below the limit of 1 MiB for a tuple.
  const large = Array.from({ length: 1_000 }, (_, at) =>
    Array.from({ length: 100 }, (_each, n) => `x${at * n}`),
  );
  return [
    forever('large writes', async (round) => {
      await space.write(['large', round % 5, large], { leaseMs: 30_000 });
      await space.takeIfExists(['large', t.int, t.any]);
    }),
    forever('increments', async () => {
      await space.transact(async (tx) => {
        if ((await tx.count(['counter', t.rest])) === 0) tx.write(['counter', 0, large]);
      });
      await space.increment(['counter', t.int, t.any], 1);
    }),
  ];
}

function sessions(): Promise<never>[] {
  return [
    forever('sessions', async (round) => {
      const client = await connect(`tuplet://${addresses[round % addresses.length]}`, { token });
      client
        .space(name)
        .take(['none', round])
        .catch(() => undefined);
      // Not closed: the session ends with its lease.
      if (round % 2 === 0) await client.close();
    }),
  ];
}

/** Cancels calls as soon as they are sent. */
function cancels(): Promise<never>[] {
  return addresses.map((address) => {
    const client = new BareClient(address, token);
    return forever('cancels', async () => {
      const calls = Array.from({ length: 50 }, () =>
        client.begin(methods.read, {
          space: name,
          template: template('none', any),
          wait: { seconds: 60, nanos: 0 },
        }),
      );
      await new Promise((resolve) => setTimeout(resolve, 20));
      for (const call of calls) call.cancel();
    });
  });
}

function wrongTokens(): Promise<never>[] {
  return addresses.map((address) => {
    const part = (value: object): string =>
      Buffer.from(JSON.stringify(value)).toString('base64url');
    return forever('wrong tokens', async (round) => {
      const forged = `${part({ alg: 'RS256', kid: `k${round}` })}.${part({ sub: round })}.AAAA`;
      const client = new BareClient(address, round % 2 === 0 ? forged : `wrong-${round}`);
      try {
        await client.call(methods.count, { space: name }, 5_000);
      } finally {
        client.close();
      }
    });
  });
}

/** Opens connections to every port and sends nothing. */
function silentConnections(): Promise<never>[] {
  const open: Socket[] = [];
  const ports = [...addresses, ...httpPorts.split(',')].map((each) =>
    Number(each.split(':').at(-1)),
  );
  return [
    forever('silent connections', async (round) => {
      const socket = connectSocket(ports[round % ports.length] ?? 0, '127.0.0.1');
      socket.on('error', () => undefined);
      open.push(socket);
      if (open.length > 2_000) open.shift()?.destroy();
      await new Promise((resolve) => setTimeout(resolve, 5));
    }),
  ];
}

const client = await connect(`tuplet://${nodes}`, { token });
const space = client.space(name) as Space;
process.stdout.write('started\n');
await Promise.all([
  ...searches(space),
  ...largeTuples(space),
  ...sessions(),
  ...cancels(),
  ...wrongTokens(),
  ...silentConnections(),
]);
