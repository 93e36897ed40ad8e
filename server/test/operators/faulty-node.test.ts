/**
 * Every command, and a small program, while one node of three is frozen, cut off or replaced by
 * another service. Clients reach each node through a proxy, which can lead elsewhere.
 */

import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http2';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Server as GrpcServer, ServerCredentials } from '@grpc/grpc-js';
import test from 'ava';
import type { Command } from 'commander';
import { idIn, type PartitionId } from '../../src/base/ids.ts';
import { tupletProgram } from '../../src/cli/program.ts';
import { freePorts } from '../cluster/free-ports.ts';
import { startCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { repositoryRoot } from '../repository.ts';

const folder = mkdtempSync(join(tmpdir(), 'tuplet-faulty-'));

/** Commands that start servers, and those that serve until they are interrupted. */
const local: ReadonlySet<string> = new Set([
  'serve',
  'cluster up',
  'console',
  'mcp',
  'run',
  'scaler',
]);
/** Commands that run until they are interrupted. */
const endless: ReadonlySet<string> = new Set(['notify', 'work', 'top']);

/**
 * Commands that need every partition's leader itself. They can exit with 4: while a new leader is
 * elected, or if the leader answers other nodes but not its clients.
 */
const complete: ReadonlySet<string> = new Set([
  ...['backup', 'export', 'space stats', 'top', 'waiting'],
]);

/** The arguments of each command, and its exit code if that is not 0. `id` is new for each run. */
const commands: {
  readonly [name: string]: (id: string) => readonly [args: readonly string[], code?: number];
} = {
  write: () => [['a,1']],
  read: () => [['kept']],
  take: () => [['none'], 3],
  count: () => [[]],
  sum: () => [['none', '1']],
  define: (id) => [[`tag-${id}`, '--key', '1']],
  put: () => [['none,1'], 1],
  get: () => [['none', '1'], 1],
  delete: () => [['none', '1'], 1],
  notify: () => [['--past']],
  work: () => [['none', '--exit-when-idle', '100ms', '--', 'true']],
  jobs: () => [[]],
  job: () => [[String(idIn(1 as PartitionId, 2 ** 40))], 3],
  history: () => [['none'], 3],
  redrive: () => [['none'], 3],
  cancel: () => [['none,...'], 3],
  'schedule create': (id) => [[`schedule-${id}`, '0 0 1 1 *', 'none']],
  'schedule list': () => [[]],
  'schedule pause': () => [['none'], 3],
  'schedule resume': () => [['none'], 3],
  'schedule remove': () => [['none'], 3],
  'schedule run': () => [['none'], 3],
  'reader list': () => [[]],
  'reader remove': () => [['none'], 3],
  'space create': (id) => [[`space-${id}`]],
  'space set': () => [['default', '--max-tuples', '1000000']],
  'space list': () => [[]],
  'space describe': () => [['default']],
  'space stats': () => [[]],
  'space drop': () => [['none'], 1],
  top: () => [['--once', '--every', '1s']],
  waiting: () => [[]],
  explain: () => [['kept']],
  'role create': (id) => [[`role-${id}`]],
  'role grant': () => [['none', 'read'], 1],
  'role revoke': () => [['none', 'read'], 1],
  'role delete': () => [['none'], 1],
  'role list': () => [[]],
  'user create': (id) => [[`user-${id}`]],
  'user grant': () => [['none', 'none'], 1],
  'user revoke': () => [['none', 'none'], 1],
  'user delete': () => [['none'], 1],
  'user list': () => [[]],
  'token create': () => [['none'], 1],
  'token delete': () => [['none'], 1],
  'token list': () => [[]],
  'cluster status': () => [['--can-stop', 'none'], 1],
  'cluster add': () => [[]],
  'cluster replicas': () => [['7'], 1],
  'cluster drain': () => [['none'], 1],
  'cluster undrain': () => [['none'], 1],
  'cluster replace': () => [['none'], 1],
  'cluster remove': () => [['none'], 1],
  'cluster transfer': () => [['1', 'none'], 1],
  'cluster split': () => [['--tag', 'keyed']],
  'cluster accept-loss': () => [[]],
  'cluster upgrade': () => [['--check']],
  'cluster downgrade': () => [['--to', '99'], 1],
  apply: () => [['-f', join(folder, 'spaces.yaml')]],
  backup: (id) => [[join(folder, `backup-${id}`)]],
  export: (id) => [[join(folder, `export-${id}`)]],
  import: () => [[join(folder, 'exported'), '--after', '0']],
  support: () => [['--duration', '0']],
};

const program = `
import { connect, t } from '@tuplet/client';
const client = await connect();
const space = client.space('default');
const events = space.notify(['sdk', t.int]);
await events.ready;
await space.write(['sdk', 1]);
await events.next();
await space.take(['sdk', t.int]);
await client.admin.listSpaces();
await client.close();`;

/** Leads the connections of clients to a port, and breaks them when that changes. */
class PortProxy {
  readonly #sockets = new Set<Socket>();
  readonly #server: Server;
  #target = 0;

  constructor() {
    this.#server = createServer((from) => {
      const to = connect(this.#target, '127.0.0.1');
      for (const [one, other] of [
        [from, to],
        [to, from],
      ] as const) {
        this.#sockets.add(one);
        one
          .on('error', () => {})
          .on('close', () => {
            this.#sockets.delete(one);
            other.destroy();
          });
        one.pipe(other);
      }
    });
  }

  async open(): Promise<string> {
    return `127.0.0.1:${await portOf(this.#server)}`;
  }

  leadTo(port: number): void {
    this.#target = port;
    for (const socket of this.#sockets) socket.destroy();
  }

  close(): void {
    this.#server.close();
    this.leadTo(0);
  }
}

async function portOf(server: Server): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return (server.address() as AddressInfo).port;
}

