import { execSync, spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { testDisk } from '../../../../sim/disk-suite.ts';
import { entryOf, isDiskError, writesOf } from '../../../../sim/disk-world.ts';
import { testOnDisk } from '../../../../test/full-disk/disk-test.ts';
import type { Clock, Disk, DiskFile } from '../../../base/environment.ts';
import { type OpenedStorage, Storage } from '../../storage/storage.ts';
import { hostClock } from '../clock.ts';
import { HostDisk } from '../disk.ts';
import { hostRandom } from '../random.ts';

function folder(t: ExecutionContext): string {
  const root = fs.mkdtempSync(join(tmpdir(), 'tuplet-disk-'));
  t.teardown(() => fs.rmSync(root, { recursive: true, force: true }));
  return root;
}

const made: string[] = [];
test.after.always(() => {
  for (const root of made) fs.rmSync(root, { recursive: true, force: true });
});

testDisk(test, async () => {
  const root = fs.mkdtempSync(join(tmpdir(), 'tuplet-disk-'));
  made.push(root);
  return { disk: await HostDisk.open(join(root, 'data')), until: async (outcome) => await outcome };
});

test('a write that goes through to the disk needs no sync, and survives a new name', async (t) => {
  const root = folder(t);
  const disk = await HostDisk.open(root);
  const file = await disk.create('before');
  await disk.rename('before', 'after');
  await file.writeThrough?.(3, Uint8Array.of(1, 2, 3));
  t.deepEqual([...(await file.read(0, 10))], [0, 0, 0, 1, 2, 3]);
  if (process.platform === 'linux') {
    const opened = fs.readdirSync('/proc/self/fd').filter((descriptor) => {
      const path = `/proc/self/fd/${descriptor}`;
      return fs.existsSync(path) && fs.readlinkSync(path) === join(root, 'after');
    });
    const flags = opened.map((descriptor) => {
      const info = fs.readFileSync(`/proc/self/fdinfo/${descriptor}`, 'utf8');
      return Number.parseInt(/flags:\s*(\d+)/.exec(info)?.[1] ?? '', 8) & fs.constants.O_DSYNC;
    });
    t.deepEqual(flags.sort(), [0, fs.constants.O_DSYNC]);
  }
  await file.close();
});

async function openStorage(
  root: string,
  onFatal: (error: Error) => void,
  watch?: Watch,
): Promise<OpenedStorage & { readonly disk: HostDisk }> {
  const disk = await HostDisk.open(root);
  const opened = await Storage.open(watch?.disk(disk) ?? disk, watch?.clock ?? hostClock, {
    random: hostRandom,
    segmentBytes: 1024 * 1024,
    reserveBytesMin: 64 * 1024,
    onFatal,
  });
  return { ...opened, disk };
}

function append(storage: Storage, index: number, bytes = 100): Promise<void> {
  const entry = entryOf(1, index, 1, new Uint8Array(bytes).fill(index));
  return new Promise((resolve) => storage.log.append(writesOf(entry), resolve));
}

/**
 * Real clock and disk under observation: `quiet` resolves when the disk is idle. Timers of a second
 * or more, which retry rejected work, run when the test says so.
 */
class Watch {
  #underWay = 0;
  #waiting: (() => void)[] = [];
  readonly #retries = new Set<() => void>();

  readonly clock: Clock = {
    ...hostClock,
    after: (delayMs, run) => {
      if (delayMs < 1_000) return hostClock.after(delayMs, run);
      const retry = (): void => run();
      this.#retries.add(retry);
      return () => this.#retries.delete(retry);
    },
  };

  disk(disk: Disk): Disk {
    return {
      open: async (name) => this.#file(await this.#watch(disk.open(name))),
      create: async (name) => this.#file(await this.#watch(disk.create(name))),
      readNow: (name, offset, size) => disk.readNow(name, offset, size),
      rename: (from, to) => this.#watch(disk.rename(from, to)),
      link: (from, to) => this.#watch(disk.link(from, to)),
      remove: (name) => this.#watch(disk.remove(name)),
      list: (folder) => this.#watch(disk.list(folder)),
      makeFolder: (folder) => this.#watch(disk.makeFolder(folder)),
      syncFolder: (folder) => this.#watch(disk.syncFolder(folder)),
      lock: () => this.#watch(disk.lock()),
    };
  }

  /** Resolves when the disk is idle and no other call follows. */
  quiet(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#poll();
    });
  }

  /** Runs the waiting retries, and the timer of the log. Returns their number. */
  tryAgain(): number {
    const retries = [...this.#retries];
    this.#retries.clear();
    for (const retry of retries) retry();
    return retries.length;
  }

  #file(file: DiskFile): DiskFile {
    return {
      write: (offset, bytes) => this.#watch(file.write(offset, bytes)),
      read: (offset, size, scratch) => this.#watch(file.read(offset, size, scratch)),
      sync: () => this.#watch(file.sync()),
      size: () => this.#watch(file.size()),
      truncate: (size) => this.#watch(file.truncate(size)),
      close: () => this.#watch(file.close()),
    };
  }

  async #watch<T>(call: Promise<T> | T): Promise<T> {
    this.#underWay += 1;
    try {
      return await call;
    } finally {
      this.#underWay -= 1;
      this.#poll();
    }
  }

  /** Checks in the next turn, because a caller makes its next call in a microtask. */
  #poll(): void {
    hostClock.soon(() => {
      if (this.#underWay > 0) return;
      for (const resolve of this.#waiting.splice(0)) resolve();
    });
  }
}

