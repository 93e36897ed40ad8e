/**
 * `npm run mutants`: puts one deliberate bug after another into a copy of the build and runs
 * seeds until a checker complains. The unchanged build must pass the same seed.
 */
import { spawn } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { linkModules, repositoryRoot as root } from '../../test/repository.ts';
import { type WorldName, worldNames } from '../worlds.ts';
import { claimMutants } from './claims-table.ts';
import { clusterMutants } from './cluster-table.ts';
import { gateMutants } from './gate-table.ts';
import { mergeMutants } from './merge-table.ts';
import { partitionMutants } from './partition-table.ts';
import { payoutMutants } from './payout-table.ts';
import { raftMutants } from './raft-table.ts';
import { tableOf } from './report.ts';
import { shopMutants } from './shop-table.ts';
import { splitMutants } from './split-table.ts';
import { type Mutant, mutants } from './table.ts';
import { transactionMutants } from './transaction-table.ts';
import { waitingMutants } from './waiting-table.ts';
import { workflowMutants } from './workflow-table.ts';

const reportPath = join(root, 'build/mutants.md');
const seedsPath = join(root, 'server/sim/mutants/seeds.json');
/** For mutants that need a long search: a seed that kills them, or 0 if only a test does. Saves hours. */
const knownSeeds: Record<string, number> = JSON.parse(readFileSync(seedsPath, 'utf8'));
/** A mutant counts as alive after so many seeds, or after `--seconds`. */
const seedsMax = 1_000;
/** Seeds for the bare Raft core, each of which takes a hundredth of the time. */
const raftSeedsMax = 10_000;
const secondsDefault = 900;
/** A search looks at the time only between seeds, and one seed can take over a minute. */
const lastSeedSecondsMax = 300;

/** Seeds that took long to find, by world and profile. They reach rare paths, so they often kill other mutants. */
const rareSeeds = new Map<string, number[]>();
/** A seed counts as rare if the search has needed this many tries. */
const rareSeedMin = 15;

/** The result for one mutant. */
export interface Verdict {
  readonly mutant: Mutant;
  readonly outcome: 'killed' | 'alive' | 'broken';
  readonly seed: number;
  readonly checker: string;
  readonly message: string;
}