/** All commands with their full names, such as `space create`. */
function leavesOf(parent: Command, prefix = ''): readonly (readonly [string, Command])[] {
  return parent.commands.flatMap((command) => {
    const name = `${prefix}${command.name()}`;
    return command.commands.length > 0 ? leavesOf(command, `${name} `) : [[name, command] as const];
  });
}

interface Run {
  readonly name: string;
  readonly code: number;
  readonly ended: Promise<{ readonly code: number | null; readonly text: string }>;
}

/** `notify` is interrupted after its first event. */
function runCommand(name: string, id: string, env: NodeJS.ProcessEnv): Run {
  const [args = [], code = 0] = commands[name]?.(id) ?? [];
  const limit = endless.has(name) ? [] : ['--timeout', complete.has(name) ? '10s' : '100s'];
  const running = startCommand([...name.split(' '), ...limit, ...args], { env, timeout: 120_000 });
  if (name === 'notify') void running.lines(1).then(() => running.child.kill('SIGINT'));
  const ended = running.ended.then((end) => ({ code: end.code, text: end.said.join('\n') }));
  return { name, code, ended };
}

function runProgram(env: NodeJS.ProcessEnv): Run {
  const args = ['--input-type=module', '-e', program];
  const child = spawn(process.execPath, args, { env, cwd: repositoryRoot, timeout: 120_000 });
  let text = '';
  child.stderr.on('data', (chunk: Buffer) => {
    text += chunk.toString();
  });
  const ended = new Promise<{ code: number | null; text: string }>((resolve) =>
    child.on('close', (code) => resolve({ code, text })),
  );
  return { name: 'a program', code: 0, ended };
}

test('every command that does not run until it is interrupted has a time limit', (t) => {
  const remote = leavesOf(tupletProgram()).filter(([name]) => !local.has(name));
  t.deepEqual(
    remote.map(([name]) => name).toSorted(),
    Object.keys(commands).toSorted(),
    'add new commands to the table above',
  );
  for (const [name, command] of remote) {
    const limit = command.options.find(({ long }) => long === '--timeout');
    if (!endless.has(name)) t.regex(limit?.description ?? '', /^give up after/, name);
  }
});

test('every command and a program do their work and end while one node is faulty', async (t) => {
  t.timeout(600_000);
  const proxies = [new PortProxy(), new PortProxy(), new PortProxy()];
  const addresses = await Promise.all(proxies.map((proxy) => proxy.open()));
  const peers = await freePorts(3);
  const initialMembers = peers.map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
  const nodes = await Promise.all(
    addresses.map((address, at) => {
      const args = [
        '--node',
        String(at + 1),
        '--initial-members',
        initialMembers,
        '--advertise',
        address,
      ];
      return ServerProcess.start({ arguments: [...args, '--insecure', '--partitions', '4'] });
    }),
  );
  const grpc = new GrpcServer();
  const grpcPort = await new Promise<number>((resolve, reject) =>
    grpc.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) =>
      error === null ? resolve(port) : reject(error),
    ),
  );
  const proxy = createHttpServer((_request, response) => response.writeHead(403).end());
  const silent = createServer(() => {});
  t.teardown(async () => {
    await Promise.all(nodes.map((node) => node.dispose()));
    for (const each of [...proxies, proxy, silent]) each.close();
    grpc.forceShutdown();
    rmSync(folder, { recursive: true, force: true });
  });
  const faults = [
    ['frozen', 0],
    ['cut off', await portOf(silent)],
    ['a proxy that answers 403', await portOf(proxy)],
    ['another gRPC service', grpcPort],
  ] as const;
  const open = (at: number): void => proxies[at]?.leadTo(Number(nodes[at]?.address.split(':')[1]));
  for (const at of proxies.keys()) open(at);
  const environment = (first: number): NodeJS.ProcessEnv => {
    const inTurn = [...addresses.slice(first), ...addresses.slice(0, first)];
    return { ...process.env, TUPLET_SERVER: `tuplet://${inTurn.join()}` };
  };
  const prepare = async (...args: readonly string[]): Promise<void> => {
    const { code, said } = await startCommand(args, { env: environment(0) }).ended;
    t.is(code, 0, said.join('\n'));
  };
  writeFileSync(join(folder, 'spaces.yaml'), 'spaces: { default: {} }');
  await prepare('write', 'kept');
  await prepare('define', 'keyed', '--key', '1');
  for (const key of [1, 2]) await prepare('write', `keyed,${key}`);
  await prepare('space', 'set', 'default', '--keep-done', '1d');
  await prepare('export', join(folder, 'exported'));
  const wrong: string[] = [];
  for (const [kind, [fault, port]] of faults.entries())
    for (const [at, node] of nodes.entries()) {
      if (port === 0) node.signal('SIGSTOP');
      else proxies[at]?.leadTo(port);
      const env = environment(at);
      // Each command meets one of the faults, at one of the nodes.
      const names = Object.keys(commands).filter(
        (_, index) => (index + kind + at) % 3 === 0 && (index + kind) % 4 === 0,
      );
      const runs = names.map((name) => runCommand(name, `${kind}-${at}`, env));
      for (const { name, code, ended } of [...runs, runProgram(env)]) {
        const end = await ended;
        if (end.code === code || (complete.has(name) && end.code === 4)) continue;
        wrong.push(`${name}, node ${at + 1}: ${fault}\nexit code ${end.code}\n${end.text}`);
      }
      if (port !== 0) open(at);
      else {
        node.signal('SIGCONT');
        await prepare('cluster', 'status', '--wait');
      }
    }
  t.deepEqual(wrong, []);
});
