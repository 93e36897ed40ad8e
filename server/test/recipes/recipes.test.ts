/**
 * Kills the programs of the recipes directly before and after each of their calls, starts them again,
 * and checks what their pages promise.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, connect, t as m, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { type RealTimeNode, startRealTimeNode } from '../example.ts';
import { repositoryRoot } from '../repository.ts';
import { type Program, programOf, programsOf, tagOf } from './program.ts';
import { type Deeds, type Part, ProgramRun } from './run.ts';

/** What happens around a program that dies. */
interface Scene {
  readonly page: string;
  /** The file of the program. Default: the first code of the page that readers can run as it is. */
  readonly program?: string;
  /**
   * The arguments of the program. `{world}` becomes a name that no other run has, and `{site}` the
   * address of a website.
   */
  readonly args?: readonly string[];
  /** The arguments when it is started again. Default: the same. */
  readonly again?: readonly string[];
  /** Happens before the first start. */
  readonly before?: (world: World) => Promise<unknown>;
  /** Happens while the program is dead. */
  readonly meanwhile?: (world: World) => Promise<unknown>;
  /** Waits until the work is done, and checks the promise of the page. */
  readonly check: (world: World, dead: Deeds, next: ProgramRun) => Promise<void>;
}

/** The surroundings of one program. */
class World {
  readonly t: ExecutionContext;
  readonly part: Part;
  readonly runs: ProgramRun[] = [];

  constructor(t: ExecutionContext, part: Part) {
    this.t = t;
    this.part = part;
  }

  /** Returns a space of the program. */
  readonly space = (name = 'default'): Space => client.space(`${this.part.prefix}${name}`);

  /** Starts a program that does not die. Default: the one of the scene. */
  readonly start = (
    args: readonly string[],
    { code }: Pick<Program, 'code'> = this.part,
  ): ProgramRun => {
    const run = new ProgramRun({ ...this.part, code, args, diesAt: undefined }, client);
    this.runs.push(run);
    return run;
  };
}

/** A website that remembers its visits. */
class Site {
  readonly #visits: { readonly path: string; readonly from: number; to: number }[] = [];
  readonly #server = createServer((request, response) => {
    const { url: path = '' } = request;
    const visit = { path, from: performance.now(), to: Number.POSITIVE_INFINITY };
    this.#visits.push(visit);
    setTimeout(() => {
      visit.to = performance.now();
      response.end(path.endsWith('/') ? 'href="a" href="b"' : '');
    }, 30);
  });

  async start(): Promise<void> {
    await new Promise<void>((resolve) => this.#server.listen(0, '127.0.0.1', resolve));
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  #of(world: string): { readonly from: number; readonly to: number }[] {
    return this.#visits.filter(({ path }) => path.startsWith(`/${world}/`));
  }

  /** The largest number of simultaneous visits. */
  visitorsMax(world: string): number {
    const visits = this.#of(world);
    const at = (time: number): number =>
      visits.filter(({ from, to }) => from <= time && time < to).length;
    return Math.max(...visits.map(({ from }) => at(from)));
  }

  /** The shortest time between two visits, in ms. */
  pauseMin(world: string): number {
    const visits = this.#of(world);
    const pauses = visits.map(({ from }, at) => from - (visits[at - 1]?.to ?? 0));
    return Math.min(...pauses);
  }

  close(): void {
    this.#server.close();
  }
}

const site = new Site();
const folder = mkdtempSync(join(tmpdir(), 'tuplet-recipes-'));
let node: RealTimeNode;
let client: Client;
let worlds = 0;

test.before(async () => {
  await site.start();
  node = await startRealTimeNode();
  client = await connect(node.url);
});

test.after.always(async () => {
  await client.close();
  await node.close();
  site.close();
  rmSync(folder, { recursive: true });
});

const nothing: Deeds = { lines: [], moments: [] };

/** Creates the surroundings of a program. `diesAt`: see `Part`. */
async function created(
  t: ExecutionContext,
  scene: Scene,
  program: Program,
  diesAt?: string,
): Promise<World> {
  worlds += 1;
  const { code } = program;
  const prefix = `w${worlds}-`;
  await client.admin.createSpace(`${prefix}default`);
  const args = (scene.args ?? []).map((each) =>
    each.replace('{site}', site.url).replace('{world}', prefix),
  );
  const world = new World(t, { code, args, prefix, diesAt });
  await scene.before?.(world);
  return world;
}

