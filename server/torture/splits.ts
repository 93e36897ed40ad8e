/**
 * `npm run torture -- --splits N`: the partitions of three real nodes split and merge under load. During N of these changes,
 * it kills a node and makes a backup. Then checks the jobs, the records and their events, and restores the backups.
 */
import { EventEmitter, once } from 'node:events';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type Space, t } from '@tuplet/client';
import { readCluster } from '../src/cli/backup/read-cluster.ts';
import { writeBackup } from '../src/cli/backup/write-backup.ts';
import { ServerCluster } from '../test/cluster/server-cluster.ts';
import { churningServer } from '../test/layout/churn.ts';
import { Prng } from '../test/prng.ts';
import { ServerProcess } from '../test/process/server-process.ts';

const keys = Array.from({ length: 24 }, (_, key) => key);
const patiently = { timeoutMs: 120_000 };
/** After this time, what is still missing counts as lost, in ms. */
const settleMsMax = 60_000;

/** For each key, one job after the other. Each waits for a signal, and becomes a tuple `done`. Beside them, a record counts the turns. */
class Load {
  /** For each key, how many turns are confirmed. */
  readonly turns = keys.map(() => 0);
  readonly problems: string[] = [];
  /** For each key, the turn of the last job that has begun, and that of the last event of its record. */
  readonly #begun = keys.map(() => -1);
  readonly #heard = keys.map(() => -1);
  readonly #writers: Promise<void>[] = [];
  #isStopping = false;

  async start(space: Space): Promise<void> {
    await space.define('job', { key: 1, ordered: true });
    for (const tag of ['signal', 'done']) await space.define(tag, { key: 1 });
    await space.define('record', { key: 1, unique: true });
    const events = space.notify(['record', t.int, t.int, t.string]);
    await events.ready;
    const hear = async (): Promise<void> => {
      for await (const { tuple } of events)
        this.#see(this.#heard, Number(tuple[1]), Number(tuple[2]), [1], 'event');
    };
    hear().catch((error) => this.#isStopping || this.problems.push(String(error)));
    space.worker(
      ['job', t.int, t.int],
      async ([, key, turn], claim) => {
        // A job begins again after its wait, or if its node dies.
        this.#see(this.#begun, key, turn, [0, 1], 'job');
        await claim.waitFor('signal', ['signal', key, turn]);
        return [['done', key, turn]];
      },
      { concurrency: 8, onFailure() {} },
    );
    for (const key of keys)
      this.#writers.push(
        this.#write(space, key).catch((error) => void this.problems.push(String(error))),
      );
  }

