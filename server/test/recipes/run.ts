/**
 * Runs a program of the documentation, and can stop it directly before or after one of its calls.
 *
 * The program gets its imports and globals from here, so that all its calls to Tuplet, files,
 * websites and the terminal are noticed. Each run has its own spaces, so that many of them can share
 * a process and a server.
 */
import * as files from 'node:fs/promises';
import { createRequire } from 'node:module';
import { setTimeout as pause } from 'node:timers/promises';
import { runInThisContext } from 'node:vm';
import * as sdk from '@tuplet/client';

/** How to run a program. */
export interface Part {
  /** See `Program`. */
  readonly code: string;
  readonly args: readonly string[];
  /** Is put before the names of its spaces. */
  readonly prefix: string;
  /** The moment at which the program dies, such as `before take:24:7`. */
  readonly diesAt?: string | undefined;
}

/** What a program has done so far. */
export interface Deeds {
  /** What it has printed. */
  readonly lines: string[];
  /** The moments at which it could have died. */
  readonly moments: string[];
}

type Call = (...args: unknown[]) => unknown;

const file = 'program.js';
/** Pauses of the programs are so many times shorter. */
const haste = 5;
const never = new Promise<never>(() => {});
const require = createRequire(import.meta.url);

/** A running program. */
export class ProgramRun implements Deeds {
  readonly lines: string[] = [];
  readonly moments: string[] = [];
  /** Resolves when the program has ended or died. Rejects if it throws. */
  readonly ended: Promise<void>;
  readonly #part: Part;
  readonly #client: sdk.Client;
  #isDead = false;
  #die = (): void => {};
  #listening = (_stop: () => void): void => {};
  /** Resolves when the program waits for Ctrl-C. By then, it has done what it does only once. */
  readonly started: Promise<() => void> = new Promise((resolve) => {
    this.#listening = resolve;
  });
  #events: sdk.Subscription<unknown[]> | undefined;

  constructor(part: Part, client: sdk.Client) {
    this.#part = part;
    this.#client = client;
    const main = runInThisContext(part.code, file) as Call;
    const { log, fetch } = this.#globals();
    const process = {
      argv: ['node', file, ...part.args],
      env: {},
      once: (signal: string, stop: () => void) => {
        if (signal === 'SIGINT') this.#listening(stop);
      },
    };
    const died = new Promise<void>((resolve) => {
      this.#die = resolve;
    });
    const console = { log, error: () => {} };
    const ended = this.#mortal(main)(this.#required, console, fetch, process) as Promise<void>;
    this.ended = Promise.race([died, ended]);
    this.ended.catch(() => {});
  }

  /** Resolves when the program has printed a matching line. */
  async printed(pattern: RegExp): Promise<void> {
    while (!this.lines.some((line) => pattern.test(line))) await pause(10);
  }

  /** Presses Ctrl-C. */
  async stop(): Promise<void> {
    const stop = await this.started;
    stop();
    await this.ended;
  }

  /** From now on, the program does nothing. */
  kill(): void {
    this.#isDead = true;
  }

  /** Ends a program that would run forever. */
  async end(): Promise<void> {
    void this.started.then((stop) => stop());
    this.kill();
    await this.#events?.return();
  }

  /** The program reaches a moment at which it can die. Returns whether it lives on. */
  #lives(moment: string): boolean {
    if (this.#isDead) return false;
    this.moments.push(moment);
    this.#isDead = moment === this.#part.diesAt;
    if (this.#isDead) this.#die();
    return !this.#isDead;
  }

  /** A function of the program, which never ends if the program has died meanwhile. */
  #mortal(run: Call): Call {
    return async (...args) => {
      try {
        const result = await run(...args);
        return this.#isDead ? await never : result;
      } catch (error) {
        if (this.#isDead) await never;
        throw error;
      }
    };
  }

  /** Makes a call of the program. */
  async #call(name: string, call: () => unknown): Promise<unknown> {
    const where = `${name}:${position()}`;
    if (!this.#lives(`before ${where}`)) return await never;
    const result = await call();
    return this.#lives(`after ${where}`) ? result : await never;
  }

  /** An object whose methods are calls of the program, except for `others`. */
  #watched<Target extends object>(target: Target, others: Record<string, unknown> = {}): Target {
    const get = (_: unknown, key: string): unknown => {
      if (Object.hasOwn(others, key)) return others[key];
      const value = Reflect.get(target, key, target);
      if (typeof value !== 'function') return value;
      return (...args: unknown[]) =>
        this.#call(key, () => Reflect.apply(value, target, args.map(this.#argument)));
    };
    return new Proxy(target, { get: get as ProxyHandler<Target>['get'] & {} });
  }

