/** Checks the actual system calls: what is synced, and when. */
import { spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { testWith } from '../../../../test/test-with.ts';

const appends = 1000;
const strace = ['strace', '-o', '/dev/null', 'true'];

const module = (name: string): string => JSON.stringify(new URL(name, import.meta.url).href);

/** A process that appends several entries at a time, and prints each answer. */
function appending(root: string): string {
  return `
    import * as fs from 'node:fs';
    const { HostDisk } = await import(${module('../disk.js')});
    const { hostClock } = await import(${module('../clock.js')});
    const { hostRandom } = await import(${module('../random.js')});
    const { WriteAheadLog } = await import(${module('../../storage/write-ahead-log.js')});
    const { log } = await WriteAheadLog.open(await HostDisk.open(${JSON.stringify(root)}), hostClock, {
      random: hostRandom, segmentBytes: 256 * 1024, bases: new Map(),
      onFatal: (error) => { throw error; },
    });
    let next = 0;
    const one = () => new Promise((resolve) => {
      const index = ++next;
      const payload = new TextEncoder().encode('entry ' + index + ';');
      log.append([{ group: 1, entries: [{ term: 1, index, payload }] }], () => {
        fs.writeSync(1, 'answer ' + index + ';');
        resolve();
      });
    });
    const lane = async () => { while (next < ${appends}) await one(); };
    await Promise.all(Array.from({ length: 8 }, lane));
    await log.close();`;
}

/** The number of answers in a trace, and those that were sent before their entry was on disk. */
function judge(trace: string): { early: number[]; answers: number } {
  /** The descriptors with O_DSYNC, whose writes return when the data is on disk. */
  const synchronous = new Set<string>();
  const stored = new Set<string>();
  /** The effect of each thread's unfinished call when it returns. */
  const calls = new Map<string, (result: string) => void>();
  const early: number[] = [];
  let answers = 0;
  for (const line of trace.split('\n')) {
    const [, thread = '', call = ''] = /^(\d+)\s+(.*)$/.exec(line) ?? [];
    if (call.startsWith('openat(')) {
      const isSynchronous = call.includes('O_DSYNC');
      calls.set(thread, (descriptor) => {
        if (isSynchronous) synchronous.add(descriptor);
        else synchronous.delete(descriptor);
      });
    } else if (call.startsWith('pwrite64(')) {
      const entries = call.match(/entry \d+;/g) ?? [];
      const isSynchronous = synchronous.has(/\((\d+)/.exec(call)?.[1] ?? '');
      calls.set(thread, () => {
        if (isSynchronous) for (const entry of entries) stored.add(entry);
      });
    } else if (call.startsWith('write(1,')) {
      for (const [, index] of call.matchAll(/answer (\d+);/g)) {
        answers++;
        if (!stored.has(`entry ${index};`)) early.push(Number(index));
      }
    }
    const result = /= (\d+)$/.exec(call)?.[1];
    if (call.includes('unfinished') || result === undefined) continue;
    calls.get(thread)?.(result);
    calls.delete(thread);
  }
  return { early, answers };
}

/** The `strace` output of a script. */
function traced(
  t: ExecutionContext,
  root: string,
  { script, what }: { readonly script: string; readonly what: readonly string[] },
): string {
  const out = join(root, 'trace');
  const node = [process.execPath, '--input-type=module', '-e', script];
  const run = spawnSync('strace', ['-f', ...what, '-o', out, ...node], { encoding: 'utf8' });
  t.is(run.status, 0, run.stderr);
  return fs.readFileSync(out, 'utf8');
}

function temporary(t: ExecutionContext): string {
  const root = fs.mkdtempSync(join(tmpdir(), 'tuplet-strace-'));
  t.teardown(() => fs.rmSync(root, { recursive: true, force: true }));
  return root;
}

testWith(
  strace,
  'each of 1,000 answers is sent after its frame has reached the disk [4.1]',
  (t) => {
    const root = temporary(t);
    const what = ['-e', 'trace=openat,pwrite64,write', '-s', '65536'];
    const trace = traced(t, root, { script: appending(join(root, 'data')), what });
    const { early, answers } = judge(trace);
    t.true(answers >= appends);
    t.deepEqual(early, []);
    // Check the checker: if the writes are not synchronous, every answer is early.
    const blind = trace.replaceAll('O_DSYNC', '');
    t.is(judge(blind).early.length, answers);
  },
);

testWith(strace, 'each new folder is synced in its parent folder', (t) => {
  const root = temporary(t);
  const script = `
    const { makeFolders } = await import(${module('../make-folders.js')});
    await makeFolders(${JSON.stringify(join(root, 'a', 'b', 'c'))});`;
  const trace = traced(t, root, { script, what: ['-y', '-e', 'trace=fsync'] });
  const synced = [...trace.matchAll(/fsync\(\d+<([^>]*)>/g)].map(([, path]) => path);
  t.deepEqual(synced, [root, join(root, 'a'), join(root, 'a', 'b')]);
});
