/** Adds the global names of Node.js that the server and the SDK use. Import it first. */
import { Buffer } from 'node:buffer';

const { setTimeout: after, setInterval: every, clearTimeout: clear } = globalThis;

/** The timers that would keep a process of Node.js alive. */
const pending = new Set<Timer>();

class Timer {
  readonly #id: ReturnType<typeof after>;
  #isOver = false;

  constructor(run: () => void, ms: number | undefined, repeats: boolean) {
    const fire = (): void => {
      if (!repeats) this.close();
      run();
    };
    this.#id = repeats ? every(fire, ms) : after(fire, ms);
    pending.add(this);
  }

  ref(): this {
    if (!this.#isOver) pending.add(this);
    return this;
  }

  unref(): this {
    pending.delete(this);
    return this;
  }

  close(): void {
    this.#isOver = true;
    clear(this.#id);
    this.unref();
  }
}

export function hasTimers(): boolean {
  return pending.size > 0;
}

interface Immediate {
  run: (() => void) | undefined;
}

// Browsers delay nested timers by 4 ms, but not messages.
const turns = new MessageChannel();
const immediates: Immediate[] = [];
turns.port1.onmessage = () => immediates.shift()?.run?.();

type Callback = (...values: unknown[]) => void;

export const timers: Readonly<Record<string, unknown>> = {
  setTimeout: (run: Callback, ms?: number, ...values: unknown[]) =>
    new Timer(() => run(...values), ms, false),
  setInterval: (run: Callback, ms?: number, ...values: unknown[]) =>
    new Timer(() => run(...values), ms, true),
  clearTimeout: (timer?: Timer) => timer?.close(),
  clearInterval: (timer?: Timer) => timer?.close(),
  setImmediate: (run: Callback, ...values: unknown[]): Immediate => {
    const immediate = { run: () => run(...values) };
    immediates.push(immediate);
    turns.port2.postMessage(undefined);
    return immediate;
  },
  clearImmediate: (immediate?: Immediate) => {
    if (immediate !== undefined) immediate.run = undefined;
  },
};

Object.assign(globalThis, timers, {
  Buffer,
  process: {
    pid: 1,
    argv: [],
    env: {},
    versions: { node: '24' },
    constrainedMemory: () => 0,
    // A program has no event `exit` here.
    prependListener: () => undefined,
    off: () => undefined,
    hrtime: () => [0, performance.now() * 1_000_000],
    nextTick: (run: Callback, ...values: unknown[]) => queueMicrotask(() => run(...values)),
    // The rest of the detail is a stack trace.
    emitWarning: (text: string, options?: { readonly detail?: string }) =>
      // biome-ignore lint/suspicious/noConsole: the visitor sees the console of the program
      console.warn([text, ...(options?.detail?.split('\n', 1) ?? [])].join(': ')),
  },
});

// The package `buffer` does not know the encoding base64url.
const { toString: textOf } = Buffer.prototype;
Buffer.prototype.toString = function (encoding?: string, ...range: number[]): string {
  if (encoding !== 'base64url') return textOf.call(this, encoding, ...range);
  const text: string = textOf.call(this, 'base64', ...range);
  return text.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
};
const { from } = Buffer;
Buffer.from = ((value: unknown, encoding: unknown, length: unknown) =>
  Reflect.apply(from, Buffer, [
    value,
    encoding === 'base64url' ? 'base64' : encoding,
    length,
  ])) as typeof from;

// A browser does not tell how busy its event loop is.
Object.assign(performance, { eventLoopUtilization: () => ({ active: 0, utilization: 0 }) });

// Safari has no such symbol.
if (!Object.hasOwn(Symbol, 'asyncDispose'))
  Object.assign(Symbol, { asyncDispose: Symbol.for('Symbol.asyncDispose') });