/** Starts the program again, and checks the promise. */
async function finish(scene: Scene, world: World, dead: Deeds): Promise<void> {
  const { part } = world;
  await scene.meanwhile?.(world);
  const isFirst = part.diesAt === undefined;
  const next = world.start((isFirst ? undefined : scene.again) ?? part.args);
  // A program that fails would never do its work.
  const failed = next.ended.then(() => new Promise<never>(() => {}));
  await Promise.race([scene.check(world, dead, next), failed]);
  await Promise.all(world.runs.map((run) => run.end()));
}

/** Runs programs in a process until each has died, and kills the process. */
async function die(t: ExecutionContext, parts: readonly Part[]): Promise<Deeds[]> {
  const options = { execArgv: ['--no-warnings'] };
  const child = fork(join(import.meta.dirname, 'doomed.js'), [node.url], options);
  t.teardown(() => child.kill('SIGKILL'));
  const exited = once(child, 'exit');
  child.send(parts);
  const deeds = await Promise.race([once(child, 'message'), exited.then(() => undefined)]);
  child.kill('SIGKILL');
  await exited;
  if (deeds === undefined) throw new Error('the process of the programs has exited by itself');
  return deeds[0] as Deeds[];
}

/** So many recipes run at a time. Each mostly waits for leases of sessions that have ended. */
const lanes = [1, 2, 3, 4].map(() => Promise.resolve());

/** The programs that are killed: their pages and tags. */
const killed = new Set<string>();

/** Runs the program once without harm, and then once for each moment at which it can die. */
function recipe(title: string, scene: Scene): void {
  killed.add(`${scene.page} ${tagOf(scene.program)}`);
  test(`${title}, wherever its program dies`, async (t) => {
    const before = lanes.shift();
    lanes.push(new Promise((resolve) => t.teardown(resolve)));
    await before;
    const program = await programOf(scene.page, scene.program);
    const calm = await created(t, scene, program);
    await finish(scene, calm, nothing);
    const moments = [...new Set(calm.runs.at(-1)?.moments)];
    t.true(moments.length > 0);
    const doomed = await Promise.all(moments.map((each) => created(t, scene, program, each)));
    const dead = await die(
      t,
      doomed.map(({ part }) => part),
    );
    const ends = await Promise.allSettled(
      doomed.map((world, at) => finish(scene, world, dead[at] ?? nothing)),
    );
    for (const [at, end] of ends.entries()) {
      const [moment, position = ''] = moments[at]?.split(/:(?=\d+:)/) ?? [];
      const place = `${scene.page}.md:${program.lineOf(position)}`;
      if (end.status === 'rejected') t.log(`killed ${moment} in ${place}: ${end.reason}`);
    }
    t.true(ends.every(({ status }) => status === 'fulfilled'));
    t.log(`killed at ${moments.length} moments`);
  });
}

const states = ['ready', 'handed', 'claimed', 'delayed', 'waiting', 'dead'] as const;
/** How long a check waits, in ms. */
const waitMs = 60_000;

/** Lines without those that a restart has repeated. */
function distinct(...programs: readonly Deeds[]): string[] {
  return [...new Set(programs.flatMap(({ lines }) => lines))];
}

/** How often the programs have reached a moment, such as `after write`. */
function countOf(moment: string, ...programs: readonly Deeds[]): number {
  const moments = programs.flatMap((program) => program.moments);
  return moments.filter((each) => each.startsWith(`${moment}:`)).length;
}

recipe('only one process at a time has a lock', {
  page: 'lock',
  program: 'lock',
  args: [join(folder, '{world}')],
  before: ({ part }) => writeFile(part.args[0] ?? '', '5'),
  check: async ({ t, start, part }, dead, next) => {
    const other = start(part.args);
    await Promise.all([next.ended, other.ended]);
    const count = 7 + countOf('after rename', dead);
    t.is(readFileSync(part.args[0] ?? '', 'utf8'), `${count}`);
  },
});

recipe('another leader takes over, with a higher token', {
  page: 'leader-election',
  program: 'leader',
  check: async ({ space }, _dead, next) => {
    await next.started;
    const locks = space('locks');
    const published = ['time', 'clock', m.int, m.timestamp] as const;
    const [, , token] = (await locks.read(published, { waitMs })) ?? [];
    if (token !== Number(next.lines[0]?.split(' ').at(-1)))
      await locks.read(['time', 'clock', m.greaterThan(Number(token)), m.timestamp], { waitMs });
    await next.stop();
  },
});