test('only the owner can read the data folder and its files', async (t) => {
  const root = join(folder(t), 'deep', 'data');
  const disk = await HostDisk.open(root);
  await (await disk.create('a')).close();
  await disk.makeFolder('log');
  t.is(fs.statSync(root).mode & 0o777, 0o700);
  t.is(fs.statSync(join(root, 'log')).mode & 0o777, 0o700);
  t.is(fs.statSync(join(root, 'a')).mode & 0o777, 0o600);
});

test('a file system error keeps its cause', async (t) => {
  const disk = await HostDisk.open(folder(t));
  const error = await t.throwsAsync(disk.open('nothing'));
  t.true(isDiskError(error, 'missing'));
  t.like(error?.cause, { code: 'ENOENT' });
});

test('log and snapshots can be read back from a real folder', async (t) => {
  const root = folder(t);
  const onFatal = (error: Error): void => t.fail(error.message);
  let index = 0;
  for (let start = 0; start < 3; start++) {
    const { storage, recovered, warnings } = await openStorage(root, onFatal);
    t.deepEqual(warnings, []);
    t.is(recovered[0]?.lastIndex ?? 0, index);
    const all: Promise<void>[] = [];
    for (let count = 0; count < 300; count++) all.push(append(storage, ++index, 9000));
    await Promise.all(all);
    const mark = { group: entryOf(1, 1).group, index: entryOf(1, index).index, term: 1 } as const;
    const writer = await storage.snapshots.begin({ ...mark, term: entryOf(1, 1).term });
    await writer.add(new Uint8Array(100_000).fill(start));
    await storage.complete(writer, BigInt(start));
    await storage.close();
  }
  const { storage, recovered } = await openStorage(root, onFatal);
  const chunks: number[] = [];
  for await (const chunk of storage.snapshots.chunksOf(entryOf(1, 1).group))
    chunks.push(chunk[0] ?? -1);
  t.deepEqual(chunks, [2]);
  t.is(recovered[0]?.lastIndex, entryOf(1, 900).index);
  t.true(storage.log.segmentCount() < 6, 'segments below the older snapshot are gone');
  await storage.close();
});

testOnDisk('a full file system behaves like the simulated one', 8, async (t, { folder: root }) => {
  const fatal: Error[] = [];
  const watch = new Watch();
  const { storage, disk } = await openStorage(root, (error) => fatal.push(error), watch);
  await append(storage, 1);
  await watch.quiet();
  t.is(storage.reserveState(), 'ok');
  // Another program fills the disk.
  const filler = join(root, 'filler');
  const descriptor = fs.openSync(filler, 'w');
  const block = new Uint8Array(64 * 1024);
  t.throws(
    () => {
      for (;;) fs.writeSync(descriptor, block);
    },
    { code: 'ENOSPC' },
  );
  fs.closeSync(descriptor);
  let index = 1;
  // Write more than a segment, so that the next spare one finds no room.
  while (index < 300) await append(storage, ++index, 4000);
  await watch.quiet();
  t.is(storage.reserveState(), 'reserve');
  for (let count = 0; count < 100; count++) await append(storage, ++index, 4000);
  t.true(watch.tryAgain() > 0);
  await watch.quiet();
  t.is(storage.reserveState(), 'reserve', 'there is still no room');
  fs.rmSync(filler);
  t.true(watch.tryAgain() > 0);
  await watch.quiet();
  t.is(storage.reserveState(), 'ok');
  await storage.close();
  const again = await openStorage(root, (error) => fatal.push(error));
  t.is(again.recovered[0]?.entries.length, index);
  t.deepEqual(fatal, []);
  await again.storage.close();
  // Otherwise the file system could not be unmounted.
  for (const each of [disk, again.disk]) each.close();
});

