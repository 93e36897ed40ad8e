/** The driver of the TypeScript SDK. See client/conformance/README.md. */
import { createInterface } from 'node:readline';
import { PassThrough } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import {
  type Claim,
  type Client,
  connect,
  type Definition,
  type EventKind,
  Failure,
  metaOf,
  type Space,
  type Transaction,
  t,
  type Worker,
  type WorkerOptions,
} from '@tuplet/client';

type Tuple = [string, ...(string | number)[]];

/** The arguments of all commands. Each command has only some of them. */
interface Command {
  readonly id: number;
  readonly op: string;
  readonly on?: number;
  readonly run?: number;
  readonly until?: number;
  readonly url: string;
  readonly space: string;
  readonly name: string;
  readonly reason: string;
  readonly message: string;
  readonly tuple: Tuple;
  readonly tuples: Tuple[];
  readonly template: Tuple;
  readonly tag: string;
  readonly tags: string[];
  readonly key: string;
  readonly keys: string[];
  readonly field: number;
  readonly definition: Definition;
  readonly tupleId?: number;
  readonly delta: number;
  readonly claim: number;
  readonly catch?: true;
  readonly results?: Tuple[];
  readonly value?: unknown;
  readonly kinds: EventKind[];
  readonly cron?: string;
  readonly everyMs: number;
  readonly ms: number;
  readonly batch?: number;
  readonly onDead?: true;
}

/** What a command has created. Each command sets only some of these. */
interface Created {
  client: Client;
  space: Space;
  claim: Claim;
  tx: Transaction;
  worker: Worker;
  close(): Promise<void>;
  aborter: AbortController;
}

/** These arguments have the same names in the SDK. */
const optionNames =
  `sessionLeaseMs maxErrors maxTuples delayMs leaseMs timeoutMs waitMs claimTimeoutMs
  concurrency maxCrashes deadlineMs batchWaitMs offlineTimeoutMs retryInMs retry limit
  spread min maxDelayMs orderBy descending cursor wait stepChanges keepLease`.split(/\s+/);

const objects = new Map<number | undefined, Partial<Created>>();
/** The commands of each run. */
const runs: PassThrough[] = [];

function print(message: object): void {
  process.stdout.write(`${JSON.stringify(message)}\n`);
}

function options(command: Command): object {
  return Object.fromEntries(Object.entries(command).filter(([key]) => optionNames.includes(key)));
}

function until({ until: ms }: Command): { until: Date } | undefined {
  return ms === undefined ? undefined : { until: new Date(ms) };
}

function toTemplate(fields: Tuple): Tuple {
  return fields.map((field) => {
    if (String(field).startsWith('>=')) return t.atLeast(Number(String(field).slice(2)));
    return { '?': t.any, '...': t.rest }[field] ?? field;
  }) as Tuple;
}

function target({ tupleId, template }: Command): Tuple | { id: number } {
  return tupleId ? { id: tupleId } : toTemplate(template);
}

/** Returns the signal that the command `abort` aborts. */
function abortable({ id }: Command): AbortSignal {
  const aborter = new AbortController();
  objects.set(id, { aborter });
  return aborter.signal;
}

