/** Three processes share a folder, and are killed in turn: 6 times, or 100 times with FULL_LENGTH=on. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import { t as m, open } from '../../src/index.ts';
import { Program, patiently, temporaryFolder } from './program.ts';

const kills = process.env['FULL_LENGTH'] === 'on' ? 100 : 6;

/** Prints each job whose write was acknowledged. Each completion writes a result, and counts in a record. */
const work = `
  const { writeSync } = await import('node:fs');
  space.worker(['job', t.string], ([, name], claim) =>
    claim.complete((tx) => {
      tx.increment(['completed', t.int], 1, 1);
      tx.write(['result', name]);
    }),
  { concurrency: 4 });
  for (let at = 0; ; at += 1) {
    const name = process.pid + '-' + at;
    await space.write(['job', name], { timeoutMs: 120_000 });
    writeSync(1, name + '\\n');
    await new Promise((done) => setTimeout(done, 10));
  }`;

test('no acknowledged write is lost, and no job is completed twice', async (t) => {
  t.timeout(kills * 60_000);
  const folder = temporaryFolder(t);
  await new Program(t, folder, `await space.write(['completed', 0]);`).ended;
  const running = [1, 2, 3].map(() => new Program(t, folder, work));
  const all = [...running];
  let takeovers = 0;
  for (let kill = 0; kill < kills; kill += 1) {
    // Every fourth kill comes while a process starts, or takes over.
    if (kill % 4 === 3) await pause(Math.random() * 1_500);
    else await Promise.all(running.map((each) => each.printed(each.lines.length + 5)));
    const owner = Number(readFileSync(join(folder, 'lock'), 'utf8'));
    const owning = running.findIndex(({ pid }) => pid === owner);
    const at = owning >= 0 && kill % 5 !== 4 ? owning : kill % running.length;
    if (at === owning) takeovers += 1;
    await running[at]?.kill();
    running[at] = new Program(t, folder, work);
    all.push(running[at]);
  }
  for (const each of running) await each.kill();
  t.true(takeovers >= kills / 2, `${takeovers} kills have hit the node`);

  await using space = await open(folder, patiently);
  const names: string[] = [];
  let results = 0;
  for await (const [tag, name] of space.readEach([m.oneOf('job', 'result'), m.string])) {
    names.push(name);
    if (tag === 'result') results += 1;
  }
  const stored = new Set(names);
  t.is(stored.size, names.length, 'a job or its result is there once');
  t.deepEqual(
    all.flatMap(({ lines }) => lines).filter((name) => !stored.has(name)),
    [],
  );
  t.deepEqual(await space.readIfExists(['completed', m.int]), ['completed', results]);
  t.true(results > kills);
  for (const { ended } of all) t.is((await ended).code, null, (await ended).errors);
  t.log(`${takeovers} takeovers, ${names.length} jobs, ${results} results`);
});