recipe('all processes together keep the limit of a semaphore', {
  page: 'semaphore',
  program: 'semaphore',
  args: ['1', '2', '3', '4', '5'].map((page) => `{site}/{world}/${page}`),
  check: async ({ t, part }, _dead, next) => {
    await next.ended;
    t.is(next.lines.length, part.args.length);
    t.true(site.visitorsMax(part.prefix) <= 3);
  },
});

recipe('each question gets an answer', {
  page: 'request-reply',
  program: 'request-reply',
  before: async ({ start }) => start(['who?', 'why?']),
  check: async ({ t, runs }, _dead, next) => {
    await runs[0]?.ended;
    t.deepEqual(runs[0]?.lines, ['WHO?', 'WHY?']);
    await next.stop();
  },
});

recipe('a program that asks gets its answers', {
  page: 'request-reply',
  program: 'request-reply',
  args: ['who?', 'why?'],
  before: async ({ start }) => start([]),
  check: async ({ t }, _dead, next) => {
    await next.ended;
    t.deepEqual(next.lines, ['WHO?', 'WHY?']);
  },
});

recipe('each order is shipped once, and the money adds up', {
  page: 'pipeline',
  program: 'orders',
  args: ['book', 'lamp'],
  again: [],
  check: async ({ t, space }, dead, next) => {
    await next.started;
    const shop = space('shop');
    const written = countOf('after write', dead, next);
    if (written > 0) await shop.readMany(['shipped', m.string], { min: written, waitMs });
    await next.stop();
    const shipped = await shop.count(['shipped', m.string]);
    t.true(shipped <= countOf('before write', dead, next));
    const incomes = await shop.readMany(['income', m.string, m.int]);
    t.is(incomes.length, 2 * shipped);
    t.is(
      incomes.reduce((sum, [, , amount]) => sum + amount, 0),
      50 * shipped,
    );
  },
});

recipe('work that is submitted twice is done once', {
  page: 'pipeline',
  check: async ({ t, space }, _dead, next) => {
    await next.ended;
    for (const file of ['cat.png', 'dog.png'])
      t.is(await space().count(['picture', file, m.rest], { states }), 1);
  },
});

recipe('the parts of a result are counted once', {
  page: 'scatter-gather',
  program: 'scatter-gather',
  before: async ({ start }) => start(['1000']),
  check: async ({ t, runs, space }, _dead, next) => {
    await runs[0]?.ended;
    t.deepEqual(runs[0]?.lines, ['168']);
    await next.stop();
    t.is(await space().count(), 0);
  },
});

recipe('each reader gets all news, and only the last ones twice', {
  page: 'fan-out',
  program: 'fan-out',
  before: async ({ space }) => {
    await space().write(['news', 'one']);
    await space().write(['news', 'two']);
  },
  meanwhile: ({ space }) => space().write(['news', 'three']),
  check: async ({ t }, dead, next) => {
    await next.printed(/three/);
    t.deepEqual(distinct(dead, next), ['ann reads: one', 'ann reads: two', 'ann reads: three']);
    t.true(next.lines.length + dead.lines.length <= 4);
  },
});

recipe('no process passes a barrier before all have arrived', {
  page: 'barrier',
  program: 'barrier',
  args: ['job', 'bob', '2'],
  before: async ({ start }) => start(['job', 'ann', '2']),
  check: async ({ t, runs }, dead, next) => {
    t.true(Number(runs[0]?.lines.length) <= countOf('before write', dead) + 1);
    await Promise.all([runs[0]?.ended, next.ended]);
    t.deepEqual(runs[0]?.lines, ['ann: load', 'ann: sort', 'ann: merge']);
    t.deepEqual(distinct(dead, next), ['bob: load', 'bob: sort', 'bob: merge']);
  },
});

recipe('each page is visited, with a pause between two visits', {
  page: 'rate-limit',
  program: 'crawler',
  args: ['{site}/{world}/'],
  check: async ({ t, part, space }, _dead, next) => {
    await next.started;
    await space('web').readMany(['visited', m.string], { min: 3, waitMs });
    await next.stop();
    t.true(site.pauseMin(part.prefix) >= 190, `the pause was ${site.pauseMin(part.prefix)} ms`);
  },
});