const operations: Record<string, (c: Command, on: Created) => unknown> = {
  async startServer(c) {
    const node = await (await import('../../src/testing.ts')).startTestNode();
    objects.set(c.id, { close: () => node.close() });
    return node.url;
  },
  async connect(c) {
    const client = await connect(c.url, options(c));
    objects.set(c.id, { client, space: client.space(c.space), close: () => client.close() });
  },
  close: (_, { close }) => close(),
  abort: (_, { aborter }) => aborter.abort(),
  createSpace: (c, { client }) => client.admin.createSpace(c.name, options(c)),
  dropSpace: (c, { client }) => client.admin.dropSpace(c.name),
  write: (c, { space }) => space.write(c.tuple, options(c)),
  writeMany: (c, { space }) => space.writeMany(c.tuples),
  read: (c, { space }) => space.read(toTemplate(c.template), options(c)),
  readIfExists: (c, { space }) => space.readIfExists(toTemplate(c.template), options(c)),
  takeIfExists: (c, { space }) => space.takeIfExists(toTemplate(c.template), options(c)),
  take: (c, { space }) =>
    space.take(toTemplate(c.template), { ...options(c), signal: abortable(c) }),
  readMany: (c, { space }) => space.readMany(toTemplate(c.template), options(c)),
  readPage: (c, { space }) => space.readPage(toTemplate(c.template), options(c)),
  sum: (c, { space }) => space.sum(toTemplate(c.template), c.field),
  min: (c, { space }) => space.min(toTemplate(c.template), c.field),
  max: (c, { space }) => space.max(toTemplate(c.template), c.field),
  define: (c, { space }) => space.define(c.tags, c.definition),
  definitions: async (_, { space }) =>
    (await space.definitions()).map(({ tags, version }) => ({ tags, version })),
  put: (c, { space }) => space.put(c.tuple, options(c)),
  get: (c, { space }) => space.get(c.tag, c.key),
  getMany: (c, { space }) => space.getMany(c.tag, c.keys),
  delete: (c, { space }) => (c.tag ? space.delete(c.tag, c.key) : space.delete(target(c))),
  update: (c, { space }) =>
    space.update(toTemplate(c.template), { [c.field]: c.value as string }, options(c)),
  increment: (c, { space }) =>
    space.increment(toTemplate(c.template), c.field, c.delta, {
      ...options(c),
      signal: abortable(c),
    }),
  count: (c, { space }) => space.count(toTemplate(c.template)),
  cancel: (c, { space }) => space.cancel(target(c), { reason: c.reason }),
  async 'jobs.redrive'(c, { space }) {
    if (!c.tupleId) return space.jobs.redrive(toTemplate(c.template));
    // This SDK needs a tuple that it has read.
    const all = await space.readMany([t.any, t.rest], { states: ['claimed', 'dead'] });
    const meta = all.map((each) => metaOf(each)).find((each) => each?.id === c.tupleId);
    return meta && space.jobs.redrive(meta);
  },
  async 'jobs.history'(c, { space }) {
    const jobs = [];
    for await (const { tuple, outcome } of space.jobs.history(toTemplate(c.template)))
      jobs.push({ tuple, outcome });
    return jobs;
  },
  transact: (c, { space }) => space.transact(transaction(c), options(c)),
  'tx.get': (c, { tx }) => tx.get(c.tag, c.key),
  'tx.getMany': (c, { tx }) => tx.getMany(c.tag, c.keys),
  'tx.read': (c, { tx }) => tx.read(toTemplate(c.template), options(c)),
  'tx.readIfExists': (c, { tx }) => tx.readIfExists(toTemplate(c.template), options(c)),
  'tx.readMany': (c, { tx }) => tx.readMany(toTemplate(c.template), options(c)),
  'tx.count': (c, { tx }) => tx.count(toTemplate(c.template)),
  'tx.sum': (c, { tx }) => tx.sum(toTemplate(c.template), c.field),
  'tx.min': (c, { tx }) => tx.min(toTemplate(c.template), c.field),
  'tx.max': (c, { tx }) => tx.max(toTemplate(c.template), c.field),
  'tx.take': (c, { tx }) => tx.take(toTemplate(c.template), options(c)),
  'tx.takeIfExists': (c, { tx }) => tx.takeIfExists(toTemplate(c.template), options(c)),
  'tx.takeMany': (c, { tx }) => tx.takeMany(toTemplate(c.template), options(c)),
  'tx.retry': (_, { tx }) => tx.retry(),
  'tx.write': (c, { tx }) => tx.write(c.tuple, options(c)),
  'tx.writeMany': (c, { tx }) => tx.writeMany(c.tuples),
  'tx.put': (c, { tx }) => tx.put(c.tuple, options(c)),
  'tx.delete': (c, { tx }) => tx.delete(c.tag, c.key),
  'tx.update': (c, { tx }) => tx.update(toTemplate(c.template), { [c.field]: c.value as string }),
  'tx.cancel': (c, { tx }) => tx.cancel(toTemplate(c.template), { reason: c.reason }),
  'tx.increment': (c, { tx }) => tx.increment(toTemplate(c.template), c.field, c.delta, options(c)),
  'tx.complete': (c, { tx }) => tx.complete((objects.get(c.claim) as Created).claim),
  'schedules.set': (c, { space }) =>
    space.schedules.set(c.name, c.cron ?? { every: c.everyMs }, c.tuple),
  'schedules.list': async (_, { space }) => (await space.schedules.list()).map(({ name }) => name),
  'schedules.delete': (c, { space }) => space.schedules.delete(c.name),
  'readers.create': (c, { space }) =>
    space.readers.create(c.name, toTemplate(c.template), { kinds: c.kinds }),
  'readers.list': async (_, { space }) => (await space.readers.list()).map(({ name }) => name),
  'readers.delete': (c, { space }) => space.readers.delete(c.name),
  notify(c, { space }) {
    const events = space.notify(toTemplate(c.template));
    const forward = async (): Promise<void> => {
      for await (const { kind, tuple } of events)
        print({ event: 'notified', of: c.id, kind, tuple });
    };
    void forward();
    return events.ready;
  },
  async claim(c, { space }) {
    const claim = await space.claim(toTemplate(c.template), {
      ...options(c),
      signal: abortable(c),
    });
    objects.set(c.id, { ...objects.get(c.id), claim });
    return claim?.tuple;
  },
  worker(c, { space }) {
    const worker = startWorker(c, space);
    // The command `done` reports the error.
    worker.done.catch(() => {});
    objects.set(c.id, { worker, close: () => worker.close() });
  },
  done: (_, { worker }) => worker.done,
  'claim.complete': (c, { claim }) =>
    c.results ? claim.complete(c.results) : claim.complete(transaction(c)),
  'claim.fail': (c, { claim }) => claim.fail(c.reason, options(c)),
  'claim.release': (_, { claim }) => claim.release(),
  'claim.transact': (c, { claim }) => claim.transact(c.name, transaction(c)),
  'claim.idempotencyKey': (_, { claim }) => claim.idempotencyKey,
  'claim.extend': (c, { claim }) => claim.extend(c.ms),
  'claim.step': (c, { claim }) =>
    claim.step(c.name, (key) => serve<string>({ event: 'step', of: c.id, key }, [claim])),
  'claim.sleep': (c, { claim }) => claim.sleep(c.name, until(c) ?? c.ms),
  'claim.snooze': (c, { claim }) => claim.snooze(c.ms),
  'claim.waitFor': (c, { claim }) =>
    claim.waitFor(c.name, toTemplate(c.template), until(c) ?? options(c)),
  pause: (c) => pause(c.ms),
  block: (c) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, c.ms),
};

