/** The decisions of `tuplet run` with its default options, on a simulated clock, queue and processes. */
import test from 'ava';
import { Command } from 'commander';
import { addRun } from '../../commands/run-command.ts';
import type { Assignment, Order, Report } from '../messages.ts';
import { intervalOf } from '../scaling.ts';
import { Unit, type UnitOptions } from '../unit.ts';

const program = new Command();
addRun(program);
const { maxWait: maxWaitMs, idle: idleMs } = program.commands[0]?.opts() ?? {};
const intervalMs = intervalOf({ min: 0, max: 0, maxWaitMs, idleMs });
const stepMs = 10;
const startMs = 700;

/** `broken` code fails while it starts, and `dying` code just after that. */
function code(file: string): Assignment {
  const others = { exposeToken: false, stopTimeoutMs: 0, isWatched: false };
  return { task: 'work', file, units: ['u'], intervalMs, ...others };
}

interface Fake {
  readonly file: string;
  readonly bornMs: number;
  readonly report: (report: Report) => void;
  readonly end: (reason: string) => void;
  busyUntilMs: number;
  busyMs: number;
  done: number;
  /** It sends no reports. */
  isBlocked: boolean;
  memoryBytes: number;
  isFinishing: boolean;
}

class World {
  readonly unit: Unit;
  readonly lines: string[] = [];
  readonly fakes = new Set<Fake>();
  readonly births: number[] = [];
  /** When each waiting job was written. */
  readonly jobs: number[] = [];
  nowMs = 0;
  jobMs = 100;
  perSecond = 0;
  /** A concurrency limit: how many jobs can be ready or running. */
  limit = Number.POSITIVE_INFINITY;
  /** Added to the age of jobs. */
  ageMs = 0;
  /** The option `stallTimeoutMs` of the worker. */
  stallMs = 0;
  /** Jobs take so many times longer while a process starts. */
  slowdown = 1;
  isAway = false;
  isBroken = false;
  /** The highest number of processes so far, and the lowest of those that take jobs. */
  most = 0;
  fewestWorking = Number.POSITIVE_INFINITY;

  constructor(options: Partial<UnitOptions> = {}) {
    this.unit = new Unit('u', code('old'), {
      min: 1,
      max: 50,
      maxWaitMs,
      idleMs,
      memoryBytesMax: 100e6,
      nowMs: () => this.nowMs,
      log: (line) => this.lines.push(line),
      start: ({ file }, report) => {
        let end = (_: string): void => {};
        const ended = new Promise<string>((resolve) => {
          end = resolve;
        });
        const fake: Fake = {
          file,
          bornMs: this.nowMs,
          report,
          end: (reason) => this.fakes.delete(fake) && end(reason),
          busyUntilMs: 0,
          busyMs: 0,
          done: 0,
          isBlocked: false,
          memoryBytes: 1,
          isFinishing: false,
        };
        this.fakes.add(fake);
        const order = (its: Order): void => {
          fake.isFinishing = true;
          if (its === 'abandon') fake.end('SIGKILL');
        };
        return { pid: this.births.push(this.nowMs), ended, order };
      },
      ...options,
    });
  }

  get working(): Fake[] {
    return [...this.fakes].filter((it) => !it.isFinishing && this.nowMs - it.bornMs > startMs);
  }

  async pass(ms: number): Promise<void> {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; this.nowMs += stepMs) {
      const writtenUntil = (atMs: number): number => Math.floor((atMs * this.perSecond) / 1_000);
      for (let n = writtenUntil(this.nowMs); n < writtenUntil(this.nowMs + stepMs); n += 1)
        this.jobs.push(this.nowMs);
      for (const fake of this.fakes) this.#step(fake);
      await Promise.resolve();
      if (this.nowMs % 100 === 0) this.unit.tick();
      const ready = this.#ready();
      const oldestMs = this.nowMs - (this.jobs[0] ?? 0) + this.ageMs;
      const backlog = this.isAway ? undefined : { ready, processes: ready, oldestMs, worker: 0 };
      if (this.nowMs % intervalMs === 0) this.unit.observe(backlog, this.isBroken);
      this.most = Math.max(this.most, this.fakes.size);
      this.fewestWorking = Math.min(this.fewestWorking, this.working.length);
    }
  }

  #ready(): number {
    const running = [...this.fakes].filter(({ busyUntilMs }) => busyUntilMs > this.nowMs).length;
    return Math.min(this.jobs.length, this.limit - running);
  }

  #step(fake: Fake): void {
    const livedMs = this.nowMs - fake.bornMs;
    const workers = [{ space: 'default', template: '', slots: 1, stallMs: this.stallMs }];
    if (livedMs === startMs) {
      if (fake.file === 'broken') fake.end('exit code 1');
      else fake.report({ kind: 'started', units: [{ name: 'u', workers }] });
    }
    if (livedMs <= startMs || fake.isBlocked) return;
    if (fake.busyUntilMs === this.nowMs) fake.done += 1;
    if (fake.file === 'dying' && livedMs > startMs + 600) fake.end('exit code 1');
    if (fake.busyUntilMs <= this.nowMs) {
      if (fake.isFinishing) fake.end('exit code 0');
      else if (!this.isAway && this.#ready() > 0) {
        this.jobs.shift();
        const isStarting = this.nowMs - (this.births.at(-1) ?? 0) < startMs;
        fake.busyUntilMs = this.nowMs + this.jobMs * (isStarting ? this.slowdown : 1);
      }
    }
    if (fake.busyUntilMs > this.nowMs) fake.busyMs += stepMs;
    if ((livedMs - startMs) % intervalMs !== 0) return;
    const { busyMs, done, memoryBytes } = fake;
    fake.report({ kind: 'load', load: busyMs / intervalMs, done: [done], memoryBytes });
    Object.assign(fake, { busyMs: 0, done: 0 });
  }
}