recipe('mails are sent at a limited rate', {
  page: 'rate-limit',
  check: async ({ t, space }, dead, next) => {
    await next.ended;
    // The program stops when the last mail is sent, so mails of the dead one can be left.
    const left = await space().readMany(['mail', m.string], { states });
    const sent = distinct(dead, next).map((line) => line.split(' ').at(-1));
    t.is(new Set([...sent, ...left.map(([, name]) => name)]).size, 6);
  },
});

recipe('an order is shipped or refunded, but never both', {
  page: 'workflow',
  program: 'workflow',
  args: ['book', 'unicorn'],
  again: ['book', 'unicorn', 'cancel:book'],
  check: async ({ t, space }, dead, next) => {
    await next.started;
    const ended = ['ended', m.string, m.string, m.rest] as const;
    const orders = await space('checkout').readMany(ended, { min: 2, waitMs });
    await next.stop();
    t.is(await space('checkout').count([m.oneOf('order', 'ended'), m.rest], { states }), 2);
    // Each system ignores requests that it has already seen.
    const requests = distinct(dead, next).map((line) => line.split(' (')[0]);
    const expected = orders.flatMap(([, item, end]) =>
      end === 'not charged'
        ? []
        : [`charge ${item}`, `${end === 'shipped' ? 'ship' : 'refund'} ${item}`],
    );
    t.deepEqual(requests.sort(), expected.sort());
  },
});

recipe('the jobs of each customer stay in order', {
  page: 'ordered-jobs',
  program: 'accounts',
  args: ['ann', 'bob'],
  again: [],
  check: async ({ t, space }, dead, next) => {
    await next.started;
    const customers = ['ann', 'bob'].slice(0, countOf('after writeMany', dead, next));
    const jobs = ['open the account', 'pay in 100', 'pay out 70', 'close the account'];
    while ((await space('accounts').count([m.rest], { states })) > 0) await pause(50);
    // Only one job of each customer has begun at a time.
    t.true(distinct(dead).length - countOf('after job', dead) <= 2);
    for (const name of customers) {
      const done = distinct(dead, next).filter((line) => line.startsWith(name));
      t.deepEqual(
        done,
        jobs.map((job) => `${name}: ${job}`),
      );
    }
    await next.stop();
  },
});

recipe('each number is squared once', {
  page: 'job-queue',
  program: 'worker',
  before: ({ space }) => space().writeMany([1, 2, 3].map((n) => ['square', n])),
  check: async ({ t, space }, _dead, next) => {
    await space().readMany(['squared', m.int, m.int], { min: 3, waitMs });
    await next.stop();
    t.is(await space().count([m.rest], { states }), 3);
  },
});

recipe('a program that writes jobs gets their results', {
  page: 'job-queue',
  program: 'producer',
  before: async ({ start }) => start([], await programOf('job-queue', 'worker')),
  check: async ({ t }, _dead, next) => {
    await next.ended;
    const numbers = Array.from({ length: 10 }, (_, at) => at + 1);
    t.deepEqual(
      next.lines,
      numbers.map((n) => `${n} squared is ${n * n}`),
    );
  },
});

recipe('cancelled jobs are gone after the next take', {
  page: 'job-queue',
  check: async ({ t, space }, _dead, next) => {
    await next.ended;
    // The claim of a killed program lasts until its session expires.
    do t.is(await space().take([m.rest], { waitMs: 200 }), undefined);
    while ((await space().count([m.rest], { states })) > 0);
  },
});

test('the programs of all recipes are killed', (t) => {
  const index = readFileSync(join(repositoryRoot, 'docs/README.md'), 'utf8');
  const recipes = index.split('\n#').find((part) => part.startsWith('## Recipes')) ?? '';
  const programs = [...recipes.matchAll(/guides\/([\w-]+)\.md/g)].flatMap(([, page = '']) =>
    programsOf(page).map(({ tags }) => `${page} ${tags[0]}`),
  );
  t.true(programs.length > 15);
  // The tests in client/postgres/test kill this one.
  const others = ['database client/examples/database/outbox.ts'];
  t.deepEqual(
    programs.filter((program) => !killed.has(program)),
    others,
  );
});
