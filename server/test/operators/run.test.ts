/** `tuplet run` with real processes. server/src/cli/run/test/unit.test.ts tests how soon it decides. */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, t as m, metaOf, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../patient-client.ts';
import { type Running, runCommand, startCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { repositoryRoot } from '../repository.ts';

let server: ServerProcess;
let client: Client;
let spaces = 0;

test.before(async () => {
  server = await ServerProcess.start();
  client = await connect(`tuplet://${server.address}`);
});

test.after.always(async () => {
  await client.close();
  await server.dispose();
});

/** A unit whose jobs wait for a tuple that names their gate. Each start of a job is noted in a file. */
function unitsOf(version: string): string {
  return `
import { spawn } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { t } from '@tuplet/client';
const kept = [];
process.once('beforeExit', async () => {
  await new Promise(setImmediate);
  appendFileSync('cleaned', process.pid + '\\n');
});
export const jobs = (space) =>
  space.worker(['job', t.int, t.string], async ([, id, gate], claim) => {
    appendFileSync('starts', id + '\\n');
    if (gate === 'large') kept.push(Buffer.alloc(200e6, 1));
    if (gate === 'large') spawn('sleep', ['600'], { stdio: 'inherit' });
    if (gate !== 'none') await space.read(['open', gate], { waitMs: 600_000 });
    return [['done', id, ${version}, process.pid, claim.failures]];
  });`;
}

/** A folder with `units.mjs`, and a space. */
class Project {
  readonly folder = mkdtempSync(join(tmpdir(), 'tuplet-run-'));
  readonly space: Space = client.space(`run-${spaces++}`);
  readonly #t: ExecutionContext;

  static async create(t: ExecutionContext): Promise<Project> {
    const project = new Project(t);
    await client.admin.createSpace(project.space.name);
    return project;
  }

  constructor(t: ExecutionContext) {
    this.#t = t;
    symlinkSync(join(repositoryRoot, 'node_modules'), join(this.folder, 'node_modules'));
    this.save('units.mjs', unitsOf('1'));
    t.teardown(() => rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 }));
  }

  /** In one step, so that no process sees half of it. */
  save(name: string, text: string): void {
    writeFileSync(join(this.folder, 'new'), text);
    renameSync(join(this.folder, 'new'), join(this.folder, name));
  }

  run(...args: readonly string[]): Running {
    const where = ['-s', `tuplet://${server.address}`, '--space', this.space.name];
    const running = startCommand(['run', ...args, ...where], { cwd: this.folder });
    this.#t.teardown(() => running.child.kill('SIGKILL'));
    return running;
  }

  /** The ids of the jobs that were started, in ascending order. */
  starts(): number[] {
    return this.numbersIn('starts');
  }

  numbersIn(file: string): number[] {
    const text = readFileSync(join(this.folder, file), { encoding: 'utf8', flag: 'a+' });
    return (text.match(/\d+/g) ?? []).map(Number).sort((a, b) => a - b);
  }

  /** Writes a job, and waits until a handler has it. */
  async begin(id: number, gate: string): Promise<void> {
    await this.space.write(['job', id, gate]);
    while (!this.starts().includes(id)) await pause(20);
  }

  async result(id: number): Promise<{ version: number; pid: number; failures: number }> {
    const [, , version, pid, failures] = await this.space.take(['done', id, m.int, m.int, m.int]);
    return { version, pid, failures };
  }
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

/** Waits until this many lines match. */
async function printed(running: Running, pattern: RegExp, times = 1): Promise<void> {
  for (let count = 1; ; count += 1) {
    const lines = await running.lines(count);
    if (lines.filter((line) => pattern.test(line)).length >= times) return;
  }
}

// Jobs wait for a gate, and no time is checked, so that this also holds on a busy machine.
test('20 times the jobs get ten times the processes, which go again, and each job runs once', async (t) => {
  const project = await Project.create(t);
  const { space } = project;
  const running = project.run('units.mjs', '--max', '10', '--max-wait', '100ms', '--idle', '500ms');
  await project.begin(0, 'rush');
  await space.writeMany(Array.from({ length: 19 }, (_, at) => ['job', 1 + at, 'rush']));
  while (project.starts().length < 10) await pause(20);
  await space.write(['open', 'rush']);
  // Jobs keep coming while processes are removed.
  let isBack = false;
  void printed(running, /^jobs: \d+ -> 1 process: they were \d+% busy$/).then(() => {
    isBack = true;
  });
  const results = await Promise.all(Array.from({ length: 20 }, (_, id) => project.result(id)));
  for (let after = 0; after < 5; after += isBack ? 1 : 0) {
    await space.write(['job', results.length, 'none']);
    results.push(await project.result(results.length));
    await pause(20);
  }
  const pids = [...new Set(results.slice(0, 20).map(({ pid }) => pid))];
  t.true(pids.length >= 10);
  while (pids.filter(isAlive).length > 1) await pause(20);
  running.child.kill('SIGTERM');
  const { code, out, said } = await running.ended;
  t.deepEqual([code, said.filter((line) => !line.includes('still waiting'))], [0, []]);
  t.regex(out, /^jobs: 1 to 10 processes for job,\?int,\?string in run-\d+$/m);
  t.regex(out, /^jobs: \d -> 10 processes: \d+ jobs are ready, the oldest for [\d.]+ s$/m);
  t.deepEqual(project.starts(), [...results.keys()]);
  t.true(results.every(({ failures }) => failures === 0));
  t.is(await space.count(), 1);
  const cleaned = project.numbersIn('cleaned');
  t.true(
    pids.every((pid) => cleaned.includes(pid)),
    'each process has cleaned up',
  );
});

