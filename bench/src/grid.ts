/** A data grid with many records: how long its daily questions take, and what the indexes for them cost. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, connect, type Space, t } from '@tuplet/client';
import { type KeyValueOptions, putAndGet } from './grid-keys.ts';
import { median } from './latency.ts';
import { snapshotsEnded } from './memory.ts';
import { processCpuUs } from './process-cpu.ts';
import { say, verdict } from './report.ts';
import { MeasuredServer } from './server-process.ts';

/** The median time of a question, and the cost of four indexes as a multiple of that without. */
const targets = { questionMs: 2, writeCpu: 1.5, memory: 2 };
const cities = 1_000;
/** A prime. It shuffles the scores, which are all different if it does not divide the number of records. */
const scoreStep = 7_919;
/** The last tenth of the records is written one by one, in this many parts, with this many calls at once. */
const singly = { share: 0.1, parts: 10, lanes: 64 };
/** Number of records per call for the others. */
const batch = 1_000;
const users = ['user', t.rest] as const;

/** A server, and the CPU time of its single writes. */
interface Subject {
  readonly server: MeasuredServer;
  readonly client: Client;
  readonly space: Space;
  readonly emptyRss: number;
  writeCpuUs: number;
}

interface Question {
  readonly name: string;
  /** `id` is that of a random record. Resolves with whether the answer is right. */
  ask(space: Space, id: number): Promise<boolean>;
}

/** Measures one node with default settings, and no declared index. */
export async function grid(folder: string, options: KeyValueOptions): Promise<unknown> {
  const { records, seconds } = options;
  if (records % cities !== 0 || records % scoreStep === 0)
    throw new Error(`--records must be a multiple of ${cities}, and not of ${scoreStep}`);
  const subjects: Subject[] = [];
  let figures: object;
  try {
    const [plain, indexed] = [await start(folder, subjects), await start(folder, subjects)];
    const cost = await costOfIndexes(plain, indexed, records);
    const answers = [];
    for (const question of questions(records))
      answers.push(await measure(indexed, question, records, seconds));
    figures = { records, cost, questions: answers };
  } finally {
    for (const { client, server } of subjects) await client.close().then(() => server.close());
  }
  return { ...figures, keys: await putAndGet(folder, options) };
}

async function start(folder: string, started: Subject[]): Promise<Subject> {
  const server = await MeasuredServer.start(folder, { probe: true });
  const client = await connect(`tuplet://${server.address}`);
  const { rss: emptyRss } = await server.ask('memory');
  const subject = { server, client, space: client.space('default'), emptyRss, writeCpuUs: 0 };
  started.push(subject);
  return subject;
}

function user(id: number, records: number) {
  const details = { email: `u${id}@example.org`, age: 18 + (id % 60) };
  return ['user', id, `city${id % cities}`, (id * scoreStep) % records, details] as const;
}

/** A template for each of the four indexes. */
const by = {
  city: (id: number) => ['user', t.any, `city${id % cities}`, t.rest] as const,
  ids: (ids: readonly number[]) => ['user', t.oneOf(...ids), t.rest] as const,
  email: (id: number) =>
    ['user', t.any, t.any, t.any, t.record({ email: `u${id}@example.org` })] as const,
  scores: (from: number) => ['user', t.any, t.any, t.between(from, from + 99), t.any] as const,
};

function questions(records: number): readonly Question[] {
  const hundredIds = (id: number): number[] =>
    Array.from({ length: 100 }, (_, at) => (id + at * scoreStep) % records);
  return [
    {
      name: `count of one city (${records / cities} matches)`,
      ask: async (space, id) => (await space.count(by.city(id))) === records / cities,
    },
    {
      name: '100 ids with oneOf',
      ask: async (space, id) => (await space.readMany(by.ids(hundredIds(id)))).length === 100,
    },
    {
      name: 'by email, inside the record',
      ask: async (space, id) => (await space.readMany(by.email(id)))[0]?.[1] === id,
    },
    {
      name: 'a range with 100 matches',
      ask: async (space, id) =>
        (await space.readMany(by.scores(id % (records - 99)))).length === 100,
    },
    { name: 'count of the tag', ask: async (space) => (await space.count(users)) === records },
    {
      name: 'top 10 by score',
      ask: async (space) => {
        const top = await space.readMany(users, { orderBy: 3, descending: true, limit: 10 });
        return top[9]?.[3] === records - 10;
      },
    },
  ];
}

