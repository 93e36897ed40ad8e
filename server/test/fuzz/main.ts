/** `npm run fuzz`: searches for calls that harm three real nodes. DESIGN.md explains how. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { inspect } from 'node:util';
import { Command, Option } from 'commander';
import { Prng } from '../prng.ts';
import { repositoryRoot } from '../repository.ts';
import { attacks } from './attacks.ts';
import { describe, parse, stringify } from './call.ts';
import { FuzzCaller, type Sent } from './caller.ts';
import { runHostileUser } from './hostile-user.ts';
import { compareMemory } from './memory.ts';
import { FuzzedNodes } from './nodes.ts';
import type { Rpc } from './schema.ts';
import { FuzzSearch } from './search.ts';

/** How much CPU time a main thread should use at a stretch, in ms. */
const stretchMsAim = 100;
/** The search fails above this. It seeks the worst case, and a garbage collection can add to any stretch. */
const stretchMsMax = 500;
/** What a user with a quota of 2 MB may do to a node that has just started. */
const harmMax = {
  /** The attacks need up to 100 MB. In Node.js 24, V8 can take another 30 MB while it compiles the code. */
  growthMb: 150,
  /** On a slow machine, one turn and a full garbage collection take up to 200 ms. */
  stretchMs: 250,
  /** For a write of another user. At first, the attackers and V8's compiler compete with the node for the cores. */
  waitMs: 2_000,
};

interface Options {
  readonly minutes: string;
  readonly seed: string;
  readonly replay?: string;
  readonly hostile?: true | readonly string[];
  readonly memory?: true | string;
}

type Stretch = Sent & { readonly ms: number; readonly node: number };

const say = (line: string): void => void process.stdout.write(`${line}\n`);

/** Saves the round of a call for `--replay`, up to that call. */
function save(name: string, { call, round }: Sent): void {
  const folder = join(repositoryRoot, 'build/fuzz');
  mkdirSync(folder, { recursive: true });
  const file = join(folder, `${name}.ndjson`);
  writeFileSync(
    file,
    round
      .slice(0, round.lastIndexOf(call) + 1)
      .map(stringify)
      .join('\n'),
  );
  say(`  npm run fuzz -- --replay ${file}`);
}

function report(seed: string, caller: FuzzCaller, stretches: Stretch[], faults: string[]): void {
  const counts = [...caller.counts].map(([{ name }, its]) => `${name} ${its.accepted}/${its.sent}`);
  say(`accepted calls: ${counts.join(', ')}`);
  for (const [at, stretch] of stretches.sort((one, other) => other.ms - one.ms).entries()) {
    const { ms, node, call } = stretch;
    if (at > 0 && ms <= stretchMsAim) break;
    say(`${ms} ms of CPU time at a stretch on node ${node}, during ${describe(call)}`);
    save(`${seed}-${call.rpc.name}`, stretch);
  }
  const last = caller.sent.at(-1);
  for (const fault of faults.slice(0, 5)) say(`FAULT: ${fault}`);
  if (faults.length === 0 || last === undefined) return;
  say('the last calls:');
  for (const { call } of caller.sent.slice(-5)) say(`  ${describe(call)}`);
  save(`${seed}-fault`, last);
}

async function run({ minutes, seed, replay }: Options): Promise<boolean> {
  const nodes = await FuzzedNodes.start();
  const { faults } = nodes;
  const caller = new FuzzCaller(nodes);
  const longest = new Map<Rpc, Stretch>();
  const blame = (): void => {
    for (const { ms, atMs, node } of nodes.stretches.splice(0)) {
      const sent = caller.sent.findLast((each) => each.atMs <= atMs);
      if (sent === undefined || ms <= (longest.get(sent.call.rpc)?.ms ?? 0)) continue;
      longest.set(sent.call.rpc, { ...sent, ms, node });
      if (ms > stretchMsMax) faults.push(`a stretch of ${ms} ms, limit ${stretchMsMax}`);
    }
  };
  const beganMs = performance.now();
  try {
    if (replay === undefined) {
      const endMs = beganMs + Number(minutes) * 60_000;
      const search = new FuzzSearch(new Prng(Number(seed)), caller, nodes, endMs);
      await search.followCursors();
      while (search.hasTime) {
        await search.round();
        blame();
      }
      await search.cover();
      for (const [{ name }, { accepted, error }] of caller.counts)
        if (accepted === 0)
          faults.push(`no call of ${name} was accepted; the last error: ${error}`);
    } else {
      await caller.beginRound();
      for (const line of readFileSync(replay, 'utf8').trim().split('\n'))
        await caller.send(parse(line));
    }
    if (faults.length === 0) await nodes.restart();
  } catch (error) {
    // If a node is exiting, its exit code and its last lines say more than this error.
    await pause(2_000);
    if (faults.length === 0) faults.push(inspect(error));
  }
  blame();
  await nodes.dispose();
  report(seed, caller, [...longest.values()], faults);
  const seconds = Math.round((performance.now() - beganMs) / 1_000);
  const verdict = faults.length === 0 ? 'all nodes restarted and serve' : 'FAILED';
  say(
    `fuzz with seed ${seed}: ${seconds} s; entries took up to ${nodes.workRatio.toFixed(2)} of the limit of work; ${verdict}`,
  );
  return faults.length === 0;
}

async function runHostile({ minutes, seed, hostile = true }: Options): Promise<boolean> {
  const names = hostile === true ? Object.keys(attacks) : hostile;
  const { growthMb, stretchMs, waitMs, errors } = await runHostileUser(
    names,
    Number(seed),
    Number(minutes) * 60_000,
  );
  const hasFailed =
    growthMb > harmMax.growthMb ||
    stretchMs > harmMax.stretchMs ||
    waitMs > harmMax.waitMs ||
    errors.length > 0;
  say(
    `hostile user with seed ${seed}: the node grew by ${growthMb} MB, and used up to ${stretchMs} ms of CPU time at a stretch; the other user waited up to ${waitMs} ms, and saw ${errors[0] ?? 'no error'}${hasFailed ? '; FAILED' : ''}`,
  );
  return !hasFailed;
}

async function runMemory({ seed, memory }: Options): Promise<boolean> {
  const faults = await compareMemory(Number(seed), typeof memory === 'string' ? memory : '', say);
  for (const fault of faults) say(`FAULT: ${fault}`);
  say(`memory with seed ${seed}: ${faults.length === 0 ? 'no account is too low' : 'FAILED'}`);
  return faults.length === 0;
}

process.env['NODE_OPTIONS'] = ['loop-watch.js', 'heap-probe.js']
  .map((file) => `--import=${new URL(file, import.meta.url)}`)
  .join(' ');

await new Command('fuzz')
  .description('searches for calls that crash or stall a node, or close a link between nodes')
  .option('--minutes <number>', 'how long to search', '1')
  .option('--seed <number>', 'seed of the random choices', String(Date.now() % 1_000_000))
  .option('--replay <file>', 'instead, send the calls that a search has saved')
  .addOption(
    new Option(
      '--hostile [attacks...]',
      'instead, attack one node as a user with a quota of 2 MB',
    ).choices(Object.keys(attacks)),
  )
  .option('--memory [kind]', 'instead, compare the heap of nodes with their accounts')
  .action(async (options: Options) => {
    const mode = options.memory ? runMemory : options.hostile ? runHostile : run;
    const hasPassed = await mode(options);
    process.stdout.write('', () => process.exit(hasPassed ? 0 : 1));
  })
  .parseAsync();
