/**
 * Three users share a cluster, and one of them does the worst that its rights allow. The others must
 * hardly notice. `TUPLET_HARM_SECONDS=600` makes it last ten minutes.
 */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, t as formal, type Space } from '@tuplet/client';
import { createToken } from '@tuplet/client/admin';
import test from 'ava';
import { Heard } from '../cluster/heard.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { repositoryRoot } from '../repository.ts';

const harmSeconds = Number(process.env['TUPLET_HARM_SECONDS'] ?? 10);
/** The harmful program works for this long, and then pauses for as long. */
const spellSeconds = 5;
const adminToken = 'the-token-of-the-administrator';
const program = join(repositoryRoot, 'server/dist/test/operators/harmful-user.js');

/** How long the calls of a user took, in milliseconds. */
class Times {
  readonly #times: number[] = [];

  async of<Result>(call: Promise<Result>): Promise<Result> {
    const began = performance.now();
    const result = await call;
    this.#times.push(performance.now() - began);
    return result;
  }

  /** The time that this share of the calls did not exceed. */
  at(share: number): number {
    const sorted = this.#times.toSorted((a, b) => a - b);
    return sorted[Math.floor(share * (sorted.length - 1))] ?? Number.NaN;
  }
}

/** Writes, hands over and counts ten times a second. */
async function work(space: Space, seconds: number, times: Times): Promise<void> {
  const end = performance.now() + seconds * 1_000;
  for (let n = 0; performance.now() < end; n += 1) {
    const next = new Promise((resolve) => setTimeout(resolve, 100));
    const taken = space.take(['job', n, formal.any]);
    await times.of(space.write(['job', n, { path: '/a.png' }]));
    await taken;
    await times.of(
      space.transact(async (tx) => {
        if ((await tx.readIfExists(['state', formal.int])) === undefined) tx.write(['state', 0]);
      }),
    );
    await times.of(space.increment(['state', formal.int], 1));
    await times.of(space.readIfExists(['state', formal.int]));
    await next;
  }
}

test('one user who does the worst that its rights allow does not harm the others', async (t) => {
  t.timeout((2 * harmSeconds + 180) * 1_000);
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-neighbours-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'admin-token');
  writeFileSync(file, adminToken);
  const logs = [1, 2, 3].map(() => new Heard());
  const servers = await ServerCluster.start(3, {
    arguments: ['--admin-token-file', file, '--listen-http', '127.0.0.1:0'],
    log: (node, text) => logs[node - 1]?.add(text),
  });
  t.teardown(() => servers.dispose());
  const stopped: string[] = [];
  for (const node of servers.nodes) void node.ended().then(() => stopped.push(node.address));
  const admin = await connect(servers.url(), { token: adminToken });
  t.teardown(() => admin.close());
  const tokens = await addUsers(admin, ['ann', 'bob', 'mallory']);
  const httpPorts = logs.map(({ text }) => /metrics at http:\/\/([\d.:]*)/.exec(text)?.[1] ?? '');

  const spaces: Space[] = [];
  for (const name of ['ann', 'bob']) {
    const client = await connect(servers.url(), { token: tokens.get(name) ?? '' });
    t.teardown(() => client.close());
    spaces.push(client.space(name) as Space);
  }
  const all = async (seconds: number, times: Times): Promise<void> => {
    await Promise.all(spaces.map((space) => work(space, seconds, times)));
  };
  await all(spellSeconds, new Times());

  const harmful = spawn(
    process.execPath,
    [
      program,
      servers.nodes.map(({ address }) => address).join(','),
      httpPorts.join(','),
      tokens.get('mallory') ?? '',
      'mallory',
    ],
    { stdio: ['ignore', 'pipe', 'pipe'] },
  );
  t.teardown(() => harmful.kill('SIGKILL'));
  const said = new Heard();
  harmful.stdout.on('data', (chunk: Buffer) => said.add(chunk.toString()));
  harmful.stderr.on('data', (chunk: Buffer) => said.add(chunk.toString()));
  await said.until(/^started$/m);
  // Both are measured in turn, because other tests may use the machine, too.
  const [calm, harmed] = [new Times(), new Times()];
  for (let seconds = 0; seconds < harmSeconds; seconds += spellSeconds) {
    harmful.kill('SIGCONT');
    await all(spellSeconds, harmed);
    harmful.kill('SIGSTOP');
    await all(1, new Times());
    await all(spellSeconds - 1, calm);
  }

  for (const share of [0.5, 0.9, 0.99])
    t.log(`${share * 100}%: ${calm.at(share).toFixed(1)} → ${harmed.at(share).toFixed(1)} ms`);
  t.log(said.text);
  t.is(harmful.exitCode, null, 'the harmful program still runs');
  t.deepEqual(stopped, []);
  for (const port of httpPorts) t.is((await fetch(`http://${port}/livez`)).status, 200);
  t.true(harmed.at(0.5) <= 3 * calm.at(0.5), 'calls take at most three times as long');
});

/** Gives each user all rights in the space with its name. Returns their tokens. */
async function addUsers(admin: Client, names: readonly string[]): Promise<Map<string, string>> {
  const tokens = new Map<string, string>();
  for (const name of names) {
    await admin.admin.createSpace(name);
    const { token, hash } = createToken();
    tokens.set(name, token);
    await admin.admin.changeAccess(({ roles, users }) => ({
      roles: [
        ...roles,
        {
          name,
          admin: false,
          grants: [{ spaces: name, rights: ['read', 'take', 'write', 'notify'] }],
        },
      ],
      users: [...users, { name, roles: [name], tokens: [{ hash }] }],
    }));
  }
  return tokens;
}
