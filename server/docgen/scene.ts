/**
 * Runs the code of leaders and routers in a small cluster, and records who sends what to whom, and what is
 * logged.
 */
import { present } from '../src/base/assert.ts';
import {
  idIn,
  type PartitionId,
  type RouterId,
  type SessionId,
  type TimestampMs,
  type TupleId,
} from '../src/base/ids.ts';
import type { PartitionState } from '../src/core/partition/partition-state.ts';
import { testSpace } from '../src/core/partition-leader/test/testing-bed.ts';
import type { BetweenLeaders, FromLeader, ToLeader } from '../src/schema/gen/coordination.ts';
import type { Command, ReceiptCommand, SessionOperation } from '../src/schema/gen/log.ts';
import type { StoredTuple } from '../src/schema/gen/results.ts';
import { levels } from '../src/schema/levels.ts';
import { type ClientWatcher, CoordinationClient, type SimOperation } from './scene-client.ts';
import { CoordinationGateway } from './scene-gateway.ts';
import { type ApplyWatcher, CoordinationWorld, type Event, SimGroup } from './scene-world.ts';
import { drawSequence, type Step } from './sequence.ts';

type OperationName = Pick<SessionOperation, 'session' | 'sequence'>;
type Receipts = Pick<ReceiptCommand, 'session' | 'receipts' | 'returned'>;

/** Routers have lower ids. */
const clientsFrom = 100;
/** Sessions whose home is partition 3. */
export const sessions: readonly SessionId[] = [1, 2].map(
  (counter) => idIn(3 as PartitionId, counter) as SessionId,
);

/** A small cluster that records what happens in it. */
export class Scene extends CoordinationWorld implements ApplyWatcher, ClientWatcher {
  /** The clients, routers and partitions that each column shows. */
  readonly #columns: Readonly<Record<string, readonly string[]>>;
  readonly #steps: Step[] = [];
  /** In the drawing, operations have numbers and tuples letters, in the order of their appearance. */
  readonly #operations: string[] = [];
  readonly #tuples: TupleId[] = [];
  readonly #clients: CoordinationClient[] = [];
  readonly #routers: CoordinationGateway[] = [];
  #before = new Map<TupleId, boolean>();