/** A copy of the build whose files can be changed. */
class Copy {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'tuplet-mutants-'));
  readonly #options: Pick<Options, 'seconds' | 'tests'>;

  constructor(options: Pick<Options, 'seconds' | 'tests'>) {
    this.#options = options;
    for (const name of ['proto', 'client', 'server']) {
      mkdirSync(join(this.folder, name));
      cpSync(join(root, name, 'package.json'), join(this.folder, name, 'package.json'));
      cpSync(join(root, name, 'dist'), join(this.folder, name, 'dist'), { recursive: true });
    }
    for (const name of ['errors.json', 'tuplet', 'google'])
      cpSync(join(root, 'proto', name), join(this.folder, 'proto', name), { recursive: true });
    for (const name of ['package.json', 'ava.config.js', 'server/test/exit.mjs'])
      cpSync(join(root, name), join(this.folder, name));
    linkModules(this.folder);
  }

  remove(): void {
    rmSync(this.folder, { recursive: true, force: true });
  }

  /** Runs seeds with the mutant in place until one fails. */
  async try(mutant: Mutant): Promise<Verdict> {
    const none = { mutant, seed: 0, checker: '', message: '' };
    const originals = new Map<string, string>();
    try {
      for (const { file, find, replace } of mutant.edits) {
        const path = join(this.folder, file);
        const text = readFileSync(path, 'utf8');
        if (!originals.has(path)) originals.set(path, text);
        const parts = text.split(find);
        if (parts.length !== 2) {
          const message = `${file}: found ${parts.length - 1} times instead of once: ${find.split('\n')[0]}`;
          return { ...none, outcome: 'broken', message };
        }
        writeFileSync(path, parts.join(replace));
      }
      return { ...none, ...(await this.#run(mutant)) };
    } finally {
      for (const [path, text] of originals) writeFileSync(path, text);
    }
  }

  async #run(mutant: Mutant): Promise<Omit<Verdict, 'mutant'>> {
    const { world = 'node', profile, test } = mutant;
    if (test !== undefined) return failTests(this.folder, [test]);
    const key = `${world} ${profile}`;
    const rare = rareSeeds.get(key) ?? [];
    rareSeeds.set(key, rare);
    const known = knownSeeds[keyOf(mutant)];
    // The search has failed before, and takes much longer than the tests.
    if (this.#options.tests && known === 0) {
      const tested = await failTests(this.folder, testsBeside(mutant));
      if (tested.outcome === 'killed') return tested;
    }
    for (const seed of new Set([...(known ? [known] : []), ...rare.slice(-3)])) {
      const again = await this.#hunt({ world, seed, seeds: 1, profile });
      if (again.outcome === 'killed') return again;
    }
    const seeds = world === 'raft' ? raftSeedsMax : seedsMax;
    const found = await this.#hunt({ world, seed: 1, seeds, profile });
    if (found.outcome === 'killed' && found.seed >= rareSeedMin) rare.push(found.seed);
    if (found.outcome !== 'alive' || !this.#options.tests) return found;
    const tested = await failTests(this.folder, testsBeside(mutant));
    return tested.outcome === 'killed' ? tested : found;
  }

  /** A seed that fails without the mutant, too, does not count. */
  async #hunt(choice: Hunt): Promise<Omit<Verdict, 'mutant'>> {
    const found = await hunt(this.folder, choice, this.#options.seconds);
    if (found.outcome !== 'killed') return found;
    const { seed, checker } = found;
    if (await isSound({ ...choice, seed, seeds: 1 })) return found;
    const message = `seed ${seed}, ${checker}: also fails without the mutant`;
    return { ...found, outcome: 'broken', message };
  }
}

interface Hunt {
  readonly world: WorldName;
  readonly seed: number;
  readonly seeds: number;
  readonly profile: Mutant['profile'];
}

/** Whether the unchanged build passes, by world, profile and seed. */
const sound = new Map<string, Promise<boolean>>();

function isSound(choice: Hunt): Promise<boolean> {
  const key = `${choice.world} ${choice.profile} ${choice.seed}`;
  const known = sound.get(key);
  if (known !== undefined) return known;
  const fresh = hunt(root, choice).then(({ outcome }) => outcome === 'alive');
  sound.set(key, fresh);
  return fresh;
}

/** Runs seeds of the build in a folder until one fails. */
async function hunt(
  folder: string,
  { world, seed, seeds, profile }: Hunt,
  seconds = secondsDefault,
): Promise<Omit<Verdict, 'mutant'>> {
  const main = join(folder, 'server/dist/sim/main.js');
  const args = [
    '--max-semi-space-size=64',
    main,
    '--hunt',
    '--world',
    world,
    '--seed',
    String(seed),
  ];
  args.push('--seeds', String(seeds), '--minutes', String(seconds / 60));
  if (profile !== undefined) args.push('--profile', profile);
  const { output, errors } = await runNode(folder, args, seconds);
  const found = /^HUNT (\d+) ([^:]+): (.*)$/m.exec(output);
  if (found !== null) {
    const [, killing, checker = '', message = ''] = found;
    return { outcome: 'killed', seed: Number(killing), checker, message };
  }
  const survived = /^HUNT none (.*)$/m.exec(output);
  const message = survived?.[1] ?? errors.slice(-300).replaceAll('\n', ' ');
  return { outcome: survived ? 'alive' : 'broken', seed: 0, checker: '', message };
}

/** The unit tests in the folders of the changed files, and in the folders above these. */
function testsBeside({ edits }: Mutant): string[] {
  const folders = edits.flatMap(({ file }) => [dirname(file), dirname(dirname(file))]);
  return [...new Set(folders)].map((folder) => `${folder}/test/*.test.js`);
}

/** Runs test files of the build in a folder, until one fails. */
async function failTests(
  folder: string,
  tests: readonly string[],
): Promise<Omit<Verdict, 'mutant'>> {
  const ava = join(root, 'node_modules/.bin/ava');
  const { output } = await runNode(folder, [ava, '--fail-fast', '--timeout', '30s', ...tests]);
  const [, message] = /✘ \[fail\]: (.*)/.exec(output) ?? [];
  if (message !== undefined) {
    const [, file] = /(\S+\.test)\.ts:\d+/.exec(output) ?? [];
    const fallback = tests[0]?.includes('*') ? 'a unit test' : tests[0];
    return {
      outcome: 'killed',
      seed: 0,
      checker: basename(file ?? fallback ?? '', '.js'),
      message,
    };
  }
  // A mutant can make a test wait forever. But so can a slow machine.
  const hangs = output.includes('✘ Timed out') && folder !== root;
  if (hangs && (await failTests(root, tests)).outcome === 'alive')
    return { outcome: 'killed', seed: 0, checker: 'a test that hangs', message: '' };
  const outcome = output.includes('✘') ? 'broken' : 'alive';
  return { outcome, seed: 0, checker: '', message: output.slice(-300).replaceAll('\n', ' ') };
}

async function runNode(
  cwd: string,
  args: string[],
  seconds = secondsDefault,
): Promise<Record<'output' | 'errors', string>> {
  const child = spawn(process.execPath, args, { cwd, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  let errors = '';
  child.stdout.on('data', (bytes: Buffer) => {
    output += bytes.toString();
  });
  child.stderr.on('data', (bytes: Buffer) => {
    errors += bytes.toString();
  });
  // Ends a mutant that hangs, for example in an endless loop.
  const secondsMax = seconds + lastSeedSecondsMax;
  const stop = setTimeout(() => {
    errors += `\nstill running after ${secondsMax} s`;
    child.kill('SIGKILL');
  }, secondsMax * 1000);
  await new Promise((resolve) => child.on('close', resolve));
  clearTimeout(stop);
  return { output, errors };
}

function rowOf({ mutant, outcome, seed, checker, message }: Verdict): string {
  const by = seed > 0 ? `seed ${seed}` : 'test';
  const killer = `${by.padEnd(9)} ${checker.padEnd(24)} ${message.slice(0, 60)}`;
  const what = outcome === 'killed' ? killer : `${outcome} ${message}`;
  return `  ${mutant.name.padEnd(59)} ${what}\n`;
}

const help = `
A mutant is killed when a checker reports it. It has survived after ${seedsMax} seeds (${raftSeedsMax} in the
Raft world) or --seconds. The exit code is 0 if all were killed, otherwise 1. The results are in build/mutants.md.

Examples:
  $ npm run mutants                             # all mutants; takes hours if the simulation has changed
  $ npm run mutants -- --only 'returned|torn tail'
  $ npm run mutants -- --seconds 30 --tests     # a quick pass
  $ npm run mutants -- --world raft --save-seeds
  $ npm run mutants -- --world node --in cluster # node mutants in a cluster
`;

/** The same bug in another world, without its profile. */
function inWorld(mutant: Mutant, world: WorldName | undefined): Mutant {
  return world === undefined ? mutant : { name: mutant.name, edits: mutant.edits, world };
}

function keyOf({ name, profile }: Mutant): string {
  return `${name} (${profile ?? 'any'})`;
}

function saveSeed({ mutant, seed }: Verdict): void {
  if (seed === 0 || seed >= rareSeedMin) knownSeeds[keyOf(mutant)] = seed;
  else delete knownSeeds[keyOf(mutant)];
  writeFileSync(seedsPath, `${JSON.stringify(knownSeeds, undefined, 2)}\n`);
}

function countOf(text: string): number {
  const count = Number(text);
  if (!Number.isInteger(count) || count < 1)
    throw new InvalidArgumentError('must be a whole number above 0');
  return count;
}

interface Options {
  readonly only: string;
  readonly workers: number;
  readonly seconds: number;
  readonly tests?: true;
  readonly world?: WorldName;
  readonly in?: WorldName;
  readonly saveSeeds?: true;
}

function parseOptions(): Options {
  return new Command('npm run mutants --')
    .description(
      'Put known bugs into a copy of the build, and check that the simulator notices each.',
    )
    .option(
      '--only <texts>',
      'only mutants whose names contain one of these texts, separated by |',
      '',
    )
    .option('--workers <count>', 'number of mutants that run at the same time', countOf, 2)
    .option(
      '--seconds <count>',
      'how long to search for a seed that kills a mutant',
      countOf,
      secondsDefault,
    )
    .option('--tests', 'if no seed kills a mutant, run the unit tests beside the changed code')
    .addOption(new Option('--world <name>', 'only mutants of this world').choices(worldNames))
    .addOption(
      new Option('--in <name>', 'run all of them in this world instead of their own').choices(
        worldNames,
      ),
    )
    .option('--save-seeds', 'keep the seeds that needed a long search, in seeds.json')
    .addHelpText('after', help)
    .parse()
    .opts<Options>();
}

async function main(): Promise<number> {
  const values = parseOptions();
  const wanted = values.only.split('|');
  const all = [
    ...mutants,
    ...claimMutants,
    ...shopMutants,
    ...workflowMutants,
    ...payoutMutants,
    ...transactionMutants,
    ...raftMutants,
    ...partitionMutants,
    ...clusterMutants,
    ...splitMutants,
    ...mergeMutants,
    ...waitingMutants,
    ...gateMutants,
  ];
  const waiting = all
    .filter(
      ({ name, world = 'node' }) =>
        wanted.some((text) => name.includes(text)) && world === (values.world ?? world),
    )
    .map((mutant) => inWorld(mutant, values.in));
  const chosen = waiting.length;
  const begunMs = Date.now();
  const verdicts: Verdict[] = [];
  mkdirSync(dirname(reportPath), { recursive: true });
  const work = async (): Promise<void> => {
    const copy = new Copy(values);
    try {
      for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
        const verdict = await copy.try(next);
        verdicts.push(verdict);
        process.stdout.write(rowOf(verdict));
        // After each mutant, so that an interrupted run keeps its results.
        writeFileSync(reportPath, tableOf(verdicts));
        if (values.saveSeeds && verdict.outcome === 'killed') saveSeed(verdict);
      }
    } finally {
      copy.remove();
    }
  };
  await Promise.all(Array.from({ length: values.workers }, work));
  const killed = verdicts.filter(({ outcome }) => outcome === 'killed').length;
  const killers = new Map<string, number>();
  for (const { checker } of verdicts) {
    if (checker !== '') killers.set(checker, (killers.get(checker) ?? 0) + 1);
  }
  const by = [...killers].sort(([, one], [, other]) => other - one);
  const seconds = Math.round((Date.now() - begunMs) / 1000);
  process.stdout.write(
    `${killed === chosen ? 'ok' : 'FAILED'}: ${killed} of ${chosen} killed in ${seconds} s ` +
      `(${by.map(([checker, count]) => `${checker} ${count}`).join(', ')})\n`,
  );
  return killed === chosen ? 0 : 1;
}

process.exitCode = await main();