  /** Resolves when all jobs have begun and all events have arrived. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#writers);
    const lags = (key: number): boolean =>
      Math.min(this.#begun[key] ?? 0, this.#heard[key] ?? 0) + 1 < (this.turns[key] ?? 0);
    const check = async (): Promise<string[]> =>
      keys.filter(lags).map((key) => `key ${key} lacks a job or an event`);
    // On a busy machine, the worker can be minutes behind the writers.
    this.problems.push(...(await settled(check, () => this.#begun.join())));
  }

  async #write(space: Space, key: number): Promise<void> {
    for (let turn = 0; !this.#isStopping; turn += 1) {
      await space.write(['job', key, turn], patiently);
      // Large enough for a file.
      await space.put(['record', key, turn, 'x'.repeat(2_000)], patiently);
      this.turns[key] = turn + 1;
      await sleep(300);
      await space.write(['signal', key, turn], patiently);
    }
  }

  #see(last: number[], key: number, turn: number, steps: readonly number[], what: string): void {
    if (!steps.includes(turn - (last[key] ?? 0)))
      this.problems.push(`key ${key}: ${what} ${turn} follows ${last[key]}`);
    last[key] = turn;
  }
}

/**
 * Repeats a check until it finds nothing, because results can be on their way. Its time begins again whenever `progress`
 * changes.
 */
async function settled(
  check: () => Promise<readonly string[]>,
  progress = (): string => '',
): Promise<readonly string[]> {
  let seen = progress();
  for (let untilMs = performance.now() + settleMsMax; ; await sleep(200)) {
    const problems = await check();
    if (progress() !== seen) [seen, untilMs] = [progress(), performance.now() + settleMsMax];
    if (problems.length === 0 || performance.now() > untilMs) return problems;
  }
}

/** Each turn must be there once, as a job or as its result, and the record must be from the same instant. */
async function checkTurns(space: Space, turnsMin: readonly number[]): Promise<readonly string[]> {
  const found = keys.map((): number[] => []);
  const states = ['ready', 'claimed', 'delayed', 'waiting', 'dead'] as const;
  for await (const [, key, turn] of space.readEach([t.oneOf('job', 'done'), t.int, t.int], {
    states,
  }))
    found[key]?.push(turn);
  const records = await space.getMany('record', keys);
  return keys.flatMap((key) => {
    const turns = (found[key] ?? []).sort((one, other) => one - other);
    const counted = Number(records[key]?.[2] ?? -1) + 1;
    const isWhole =
      turns.every((turn, at) => turn === at) && [0, 1].includes(turns.length - counted);
    return isWhole && counted >= (turnsMin[key] ?? 0)
      ? []
      : [`key ${key} has counted ${counted} turns, and has ${turns}`];
  });
}

/** Each wait must have ended, and have taken its signal. */
async function checkWaits(space: Space): Promise<readonly string[]> {
  const left = await space.count([t.oneOf('job', 'signal'), t.int, t.int], patiently);
  return left === 0 ? [] : [`${left} jobs and signals are left`];
}

async function checkBackup(
  folder: string,
  turnsMin: readonly number[],
): Promise<readonly string[]> {
  const server = await ServerProcess.start({ arguments: ['--restore', folder] });
  try {
    await using client = await connect(`tuplet://${server.address}`);
    const problems = await settled(() => checkTurns(client.space('default'), turnsMin));
    return problems.map((problem) => `${folder}: ${problem}`);
  } finally {
    await server.dispose();
  }
}

/** Disturbs `count` splits and merges in turn, and prints each. Resolves with what went wrong. */
export async function runSplits(
  count: number,
  seed: number,
  base: string,
): Promise<readonly string[]> {
  const random = new Prng(seed, 'splits');
  const changes = new EventEmitter();
  const cluster = await ServerCluster.start(3, {
    folder: base,
    script: churningServer,
    // Closed partitions go soon, so their numbers are used again.
    arguments: ['--large-memory-bytes', '0', '--event-age', '60s'],
    log: (node, text) => {
      appendFileSync(join(base, `node-${node}.log`), text);
      for (const [line] of text.matchAll(/^begin-\w+$/gm)) changes.emit(line);
    },
  });
  const client = await connect(cluster.url(), { sessionLeaseMs: 120_000 });
  try {
    const load = new Load();
    await load.start(client.space('default'));
    const backups = new Map<string, readonly number[]>();
    for (let round = 1; round <= count && load.problems.length === 0; round += 1) {
      const change = round % 2 === 1 ? 'split' : 'merge';
      await once(changes, `begin-${change}`, { signal: AbortSignal.timeout(settleMsMax) });
      const folder = join(base, `backup-${backups.size + 1}`);
      backups.set(folder, [...load.turns]);
      const { signal } = new AbortController();
      const node = random.pick(cluster.nodes);
      await Promise.all([
        sleep(random.below(100)).then(() =>
          writeBackup((reader) => readCluster(client, reader), { folder, signal, onGroup() {} }),
        ),
        sleep(random.below(100))
          .then(() => node.kill())
          .then(() => node.restart()),
      ]);
      process.stdout.write(`${round}/${count}: killed a node during a ${change}\n`);
    }
    await load.stop();
    const problems = [
      ...load.problems,
      ...(await settled(() => checkTurns(client.space('default'), load.turns))),
      ...(await settled(() => checkWaits(client.space('default')))),
    ];
    await client.close();
    for (const [folder, turns] of backups) problems.push(...(await checkBackup(folder, turns)));
    return problems;
  } finally {
    await cluster.dispose();
    await client.close();
  }
}
