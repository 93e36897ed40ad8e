/** A user with a quota of 2 MB tries to make a node hold much memory or do much work, while another user writes. */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { isMainThread, Worker, workerData } from 'node:worker_threads';
import { connect } from '@tuplet/client';
import { createToken } from '@tuplet/client/admin';
import { BareClient } from '../gateway/client.ts';
import { Prng } from '../prng.ts';
import { ServerProcess } from '../process/server-process.ts';
import { Attacker, attacks, prepare, space } from './attacks.ts';
import { stretchesIn } from './loop-watch.ts';

const adminToken = 'the-token-of-the-administrator';
const attackers = 8;
/** Enough tags to share each partition with the attackers. */
const otherTags = Array.from({ length: 16 }, (_, at) => `other ${at}`);

interface Attack {
  readonly names: readonly string[];
  readonly seed: number;
  readonly durationMs: number;
  readonly address: string;
  readonly token: string;
}

/** Runs in a thread of its own. Otherwise the other user would also wait while the attackers encode their requests. */
async function attack({ names, seed, durationMs, address, token }: Attack): Promise<void> {
  const endMs = performance.now() + durationMs;
  const running = Array.from({ length: attackers }, async (_, at) => {
    const random = new Prng(seed, `attacker ${at}`);
    const attacker = new Attacker(random, new BareClient(address, token), address, token);
    // Most requests are rejected once the limits are reached.
    while (performance.now() < endMs)
      await Promise.allSettled([attacks[random.pick(names)]?.(attacker), pause(20)]);
    attacker.close();
  });
  await Promise.all(running);
}

/** The highest resident memory of a process so far, in MB. Needs Linux. */
function peakMb(pid: number): number {
  const [, kibibytes] = /VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'latin1')) ?? [];
  return Math.round((Number(kibibytes) * 1_024) / 1e6);
}

interface Harm {
  readonly growthMb: number;
  /** The most CPU time that the main thread used at a stretch. */
  readonly stretchMs: number;
  /** How long the slowest write of the other user took. */
  readonly waitMs: number;
  /** What the other user saw. */
  readonly errors: readonly string[];
}

/** Mixes the attacks with these names. */
export async function runHostileUser(
  names: readonly string[],
  seed: number,
  durationMs: number,
): Promise<Harm> {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-fuzz-'));
  const tokenFile = join(folder, 'token');
  writeFileSync(tokenFile, adminToken, { mode: 0o600 });
  let attackedAtMs = Infinity;
  let stretchMs = 0;
  const node = await ServerProcess.start({
    arguments: ['--admin-token-file', tokenFile],
    log: (text) => {
      for (const { ms, atMs } of stretchesIn(text))
        if (atMs > attackedAtMs) stretchMs = Math.max(stretchMs, ms);
    },
  });
  const other = await connect(`tuplet://${node.address}`, { token: adminToken });
  await other.admin.createSpace(space, { maxBytes: 2e6 });
  const { token, hash } = createToken();
  const grants = [{ spaces: space, rights: ['read', 'write', 'take', 'notify'] as const }];
  await other.admin.changeAccess(() => ({
    roles: [{ name: 'hostile', admin: false, grants }],
    users: [{ name: 'hostile', roles: ['hostile'], tokens: [{ hash }] }],
  }));
  const first = new BareClient(node.address, token);
  await prepare(first);
  first.close();
  attackedAtMs = Date.now();
  let exit: string | undefined;
  void node.closed().then(({ code, signal }) => {
    exit = `the node exited with code ${code} and signal ${signal}`;
  });
  const beforeMb = peakMb(node.pid);
  const endMs = performance.now() + durationMs;
  const errors: string[] = [];
  const events = other.space('default').notify();
  const listening = (async () => {
    for await (const _ of events);
  })().catch((error) => errors.push(String(error)));
  const plan: Attack = { names, seed, durationMs, address: node.address, token };
  const running = once(new Worker(new URL(import.meta.url), { workerData: plan }), 'exit');
  let waitMs = 0;
  const write = async (tag: string): Promise<void> => {
    const beganMs = performance.now();
    await other.space('default').write([tag], { leaseMs: 1_000 });
    waitMs = Math.max(waitMs, Math.round(performance.now() - beganMs));
  };
  while (performance.now() < endMs) {
    const written = Promise.all(otherTags.map(write));
    await Promise.all([written.catch((error) => errors.push(String(error))), pause(50)]);
  }
  await running;
  if (exit !== undefined) throw new Error(exit);
  const growthMb = peakMb(node.pid) - beforeMb;
  await events[Symbol.asyncIterator]().return?.();
  await listening;
  await other.close();
  await node.dispose();
  rmSync(folder, { recursive: true });
  return { growthMb, stretchMs, waitMs, errors };
}

if (!isMainThread) await attack(workerData).then(() => process.exit());
