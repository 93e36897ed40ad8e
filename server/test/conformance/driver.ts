/** The suite's side of the protocol in client/conformance/README.md. */
import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { delimiter, join } from 'node:path';
import { createInterface } from 'node:readline';
import { repositoryRoot } from '../repository.ts';

/** An answer or an event. */
interface Message {
  readonly id?: number;
  readonly value?: unknown;
  readonly error?: {
    readonly reason?: string;
    readonly message: string;
    readonly condition?: unknown;
  };
  readonly event?: Exclude<MessageKind, 'answer'>;
  readonly of?: number;
  readonly run?: number;
  readonly jobs?: readonly { tuple: unknown[]; errors: number; crashes: number }[];
  readonly reason?: string;
  readonly key?: string;
  readonly message?: string;
}

export type RunKind = 'handler' | 'dead' | 'step' | 'transaction';
type MessageKind = RunKind | 'answer' | 'interrupted' | 'failure' | 'notified';

/** The process of a driver. */
export class DriverProcess {
  /** The end of its error output. */
  log = '';
  readonly #child;
  /** All messages, by their kind and the command or run that they belong to. */
  readonly #messages = new Map<string, Message[]>();
  readonly #arrivals = new EventEmitter().setMaxListeners(0);
  #lastId = 0;
  #failure: Error | undefined;

  constructor([file = '', ...args]: readonly string[]) {
    const path = [join(repositoryRoot, 'node_modules/.bin'), process.env['PATH']].join(delimiter);
    this.#child = spawn(file, args, { env: { ...process.env, PATH: path } });
    this.#child.stderr.on('data', (text) => {
      this.log = `${this.log}${text}`.slice(-2_000);
    });
    createInterface({ input: this.#child.stdout }).on('line', (line) => {
      const message: Message = JSON.parse(line);
      const key = `${message.event ?? 'answer'} ${message.id ?? message.of ?? message.run}`;
      this.#messages.set(key, [...this.received(key), message]);
      this.#arrivals.emit(key);
    });
    // `close` reports why a write has failed.
    this.#child.stdin.on('error', () => {});
    this.#child.on('close', (code, signal) => {
      this.#failure = new Error(`the driver has ended with ${code ?? signal}\n${this.log}`);
      if (this.#arrivals.listenerCount('error') > 0) this.#arrivals.emit('error', this.#failure);
    });
  }

  /** Sends a command, and returns its id. */
  send(command: object): number {
    this.#lastId += 1;
    this.#child.stdin.write(`${JSON.stringify({ id: this.#lastId, ...command })}\n`);
    return this.#lastId;
  }

  received(key: string): readonly Message[] {
    return this.#messages.get(key) ?? [];
  }

  /** Waits for the message with this key and index. */
  async receive(key: string, index: number): Promise<Message> {
    for (;;) {
      const message = this.received(key)[index];
      if (message !== undefined) return message;
      if (this.#failure !== undefined) throw this.#failure;
      await once(this.#arrivals, key);
    }
  }

  signal(signal: 'SIGKILL' | 'SIGSTOP' | 'SIGCONT'): void {
    this.#child.kill(signal);
  }
}

/** Something in a driver: a command with the object that it creates, a run, or the driver itself. */
export class Remote {
  readonly driver: DriverProcess;
  /** What the case has sent and awaited, to show if it fails. */
  readonly #transcript: string[];
  readonly address: { readonly on?: number; readonly run?: number };
  readonly #consumed = new Map<MessageKind, number>();

  constructor(driver: DriverProcess, transcript: string[], address = {}) {
    this.driver = driver;
    this.#transcript = transcript;
    this.address = address;
  }

  /** Sends a command, and does not wait. */
  send(op: string, args: object = {}): Remote {
    const command = { op, ...this.address, ...args };
    const id = this.driver.send(command);
    this.#transcript.push(`> ${JSON.stringify({ id, ...command })}`);
    return new Remote(this.driver, this.#transcript, { on: id });
  }

  /** Sends a command, and returns its value. */
  call(op: string, args?: object): Promise<unknown> {
    return this.send(op, args).value();
  }

  /** Sends a command, and returns the object that it has created. */
  async create(op: string, args?: object): Promise<Remote> {
    const command = this.send(op, args);
    await command.value();
    return command;
  }

  /** Sends a command that must fail, and returns the reason. */
  async reject(op: string, args?: object): Promise<string | undefined> {
    const { error } = await this.send(op, args).next('answer');
    if (error == null) throw new Error(`${op} has not failed`);
    return error.reason;
  }

  /** Waits for the answer of this command, and throws if it is an error. */
  async value(): Promise<unknown> {
    const { value, error } = await this.next('answer');
    if (error != null) throw new Error(`${error.reason}: ${error.message}`);
    return value ?? null;
  }

  /** Waits for the next message of a kind. */
  async next(kind: MessageKind): Promise<Message> {
    const index = this.#consumed.get(kind) ?? 0;
    this.#consumed.set(kind, index + 1);
    if (kind !== 'answer') this.#transcript.push(`waiting for "${kind}"`);
    const message = await this.driver.receive(this.#key(kind), index);
    this.#transcript.push(`< ${JSON.stringify(message)}`);
    return message;
  }

  /** Waits for the next run of this worker, step or transaction. */
  async run(kind: RunKind = 'handler'): Promise<RemoteRun> {
    return new RemoteRun(this.driver, this.#transcript, await this.next(kind));
  }

  /**
   * Uses `body` as the function for all further runs of a kind. A case needs this if a split or a merge can repeat a run. The
   * run returns or throws what `body` does, unless the SDK has discarded it.
   */
  serve(kind: RunKind, body: (run: RemoteRun) => Promise<unknown>): this {
    const serveAll = async (): Promise<never> => {
      for (;;) {
        const run = await this.run(kind);
        body(run).then(
          (value) => run.return(value),
          (error) => run.throw(String(error)),
        );
      }
    };
    // It ends with the driver.
    serveAll().catch(() => {});
    return this;
  }

  /** All messages of a kind so far. */
  received(kind: MessageKind): readonly Message[] {
    return this.driver.received(this.#key(kind));
  }

  #key(kind: MessageKind): string {
    return `${kind} ${this.address.on ?? this.address.run}`;
  }
}

/** A call of a handler, of `onDead`, or of the function of a step or transaction, which waits for commands. */
export class RemoteRun extends Remote {
  /** The event with which it has begun. */
  readonly event: Message;

  constructor(driver: DriverProcess, transcript: string[], event: Message) {
    super(driver, transcript, { run: event.run });
    this.event = event;
  }

  get tuples(): unknown[][] {
    return this.event.jobs?.map(({ tuple }) => tuple) ?? [];
  }

  /** The earlier failures of its first job. */
  get failures(): object {
    const { errors, crashes } = this.event.jobs?.[0] ?? {};
    return { errors, crashes };
  }

  return(value?: unknown): void {
    this.send('return', { value });
  }

  throw(message: string, options?: { retryInMs?: number; retry?: false }): void {
    this.send('throw', { message, ...options });
  }
}