test('SIGHUP loads new code while a job of the old code runs, and broken code changes nothing', async (t) => {
  const project = await Project.create(t);
  const running = project.run('units.mjs', '--max', '1');
  await project.begin(0, 'none');
  const { pid } = await project.result(0);
  project.save('units.mjs', 'export const jobs = (;');
  running.child.kill('SIGHUP');
  await printed(running, /^cannot load units.mjs, so the old processes continue: Unexpected token/);
  await project.begin(1, 'long');
  project.save('units.mjs', unitsOf('2'));
  running.child.kill('SIGHUP');
  await printed(running, /^jobs: new jobs now run on the new code$/);
  await project.begin(2, 'none');
  t.like(await project.result(2), { version: 2 });
  running.child.kill('SIGINT');
  await printed(running, /^stopping/);
  await project.space.write(['open', 'long']);
  t.deepEqual(await project.result(1), { version: 1, pid, failures: 0 });
  const { code, said } = await running.ended;
  t.deepEqual([code, project.starts()], [0, [0, 1, 2]]);
  t.regex(said.join('\n'), /units\.mjs:1/);
});

test('--watch follows imported files, and --min 0 starts a process for a job', async (t) => {
  const project = await Project.create(t);
  project.save('units.mjs', `import { version } from './version.mjs';${unitsOf('version')}`);
  project.save('version.mjs', 'export const version = ;');
  const running = project.run('units.mjs', '--watch', '--min', '0', '--max', '1');
  await new Promise<void>((resolve) =>
    running.child.stderr?.on('data', (text) => /cannot load/.test(String(text)) && resolve()),
  );
  project.save('version.mjs', 'export const version = 7;');
  await printed(running, /^jobs: 0 to 1 process /);
  await project.begin(0, 'none');
  t.like(await project.result(0), { version: 7 });
  await printed(running, /^jobs: 0 -> 1 process: 1 job is ready$/);
});

test('a process that dies or uses too much memory is replaced, and none outlives the command', async (t) => {
  const project = await Project.create(t);
  const running = project.run('units.mjs', '--max', '1', '--max-memory', '200MB');
  await project.begin(0, 'none');
  const { pid } = await project.result(0);
  process.kill(pid, 'SIGKILL');
  await printed(running, new RegExp(`^jobs: process ${pid} ended: SIGKILL; next start in 0.5 s$`));
  await project.begin(1, 'large');
  await printed(running, /^jobs: process \d+ uses \d+ MB, more than --max-memory 200 MB/);
  await project.begin(2, 'large');
  running.child.kill('SIGKILL');
  await once(running.child, 'exit');
  await project.space.write(['open', 'large']);
  const [first, second] = [await project.result(1), await project.result(2)];
  t.not(first.pid, second.pid);
  // The processes and their programs share the output, which only closes with the last of them.
  await running.ended;
  t.deepEqual(project.starts(), [0, 1, 2]);
});

test('after --stop-timeout, a job returns to the space without a failure, and its process cleans up', async (t) => {
  const project = await Project.create(t);
  const running = project.run('units.mjs', '--max', '1', '--stop-timeout', '100ms');
  await project.begin(0, 'never');
  running.child.kill('SIGTERM');
  const { code, said } = await running.ended;
  t.is(code, 0);
  t.notRegex(said.join('\n'), /failed/);
  const job = await project.space.read(['job', m.rest], { states: ['ready'], waitMs: 60_000 });
  t.like(metaOf(job), { state: 'ready', failures: 0 });
  t.is(project.numbersIn('cleaned').length, 2, 'once for the check, and once for the job');
});

test.serial('a wrong file ends the command with the reason, and no job is taken', async (t) => {
  const project = await Project.create(t);
  await project.space.write(['job']);
  const worker = "space.worker(['job'], () => {}";
  const files = [
    ['a.mjs', 'export const a = 1;', /a.mjs exports no function; write for example/],
    ['b.cjs', `exports.a = (space) => ${worker}); exports.b = () => {};`, /"b" started no worker/],
    ['c.mjs', `export default (space) => ${worker}, { concurency: 2 });`, /concurency/],
    ['d.mjs', `export const a = (_, c) => c.space('no').worker(['a'], () => {});`, /SPACE_NOT_F/],
  ] as const;
  await Promise.all(
    files.map(async ([name, text, reason]) => {
      project.save(name, text);
      const { code, said } = await project.run(name).ended;
      t.is(code, 1);
      t.regex(said.at(-1) ?? '', new RegExp(`^tuplet: cannot load ${name}: .*${reason.source}`));
    }),
  );
  t.like(metaOf(await project.space.readIfExists(['job'])), { state: 'ready', deliveries: 0 });
  t.like(await runCommand(['run', 'missing.mjs']), { code: 2 });
});