  constructor(columns: Readonly<Record<string, readonly string[]>>) {
    super();
    this.#columns = columns;
    this.watcher = this;
    this.deliver = (to, message) => {
      for (const each of [...this.#routers, ...this.#clients])
        if (each.id === to) each.receive(message);
    };
  }

  /** Adds a partition that knows the sessions, and has applied these commands. */
  partition(partition: number, ...commands: readonly Command[]): void {
    const known = sessions.map((session): Command => ({ kind: 'know', session }));
    const timestamp = { level: levels.levelMax, timestampMs: this.nowMs as TimestampMs };
    const entries = [...known, ...commands].map((command) => ({ ...timestamp, command }));
    new SimGroup(this, partition as PartitionId, entries);
  }

  router(id: number): CoordinationGateway {
    const router = new CoordinationGateway(this, id);
    this.#routers.push(router);
    return router;
  }

  client(id: number, operation: SimOperation): CoordinationClient {
    const session = present(sessions[this.#clients.length], 'a client needs a session');
    const operations = [operation];
    const client = new CoordinationClient({ id, session, operations, world: this, watcher: this });
    this.#clients.push(client);
    return client;
  }

  /** Delivers all messages and commits all entries, until nothing is left or `isOver`. */
  run(isOver: (next: Event | undefined) => boolean = () => false): void {
    while (!isOver(this.bag[0])) {
      const event = this.bag.shift();
      const group = [...this.groups.values()].find(({ pending }) => pending.length > 0);
      if (event !== undefined) this.#watch(event);
      else if (group === undefined) return;
      else group.commit();
    }
  }

  /** Like `run`, and then waits for the receipts, which are logged with the next entry or after 100 ms. */
  finish(): void {
    this.run();
    this.pass(100);
    this.run();
  }

  /** Lets time pass. */
  pass(ms: number): void {
    for (let left = ms; left > 0; left -= 100) {
      this.nowMs += 100;
      for (const group of this.groups.values()) group.leader.tick();
    }
  }

  /** Continues until a client would get its answer, which is lost. */
  loseAnswer({ id }: CoordinationClient, router: CoordinationGateway): void {
    this.run((next) => next?.name.startsWith('to client') === true);
    this.bag.shift();
    this.#send(nameOf(router.id), nameOf(id), 'answer', true);
  }

  draw(): string {
    return drawSequence(Object.keys(this.#columns), this.#steps);
  }

  override toLeader(from: RouterId, partition: PartitionId, message: ToLeader): void {
    this.#send(nameOf(from), `partition ${partition}`, this.#textOf(message));
    super.toLeader(from, partition, message);
  }

  override fromLeader(partition: PartitionId, to: RouterId, message: FromLeader): void {
    this.#send(`partition ${partition}`, nameOf(to), this.#textOf(message));
    super.fromLeader(partition, to, message);
  }

  override betweenLeaders(to: PartitionId, message: BetweenLeaders): void {
    // The home of a session tells all partitions of its end, but a drawing has only some.
    if (message.kind === 'deliver-end' && !this.groups.has(to)) {
      const { session, home } = message;
      super.betweenLeaders(home, { kind: 'end-applied', session, from: to });
      return;
    }
    const home = message.kind === 'deliver-end' ? message.home : undefined;
    const from = 'from' in message ? message.from : home;
    this.#send(`partition ${from}`, `partition ${to}`, this.#textOf(message));
    super.betweenLeaders(to, message);
  }

  before({ tuples }: PartitionState): void {
    this.#before = new Map();
    for (let row = tuples.oldest(testSpace); row >= 0; row = tuples.rows.next(row))
      this.#before.set(tuples.idOf(row), tuples.rows.isReady(row));
  }

  after({ partition, tuples }: PartitionState, command: Command): void {
    const remarks = [`log: ${this.#entryOf(command)}`];
    for (const [id, wasReady] of this.#before) {
      const row = tuples.rowOf(id);
      if (row < 0) remarks.push(`${this.#tuple(id)} is gone`);
      else if (!wasReady && tuples.rows.isReady(row))
        remarks.push(`${this.#tuple(id)} is ready again`);
    }
    this.#remark(`partition ${partition}`, remarks.join('; '));
  }

  began(client: CoordinationClient, operation: SimOperation): void {
    const name = this.#operation(client.identity(operation));
    this.#send(nameOf(client.id), nameOf(operation.gateway?.id ?? 0), `take(${name})`);
  }

  got({ id }: CoordinationClient, { gateway }: SimOperation, tuple: StoredTuple): void {
    this.#send(nameOf(gateway?.id ?? 0), nameOf(id), `tuple ${this.#tuple(tuple.id)}`);
  }

  /** Adds a remark if a message changes what its leader remembers, but leads to no other message. */
  #watch(event: Event): void {
    const groups = [...this.groups.values()];
    const before = groups.map(({ leader }) => leader.stats());
    const { length } = this.#steps;
    event.run();
    if (this.#steps.length > length) return;
    for (const [at, { partition, leader, pending }] of groups.entries()) {
      const [then, stats] = [before[at], leader.stats()];
      if (then === undefined || pending.length > 0) continue;
      const name = `partition ${partition}`;
      if (stats.offers < then.offers) this.#remark(name, 'unlocks the tuple');
      else if (stats.waiters > then.waiters) this.#remark(name, 'the take waits');
      else if (stats.waiters < then.waiters) this.#remark(name, 'forgets the take');
    }
  }

  #send(from: string, to: string, label: string, isLost = false): void {
    const [sender, receiver] = [this.#columnOf(from), this.#columnOf(to)];
    if (sender < 0 || receiver < 0 || sender === receiver) return;
    this.#steps.push({ from: sender, to: receiver, label, isLost });
  }

  #remark(name: string, remark: string): void {
    const at = this.#columnOf(name);
    if (at >= 0) this.#steps.push({ at, remark });
  }

  #columnOf(name: string): number {
    return Object.values(this.#columns).findIndex((names) => names.includes(name));
  }

  #operation({ session, sequence }: OperationName): string {
    const name = `${session} ${sequence}`;
    if (!this.#operations.includes(name)) this.#operations.push(name);
    return `op ${this.#operations.indexOf(name) + 1}`;
  }

  #tuple(id: TupleId): string {
    if (!this.#tuples.includes(id)) this.#tuples.push(id);
    return String.fromCharCode('a'.charCodeAt(0) + this.#tuples.indexOf(id));
  }

  #textOf(message: ToLeader | FromLeader | BetweenLeaders): string {
    const name = message.kind.toUpperCase();
    switch (message.kind) {
      case 'take':
        return `${name}(${this.#operation(message.operation)})`;
      case 'offer':
      case 'accept':
      case 'decline':
        return `${name}(${message.offer})`;
      case 'mutate':
        return 'WRITE';
      case 'result':
        return message.result.kind === 'handed'
          ? `${name}(${message.result.tuples.map(({ id }) => this.#tuple(id)).join()})`
          : name;
      case 'acknowledge':
        return this.#receiptOf(message);
      case 'deliver-end':
        return 'END(session)';
      case 'end-applied':
        return 'ENDED(session)';
      default:
        return name;
    }
  }

  #entryOf(command: Command): string {
    switch (command.kind) {
      case 'hand':
        return this.#handOf(command.operation, command.tuples);
      case 'receipt':
        return this.#receiptOf(command);
      case 'end':
        return 'END(session)';
      default:
        return command.kind.toUpperCase();
    }
  }

  #handOf(operation: OperationName, tuples: readonly TupleId[]): string {
    return `HAND(${[this.#operation(operation), ...tuples.map((id) => this.#tuple(id))].join(', ')})`;
  }

  #receiptOf({ session, receipts, returned }: Receipts): string {
    const returns = returned.map((sequence) => `RETURN(${this.#operation({ session, sequence })})`);
    const received = receipts.map(
      ({ sequence, tuple }) =>
        `RECEIPT(${this.#operation({ session, sequence })}, ${this.#tuple(tuple)})`,
    );
    return [...received, ...returns].join();
  }
}

function nameOf(id: RouterId): string {
  return id < clientsFrom ? `router ${id}` : `client ${id}`;
}