test('20 times the load gets ten times the processes within 10 s, and they are gone a minute later', async (t) => {
  // The load ends at different points of the period in which processes are removed.
  for (const highMs of [0, 7_000, 14_000, 21_000, 120_000]) {
    const world = new World();
    world.perSecond = 5;
    await world.pass(60_000);
    t.is(world.most, 1);
    world.perSecond = 100;
    await world.pass(10_000);
    t.true(world.working.length >= 10, world.lines.join('\n'));
    await world.pass(highMs);
    // Ten processes would be 100% busy, and 13 are 80% busy.
    t.true(world.most <= 14, world.lines.join('\n'));
    world.perSecond = 5;
    await world.pass(60_000);
    t.is(world.fakes.size, 1, world.lines.join('\n'));
    t.true(world.jobs.length <= 1 && world.lines.length <= 9, world.lines.join('\n'));
  }
});

test('many jobs that are soon done add no process, and few jobs that wait do', async (t) => {
  const quick = new World();
  await quick.pass(2_000);
  quick.jobMs = 10;
  quick.jobs.push(...Array(400).fill(quick.nowMs));
  await quick.pass(10_000);
  t.deepEqual([quick.most, quick.jobs.length], [1, 0]);
  const slow = new World();
  slow.jobMs = 600_000;
  slow.jobs.push(0, 0, 0);
  await slow.pass(120_000);
  t.deepEqual([slow.most, slow.fakes.size, slow.jobs.length], [3, 3, 0]);
});

test('jobs behind a concurrency limit get no more processes than the limit can use', async (t) => {
  const world = new World();
  Object.assign(world, { limit: 3, perSecond: 100, jobMs: 1_000 });
  await world.pass(120_000);
  t.is(world.most, 3);
});

test('the time that a job was delayed is no wait, and a wrong clock does not prevent scaling', async (t) => {
  const delayed = new World();
  await delayed.pass(2_000);
  delayed.ageMs = 3_600_000;
  delayed.jobMs = 800;
  delayed.jobs.push(delayed.nowMs, delayed.nowMs);
  await delayed.pass(10_000);
  t.is(delayed.most, 1);
  const early = new World({ max: 4 });
  Object.assign(early, { ageMs: -86_400_000, perSecond: 100 });
  await early.pass(10_000);
  t.is(early.most, 4);
});

test('while the servers are away, the number of processes stays', async (t) => {
  const world = new World({ max: 8 });
  world.perSecond = 15;
  await world.pass(60_000);
  const before = [world.fakes.size, world.lines.length];
  t.true(world.fakes.size > 1 && world.fakes.size < 8);
  world.isAway = true;
  await world.pass(120_000);
  t.deepEqual([world.fakes.size, world.lines.length], before);
});

test('with a minimum of 0, a process runs only while there are jobs', async (t) => {
  const world = new World({ min: 0 });
  await world.pass(60_000);
  t.is(world.most, 0);
  world.perSecond = 0.2;
  await world.pass(300_000);
  t.deepEqual(world.lines, ['u: 0 -> 1 process: 1 job is ready']);
  world.perSecond = 0;
  await world.pass(60_000);
  t.is(world.fakes.size, 0);
});

test('the pause before a restart doubles up to 30 s, and begins again after a healthy minute', async (t) => {
  const world = new World();
  const pauses = (): string =>
    world.lines.flatMap((it) => /in (\S+) s$/.exec(it)?.[1] ?? []).join();
  world.unit.reload(code('broken'));
  await world.pass(70_000);
  t.is(pauses(), '0.5,1.0,2.0,4.0,8.0,16.0,30.0,30.0');
  t.is(world.births.length, 8);
  const other = new World({ min: 5 });
  for (const lifeMs of [5_000, 5_000, 70_000]) {
    await other.pass(lifeMs);
    for (const fake of other.fakes) fake.end('SIGKILL');
  }
  await other.pass(2_000);
  const all = other.lines.map((line) => line.slice(-5, -2));
  t.deepEqual([all[4], all[9], all[14], other.working.length], ['0.5', '1.0', '0.5', 5]);
});

