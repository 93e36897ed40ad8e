/** A user with a quota of 2 MB tries to make a node hold much memory, while another user writes. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connect, createToken } from '@tuplet/client';
import { encodeValue } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { BareClient } from '../gateway/client.ts';
import { Prng } from '../prng.ts';
import { ServerProcess } from '../process/server-process.ts';
import { any, template, tuple } from '../router/bench.ts';

const { methods } = contract.TupleSpaceService;
const space = { name: 'hostile' };
const adminToken = 'the-token-of-the-administrator';
const large = new Uint8Array(900_000);
const callers = 8;
const callMs = 2_000;
/** Streams that a caller keeps open, because the fuzzer needs memory for them too. */
const streamsMax = 40;

interface Attacker {
  readonly random: Prng;
  readonly bare: BareClient;
  /** The next operation of a session whose floor never rises. */
  operation(): contract.OperationIdInit;
  /** Keeps a stream open without reading it. */
  ignore(stream: NodeJS.EventEmitter & { pause(): unknown; cancel(): void }): void;
}

const counter = { space, template: template('counter', any, any) };
const increment = { ...counter, field: 1, delta: encodeValue(1) };

/** Small requests that ask the node for copies of a large tuple. */
const attacks: readonly ((attacker: Attacker) => unknown)[] = [
  ({ bare, operation }) =>
    bare.call(methods.increment, { ...increment, operation: operation() }, callMs),
  ({ bare, operation }) => bare.call(methods.take, { ...counter, operation: operation() }, callMs),
  ({ bare }) => bare.call(methods.write, { space, tuple: tuple('counter', 0, large) }, callMs),
  ({ bare, ignore }) => ignore(bare.notify({ space, from: { kind: 'oldest', value: {} } }).stream),
  ({ bare, ignore, random }) => {
    const exchange = bare.exchange();
    ignore(exchange.stream);
    const request = random.pick([
      { kind: 'read', value: counter },
      { kind: 'increment', value: increment },
    ] as const);
    exchange.send(...Array.from({ length: 100 }, (_, at) => ({ callId: at + 1, request })));
  },
];

async function attack(bare: BareClient, random: Prng, endMs: number): Promise<void> {
  const lease = { seconds: 3_600, nanos: 0 };
  const { sessionId } = await bare.call(contract.SessionService.methods.openSession, { lease });
  const streams: { cancel(): void }[] = [];
  let sequence = 0;
  const attacker: Attacker = {
    random,
    bare,
    operation: () => {
      sequence += 1;
      return { kind: { kind: 'session', value: { sessionId, sequence, floor: 1 } } };
    },
    ignore: (stream) => {
      stream.removeAllListeners('error').on('error', () => undefined);
      stream.pause();
      if (streams.push(stream) > streamsMax) streams.shift()?.cancel();
    },
  };
  while (performance.now() < endMs) {
    // Most requests are rejected once the limits are reached.
    await Promise.allSettled([random.pick(attacks)(attacker), pause(20)]);
  }
  bare.close();
}

/** The highest resident memory of a process so far, in MB. Needs Linux. */
function peakMb(pid: number): number {
  const [, kibibytes] = /VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'latin1')) ?? [];
  return Math.round((Number(kibibytes) * 1_024) / 1e6);
}

/** Returns how much the node has grown, and the errors that the other user has seen. */
export async function runHostileUser(
  seed: number,
  durationMs: number,
  log: (text: string) => void,
): Promise<{ readonly growthMb: number; readonly errors: readonly string[] }> {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-fuzz-'));
  const tokenFile = join(folder, 'token');
  writeFileSync(tokenFile, adminToken, { mode: 0o600 });
  let isAttacked = false;
  const node = await ServerProcess.start({
    arguments: ['--admin-token-file', tokenFile],
    log: (text) => isAttacked && log(text),
  });
  const other = await connect(`tuplet://${node.address}`, { token: adminToken });
  await other.admin.createSpace(space.name, { maxBytes: 2e6 });
  const { token, hash } = createToken();
  const grants = [{ spaces: space.name, rights: ['read', 'write', 'take', 'notify'] as const }];
  await other.admin.changeAccess(() => ({
    roles: [{ name: 'hostile', admin: false, grants }],
    users: [{ name: 'hostile', roles: ['hostile'], tokens: [{ hash }] }],
  }));
  // The next report of the event loop still covers the start, in which the node loads its code.
  await pause(2_000);
  isAttacked = true;
  const beforeMb = peakMb(node.pid);
  const endMs = performance.now() + durationMs;
  const errors: string[] = [];
  const attackers = Array.from({ length: callers }, (_, at) =>
    attack(new BareClient(node.address, token), new Prng(seed, `attacker ${at}`), endMs),
  );
  while (performance.now() < endMs) {
    const written = other.space('default').write(['other'], { leaseMs: 1_000 });
    await Promise.all([written.catch((error) => errors.push(String(error))), pause(50)]);
  }
  await Promise.all(attackers);
  const growthMb = peakMb(node.pid) - beforeMb;
  await other.close();
  await node.dispose();
  rmSync(folder, { recursive: true });
  return { growthMb, errors };
}
