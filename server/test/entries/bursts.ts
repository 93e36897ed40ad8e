/** Counts the log entries of 64 calls that arrive together, for a client in any language. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { ServerProcess } from '../process/server-process.ts';

/** In this order, each has the tuples that it needs. */
const verbs = ['write', 'take', 'put', 'increment', 'commit', 'step'] as const;
export type Verb = (typeof verbs)[number];
export const burstCalls = 64;
const entriesMax = 4;
/** Cold code and a busy machine spread a burst over more turns. So the best of so many rounds counts. */
const roundsMax = 20;

/** Prepares a burst, and returns the function that sends it. */
export type Bursts = (verb: Verb) => Promise<() => Promise<unknown>>;

export interface CountedServer {
  readonly process: ServerProcess;
  readonly url: string;
  /** How many log entries it has committed. */
  entries(): Promise<number>;
}

export async function startCounted(t: ExecutionContext): Promise<CountedServer> {
  const metrics = Promise.withResolvers<string>();
  const log = (text: string): void => {
    const [, url] = /metrics at (http:[^"\s]*)/.exec(text) ?? [];
    if (url !== undefined) metrics.resolve(`${url}/metrics`);
  };
  const server = await ServerProcess.start({ arguments: ['--listen-http', '127.0.0.1:0'], log });
  t.teardown(() => server.dispose());
  const entries = async (): Promise<number> => {
    const text = await (await fetch(await metrics.promise)).text();
    return Number(/^tuplet_proposals_committed_total\S* (\d+)/m.exec(text)?.[1]);
  };
  return { process: server, url: `tuplet://${server.address}`, entries };
}

/** The server is paused while the client sends, so that the count does not depend on how fast that is. */
export async function checkBursts(
  t: ExecutionContext,
  server: CountedServer,
  bursts: Bursts,
): Promise<void> {
  const counts = new Map<Verb, number[]>(verbs.map((verb) => [verb, []]));
  const isShared = (all: number[]): boolean => all.some((each) => each > 0 && each <= entriesMax);
  for (let round = 0; round < roundsMax && !counts.values().every(isShared); round += 1)
    for (const verb of verbs) {
      const send = await bursts(verb);
      const before = await server.entries();
      server.process.signal('SIGSTOP');
      const resumed = pause(250).then(() => server.process.signal('SIGCONT'));
      await Promise.all([send(), resumed]);
      counts.get(verb)?.push((await server.entries()) - before);
    }
  const text = [...counts].map(([verb, all]) => `${verb}: ${all.join(' ')}`).join(', ');
  t.log(text);
  t.true(counts.values().every(isShared), text);
}

/** The program reads a verb, prepares it, and prints a line. After the next line, it sends, and prints again. */
export function burstsOf(t: ExecutionContext, [file = '', ...args]: readonly string[]): Bursts {
  const program = spawn(file, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  t.teardown(() => program.kill('SIGKILL'));
  const lines = createInterface(program.stdout)[Symbol.asyncIterator]();
  const ask = async (line: string): Promise<void> => {
    program.stdin.write(`${line}\n`);
    if ((await lines.next()).done) throw new Error(`${file} has ended`);
  };
  return async (verb) => {
    await ask(verb);
    return () => ask('send');
  };
}