/** Writes the same records to both servers. Only one of them gets questions that need indexes. */
async function costOfIndexes(plain: Subject, indexed: Subject, records: number): Promise<unknown> {
  const part = Math.floor((records * singly.share) / singly.parts);
  const loaded = records - part * singly.parts;
  for (const { space } of [plain, indexed])
    for (let from = 0; from < loaded; from += batch) {
      const length = Math.min(batch, loaded - from);
      await space.writeMany(Array.from({ length }, (_, at) => user(from + at, records)));
    }
  const indexes = await buildIndexes(indexed);
  for (const { server } of [plain, indexed]) await snapshotsEnded(server);
  for (let round = 0; round < singly.parts; round += 1)
    for (const subject of round % 2 === 0 ? [plain, indexed] : [indexed, plain]) {
      let next = loaded + round * part;
      const end = next + part;
      const lane = async (): Promise<void> => {
        while (next < end) await subject.space.write(user(next++, records));
      };
      const beforeUs = processCpuUs(subject.server.pid);
      await Promise.all(Array.from({ length: singly.lanes }, lane));
      subject.writeCpuUs += processCpuUs(subject.server.pid) - beforeUs;
    }
  const costOf = async ({ server, emptyRss, writeCpuUs }: Subject) => {
    await snapshotsEnded(server);
    const { rss } = await server.ask('memory');
    return { writeCpu: writeCpuUs / (records - loaded), memory: (rss - emptyRss) / records };
  };
  const [none, four] = [await costOf(plain), await costOf(indexed)];
  say(`four indexes: ${indexes.join('; ')}`);
  const names = { writeCpu: 'µs of server CPU per write', memory: 'bytes of RSS per record' };
  for (const name of ['writeCpu', 'memory'] as const) {
    const times = four[name] / none[name];
    const judged = `${times.toFixed(2)} times (target ${targets[name]}: ${verdict(times <= targets[name])})`;
    say(`  ${four[name].toFixed(0)} ${names[name]}, ${none[name].toFixed(0)} without: ${judged}`);
  }
  return { indexes, none, four };
}

/** Returns the names of the four indexes, when they are all in use. */
async function buildIndexes({ client, space }: Subject): Promise<readonly string[]> {
  const templates = [by.city(0), by.ids([1, 2]), by.email(0), by.scores(0)];
  let names: string[] = [];
  for (let tries = 0; tries < 120; tries += 1) {
    names = [];
    for (const template of templates) {
      await space.count(template);
      const explained = await client.admin.explainTake(space.name, template);
      // Until its index is built, a template uses another one, and examines all records.
      for (const { index, examined, matches } of explained)
        if (examined < matches + 100) names.push(index);
    }
    if (new Set(names).size === templates.length) return names;
    await delay(500);
  }
  throw new Error(`the server has not built four indexes, but only: ${names.join('; ')}`);
}

/** Makes one call after the other for twice `seconds`. The first half builds the index, and does not count. */
async function measure(
  { server, space }: Subject,
  { name, ask }: Question,
  records: number,
  seconds: number,
): Promise<unknown> {
  const timed = async (): Promise<number> => {
    const beganMs = performance.now();
    if (!(await ask(space, Math.floor(Math.random() * records))))
      throw new Error(`wrong answer to "${name}"`);
    return performance.now() - beganMs;
  };
  const repeated = async (): Promise<number[]> => {
    const endMs = performance.now() + 1_000 * seconds;
    const times = [await timed()];
    while (performance.now() < endMs) times.push(await timed());
    return times;
  };
  await repeated();
  const beforeUs = processCpuUs(server.pid);
  const times = await repeated();
  const serverCpuMs = (processCpuUs(server.pid) - beforeUs) / times.length / 1_000;
  const medianMs = median(times);
  const judged = `target ${targets.questionMs}: ${verdict(medianMs <= targets.questionMs)}`;
  say(
    `${name.padEnd(34)} ${medianMs.toFixed(2).padStart(7)} ms (${judged}), server CPU ${serverCpuMs.toFixed(2)} ms`,
  );
  return { name, medianMs, serverCpuMs, calls: times.length };
}