test('new code replaces a few processes at a time, and there are never too few', async (t) => {
  const world = new World({ min: 8, max: 8 });
  await world.pass(5_000);
  world.fewestWorking = 8;
  world.unit.reload(code('new'));
  await world.pass(15_000);
  t.deepEqual(
    [...world.fakes].map(({ file }) => file),
    Array(8).fill('new'),
  );
  t.true(world.fewestWorking === 8 && world.most <= 12, `${world.fewestWorking} ${world.most}`);
  t.deepEqual(world.lines, ['u: new jobs now run on the new code']);
});

test('new code that fails, also just after its start, stops no old process', async (t) => {
  for (const file of ['broken', 'dying']) {
    const world = new World({ min: 4 });
    await world.pass(5_000);
    world.unit.reload(code(file));
    await world.pass(120_000);
    t.is(world.working.filter((fake) => fake.file === 'old').length, 4);
    world.unit.reload(code('new'));
    await world.pass(10_000);
    t.is(world.working.map((fake) => fake.file).join(), 'new,new,new,new');
  }
});

test('while the file is broken, no process is removed', async (t) => {
  const world = new World({ min: 0 });
  world.jobs.push(0);
  world.isBroken = true;
  await world.pass(120_000);
  t.is(world.working.length, 1);
});

test('a process with too much memory is replaced, and finishes its job', async (t) => {
  const world = new World({ max: 1 });
  world.jobMs = 60_000;
  world.jobs.push(0);
  await world.pass(2_000);
  for (const fake of world.fakes) fake.memoryBytes = 150e6;
  await world.pass(5_000);
  t.deepEqual([world.fakes.size, world.working.length], [2, 1]);
  await world.pass(60_000);
  t.is(world.fakes.size, 1);
  t.deepEqual(world.lines, [
    'u: process 1 uses 150 MB, more than --max-memory 100 MB, and stops after its jobs; next start in 0.5 s',
  ]);
});

test('processes that finish long jobs do not pile up, for too much memory or for new code', async (t) => {
  for (const [max, isReloaded, most] of [
    [1, false, 2],
    [8, false, 10],
    [1, true, 2],
    [8, true, 16],
  ] as const) {
    const world = new World({ min: max, max });
    world.jobMs = 60_000;
    world.jobs.push(...Array(100).fill(0));
    for (let round = 0; round < 5; round += 1) {
      await world.pass(10_000);
      if (isReloaded) world.unit.reload(code(`version ${round}`));
      else for (const fake of world.fakes) fake.memoryBytes = 150e6;
    }
    t.true(world.lines.some((line) => line.includes('starts when a stopping one has finished')));
    await world.pass(100_000);
    t.deepEqual([world.most, world.working.length], [most, max]);
    t.true(world.working.every(({ file }) => file === (isReloaded ? 'version 4' : 'old')));
  }
});

test('a process that blocks its event loop is killed when it has lost its claims, not earlier', async (t) => {
  for (const stallMs of [0, 200_000]) {
    const world = new World({ max: 1 });
    world.stallMs = stallMs;
    await world.pass(2_000);
    for (const fake of world.fakes) fake.isBlocked = true;
    await world.pass(stallMs || 60_000);
    t.deepEqual(world.lines, []);
    await world.pass(5_000);
    t.regex(
      world.lines.join(),
      /^u: process 1 has blocked its event loop for \d+ s, and is killed/,
    );
    t.deepEqual(
      [...world.fakes].map(({ isBlocked }) => isBlocked),
      [false],
    );
  }
});

test('no process is killed because the command was suspended', async (t) => {
  const world = new World();
  await world.pass(2_000);
  world.nowMs += 3_600_000;
  await world.pass(2_000);
  t.deepEqual([world.lines, world.births.length], [[], 1]);
});

test('a job that kills its process again and again does not stop the others', async (t) => {
  const world = new World({ max: 1 });
  world.perSecond = 5;
  for (let crashes = 0; crashes < 10; crashes += 1) {
    for (const fake of world.fakes) fake.end('SIGSEGV');
    await world.pass(10_000);
  }
  t.true(world.jobs.length <= 1, world.lines.join('\n'));
});

test('processes whose start slows the others down cause no more starts', async (t) => {
  const world = new World();
  await world.pass(5_000);
  Object.assign(world, { perSecond: 100, slowdown: 7 });
  await world.pass(30_000);
  t.true(world.most <= 15, world.lines.join('\n'));
});