test('a file can be read at once although the process has too many open files', (t) => {
  const root = folder(t);
  fs.writeFileSync(join(root, 'file'), 'abc');
  const program = `
    import { openSync } from 'node:fs';
    const { HostDisk } = await import(process.argv[1]);
    const disk = await HostDisk.open(process.argv[2]);
    const { stdout } = process;
    for (const at of [0, 1]) {
      try {
        for (;;) openSync('/dev/null');
      } catch {}
      stdout.write(disk.readNow('file', at, 1));
    }`;
  const module = new URL('../disk.js', import.meta.url).href;
  const node = [process.execPath, '--input-type=module', '-e', program, module, root];
  const { stdout, stderr } = spawnSync('sh', ['-c', 'ulimit -n 256; exec "$@"', 'sh', ...node]);
  t.is(String(stdout), 'ab', String(stderr));
});

test('`allocate` reports success only if the file has got the space', async (t) => {
  const root = folder(t);
  const file = await (await HostDisk.open(root)).create('reserve');
  t.teardown(() => file.close());
  const bytes = 1_024 * 1_024;
  // Not all file systems can allocate.
  const isAllocated = await file.allocate?.(0, bytes);
  t.is(isAllocated, fs.statSync(join(root, 'reserve')).blocks * 512 >= bytes);
  t.false(await file.allocate?.(-1, bytes), 'an error leaves the work to a write');
});

/** Shell commands that take the folder `data` away from its node. `copy` is an older copy, and the node uses `link`. */
const replacements = {
  moved: 'mv data old',
  removed: 'rm -r data',
  'replaced by a copy': 'mv data old && mv copy data',
  'no longer the target of its link': 'ln -sfn copy link',
  'emptied and restored': 'rm -r data/* && cp -a copy/. data',
  'overwritten by a copy': 'cp -a copy/. data',
  'given another subfolder': 'mv data/log old && mv copy/log data',
  'given another segment': 'mv copy/log/1 data/log',
};

async function lockedDisk(t: ExecutionContext) {
  const root = folder(t);
  const run = (command: string): string => execSync(command, { cwd: root, encoding: 'utf8' });
  run('mkdir data && ln -s data link');
  const disk = await HostDisk.open(join(root, 'link'));
  t.teardown(await disk.lock());
  await disk.makeFolder('log');
  const file = await disk.create('log/new');
  t.teardown(() => file.close());
  await disk.rename('log/new', 'log/1');
  let offset = 0;
  const append = async (): Promise<void> => {
    offset += 100;
    await file.writeThrough?.(offset, Uint8Array.of(1, 2, 3));
  };
  await append();
  run('cp -a data copy');
  await append();
  return { root, disk, run, append };
}

for (const [name, command] of Object.entries(replacements))
  test(`a write is not confirmed after its folder was ${name} [4.35]`, async (t) => {
    const { root, run, append } = await lockedDisk(t);
    run(command);
    await t.throwsAsync(append, { message: new RegExp(`^${root}/link\\S* was removed, moved or`) });
  });

test('a disk never changes the folder that has taken the place of its own [4.35]', async (t) => {
  for (const [command, other] of [
    [replacements['replaced by a copy'], 'data'],
    [replacements['given another subfolder'], 'data/log'],
  ] as const) {
    const { disk, run } = await lockedDisk(t);
    run(command);
    const before = run(`find ${other}`);
    await Promise.allSettled([
      disk.create('log/2').then((file) => file.close()),
      disk.remove('log/1'),
      disk.makeFolder('files'),
    ]);
    t.is(run(`find ${other}`), before);
    t.throws(() => disk.check(), { message: /was removed, moved or replaced/ });
  }
});

test('a restored lock file stops a node, but a missing file or new permissions do not [4.35]', async (t) => {
  for (const command of ['mv copy/lock data', 'echo 1 > data/lock']) {
    const { disk, run } = await lockedDisk(t);
    run(command);
    t.throws(() => disk.check(), { message: /link\/lock was removed, moved or replaced/ });
  }
  const { disk, run, append } = await lockedDisk(t);
  run('chmod -R g+r data && rm data/lock data/log/1');
  disk.check();
  await append();
});

test('errors of a disk name the path that the user has given', async (t) => {
  const { root, disk } = await lockedDisk(t);
  await t.throwsAsync(disk.open('log/2'), { message: new RegExp(`'${root}/link/log/2'$`) });
  await t.throwsAsync(disk.lock(), { message: new RegExp(` ${root}/link$`) });
});