  readonly #argument = (value: unknown): unknown =>
    typeof value === 'function' ? this.#mortal(value as Call) : value;

  /** All programs of a process share a client, because connecting takes more time than they do. */
  readonly #open = async (): Promise<sdk.Space> => {
    const { prefix } = this.#part;
    const client = this.#client;
    const { admin } = client;
    const create: Call = (name, ...rest) =>
      this.#call('createSpace', () => (admin.createSpace as Call)(`${prefix}${name}`, ...rest));
    const close = (): Promise<void> => (this.#isDead ? never : Promise.resolve());
    const closing = { close, [Symbol.asyncDispose]: close };
    const space = (name: string, extras?: object) =>
      this.#space(client.space(`${prefix}${name}`), extras);
    const own = { admin: this.#watched(admin, { createSpace: create }), space, ...closing };
    return space('default', { client: own, ...closing });
  };

  #space(space: sdk.Space, extras?: object): sdk.Space {
    const claim: Call = async (...args) =>
      this.#watched((await this.#call('claim', () => (space.claim as Call)(...args))) as sdk.Claim);
    const worker: Call = (template, handler, options) => {
      const where = `job:${position()}`;
      const { onDead } = Object(options) as { onDead?: Call };
      const end = onDead && { onDead: this.#handler(`end of ${where}`, onDead) };
      const all = { ...(options as object), ...end };
      return (space.worker as Call)(template, this.#handler(where, handler as Call), all);
    };
    const notify: Call = (...args) => {
      const events = (space.notify as Call)(...args) as sdk.Subscription<unknown[]>;
      this.#events = events;
      const lives = (moment: string): boolean => this.#lives(moment);
      const where = `event:${position()}`;
      const each = async function* (): AsyncGenerator {
        for await (const event of events) yield lives(`after ${where}`) ? event : await never;
      };
      const get = (_: unknown, key: string | symbol): unknown =>
        key === Symbol.asyncIterator ? each : Reflect.get(events, key, events);
      return new Proxy(events, { get });
    };
    return this.#watched(space, { claim, worker, notify, ...extras });
  }

  /** A function that a worker calls. Its last argument is a claim. */
  #handler(where: string, run: Call): Call {
    return this.#mortal(async (...args) => {
      if (!this.#lives(`before ${where}`)) return await never;
      const results = await run(...args.slice(0, -1), this.#watched(args.at(-1) as sdk.Claim));
      return this.#lives(`after ${where}`) ? results : await never;
    });
  }

  /** What the program gets for `import`. */
  readonly #required = (name: string): unknown => {
    const modules: Record<string, unknown> = {
      tuplet: { ...sdk, open: this.#open },
      'node:fs/promises': this.#watched({ ...files }, { writeFile: this.#writeFile }),
      'node:timers/promises': {
        setTimeout: (ms: number, ...others: []) => pause(ms / haste, ...others),
      },
    };
    return modules[name] ?? require(name);
  };

  /** A crash can leave an empty file, so the program can also die in the middle. */
  readonly #writeFile: Call = (path, text) =>
    this.#call('writeFile', async () => {
      await files.writeFile(path as string, '');
      await this.#call('fill', () => files.writeFile(path as string, text as string));
    });

  #globals(): { log: Call; fetch: Call } {
    const log: Call = (line) => {
      const where = `log:${position()}`;
      const isPrinted = this.#lives(`before ${where}`);
      if (isPrinted) this.lines.push(String(line));
      if (!isPrinted || !this.#lives(`after ${where}`)) throw new Error('the program is dead');
    };
    const get = fetch as Call;
    return { log, fetch: (...args) => this.#call('fetch', () => get(...args)) };
  }
}

/** The position of the program's present statement. */
function position(): string {
  const lines = new Error().stack?.split('\n').filter((line) => line.includes(file));
  return /(\d+:\d+)\)?$/.exec(lines?.[0] ?? '')?.[1] ?? '0:0';
}