function transaction({ id }: Command): (tx: Transaction) => Promise<string> {
  return (tx) => serve({ event: 'transaction', of: id }, [], { tx });
}

function startWorker(command: Command, space: Space): Worker {
  const { id: of, batch, onDead } = command;
  const template = toTemplate(command.template);
  const settings: WorkerOptions<unknown[]> = {
    ...options(command),
    onFailure: (error) => print({ event: 'failure', of, message: String(error) }),
    ...(onDead && { onDead: (_, reason, claim) => serve({ event: 'dead', of, reason }, [claim]) }),
  };
  const event = { event: 'handler', of };
  if (batch === undefined)
    return space.worker(template, (_, claim) => serve<Tuple[]>(event, [claim]), settings);
  const handleBatch = async (_: unknown, claims: readonly Claim[]) => {
    const outcomes = await serve<(string | Tuple[])[] | undefined>(event, claims);
    return outcomes?.map((each) => (typeof each === 'string' ? new Error(each) : each));
  };
  return space.worker(template, handleBatch, { ...settings, batch });
}

/** A run: prints its event, and executes its commands. */
async function serve<Result>(
  event: object,
  claims: readonly Claim[],
  own: Partial<Created> = {},
): Promise<Result> {
  const commands = new PassThrough({ objectMode: true });
  const run = runs.push(commands) - 1;
  const jobs = claims.map(({ tuple, errors, crashes }) => ({ tuple, errors, crashes }));
  print({ ...event, run, jobs });
  const [claim] = claims;
  claim?.signal.addEventListener('abort', () => {
    if (!commands.destroyed) print({ event: 'interrupted', run });
  });
  for await (const command of commands as AsyncIterable<Command>) {
    if (command.op === 'return') return command.value as Result;
    if (command.op === 'throw') {
      const isPlain = Object.keys(options(command)).length === 0;
      throw isPlain ? new Error(command.message) : new Failure(command.message, options(command));
    }
    await execute(command, { ...(claim && { claim }), ...own });
  }
  throw new Error('the commands of a run never end');
}

async function execute(command: Command, own?: Partial<Created>): Promise<void> {
  const { id, op, on } = command;
  try {
    const operation = operations[op];
    if (operation === undefined) throw new Error(`unknown command ${op}`);
    print({ id, value: await operation(command, (objects.get(on) ?? own) as Created) });
  } catch (error) {
    const { reason, condition } = error as { reason?: string; condition?: unknown };
    print({ id, error: { reason, condition, message: String(error) } });
    if (!command.catch) throw error;
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const command: Command = JSON.parse(line);
  // The answer contains the error.
  if (command.run === undefined) execute(command).catch(() => {});
  else runs[command.run]?.write(command);
}
process.exit();
