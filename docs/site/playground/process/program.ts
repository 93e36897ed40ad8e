/** Runs the visitor's program, and reports its output, its errors and its end. */
import * as client from '@tuplet/client';
import inspect from 'object-inspect';
import * as testing from '../../../../server/src/testing.ts';
import { programFile, type ToPage } from '../messages.ts';
import { hasTimers } from '../system/globals.ts';
import { moduleNamed } from '../system/modules.ts';
import { hasConnections } from '../system/network.ts';
import { tellPage } from '../system/page.ts';

/** More lines of output in a second are left out, so that a loop cannot flood the page. */
const linesPerSecondMax = 200;
/** Longer lines are cut, in characters. */
const lineLengthMax = 2_000;
/** How often the process checks whether the program has anything left to do, in ms. */
const endPollMs = 20;

const importable: Readonly<Record<string, object>> = {
  tuplet: { ...client, open },
  'tuplet/testing': testing,
  'node:timers/promises': moduleNamed('node:timers/promises'),
};

/** A browser has no folders, so each location stands for the playground's cluster. */
async function open(_location: string, options?: client.ConnectOptions): Promise<client.Space> {
  const connected = await client.connect('tuplet://localhost:7447', options);
  const close = () => connected.close();
  const extras = { client: connected, close, [Symbol.asyncDispose]: close };
  return Object.assign(connected.space('default'), extras);
}

function load(name: string): object {
  const found = importable[name];
  if (found !== undefined) return found;
  const names = Object.keys(importable).join(', ');
  throw new Error(`cannot import "${name}" in the playground, which has only ${names}`);
}

/** Turns imports into calls of `require`. Every statement stays on its line. */
function withoutImports(source: string): string {
  return source.replace(
    /^[ \t]*import\b *(\{[^}]*\}|(?:\* as )?\w+) *from *('.*?'|".*?")/gm,
    (_, names: string, from: string) =>
      `const ${names.replace('* as ', '').replace(/\bas\b/g, ':')} = require(${from})`,
  );
}

export function runProgram(source: string): void {
  showConsole();
  const script = `(async (require) => {'use strict';${withoutImports(source)}\n})\n//# sourceURL=${programFile}`;
  // biome-ignore lint/security/noGlobalEval: this process exists to run the visitor's own code
  const program: (require: typeof load) => Promise<void> = globalThis.eval(script);
  void program(load).then(() => {
    setInterval(() => {
      if (!hasTimers() && !hasConnections()) tellPage({ kind: 'ended' });
    }, endPollMs).unref();
  });
}

function showConsole(): void {
  let second = 0;
  let lines = 0;
  const printer =
    (isWarning: boolean) =>
    (...values: unknown[]): void => {
      const now = Math.floor(performance.now() / 1_000);
      lines = now === second ? lines + 1 : 1;
      second = now;
      if (lines <= linesPerSecondMax) tellPage({ kind: 'print', text: textOf(values), isWarning });
      else if (lines === linesPerSecondMax + 1) {
        const text = `… the playground shows at most ${linesPerSecondMax} lines a second`;
        tellPage({ kind: 'print', text, isWarning: true });
      }
    };
  const [log, warn] = [printer(false), printer(true)];
  Object.assign(console, { log, info: log, debug: log, table: log, dir: log, warn, error: warn });
}

function textOf(values: readonly unknown[]): string {
  const texts = values.map((value) =>
    typeof value === 'string' || value instanceof Error ? String(value) : inspect(value),
  );
  return texts.join(' ').slice(0, lineLengthMax);
}

/** Describes an uncaught error, with its line in the program. `thrownAt`: as the browser reports it. */
export function failureOf(error: unknown, thrownAt?: number): ToPage {
  const stack = error instanceof Error ? (error.stack ?? '') : '';
  const [, frame] = new RegExp(`${programFile}:(\\d+)`).exec(stack) ?? [];
  // A program with a syntax error has never begun, so it is not on the stack.
  const syntax = error instanceof SyntaxError ? thrownAt : undefined;
  return {
    kind: 'failed',
    text: textOf([error]),
    line: frame === undefined ? syntax : Number(frame),
  };
}
