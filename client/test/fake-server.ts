/**
 * A tiny tuple space behind Exchange: one partition, matching by scan, sessions with leases on the
 * virtual clock, results, returned takes, low watermarks and receipts as in the protocol. Tests
 * judge the engine by its effect on the tuples. They can hold replies back or replace them.
 */
import {
  compileTemplate,
  FieldOffsets,
  isProblem,
  matchTuple,
  noMeter,
  type Template,
  type TupleBytes,
} from '@tuplet/proto';
import { TupletError } from '../src/base/error.ts';
import type { Channel, ChannelEvents, EngineClock } from '../src/engine/environment.ts';
import {
  bytesIn,
  duration,
  durationOf,
  fieldsOf,
  type Identity,
  message,
  numberIn,
  readCalls,
  reply,
  type SeenCall,
  status,
  stored,
} from './exchange-codec.ts';
import type { VirtualClock } from './virtual-clock.ts';

interface Held {
  readonly id: number;
  readonly bytes: TupleBytes;
  deliveries: number;
  /** `session/sequence` of the take that the tuple was handed to. */
  handedTo: string | undefined;
}

interface ServedSession {
  endsAtMs: number;
  lowWatermark: number;
}

interface Waiter {
  readonly connection: FakeConnection;
  readonly call: SeenCall;
  readonly template: Template;
}

/** One connection of the fake server. */
export class FakeConnection implements Channel {
  readonly #server: FakeServer;
  readonly #events: ChannelEvents;
  /** The result of `send`. */
  accepts = true;
  isOpen = true;
  /** What the server has sent, if the test counts it. */
  received = 0;
  /** Bytes of each received message. */
  readonly messageSizes: number[] = [];
  /** The address that the client asked for; undefined: any server. */
  readonly address: string | undefined;
  /** The server never gets the messages. */
  isRejected = false;
  /** All calls received on this connection, in order. */
  readonly calls: SeenCall[] = [];

  constructor(server: FakeServer, events: ChannelEvents, address: string | undefined) {
    this.#server = server;
    this.address = address;
    this.#events = events;
  }

  send(bytes: Uint8Array): boolean {
    if (!this.isOpen) return false;
    this.messageSizes.push(bytes.length);
    if (this.isRejected) return this.accepts;
    if (numberIn(fieldsOf(bytes), 2) === 1) this.#server.toldOf(this);
    for (const call of readCalls(bytes)) {
      this.calls.push(call);
      this.#server.receive(this, call);
    }
    return this.accepts;
  }

  bytesReceived = (): number => this.received;

  close(): void {
    this.isOpen = false;
    this.#server.gone(this);
  }

  /** Answers a call at the end of the turn. */
  answer(bytes: Uint8Array): void {
    this.#server.clock.soon(() => {
      if (this.isOpen) this.deliver(bytes);
    });
  }

  /** Receives a message. */
  deliver(bytes: Uint8Array): void {
    this.#events.message(bytes);
  }

  drain(): void {
    this.accepts = true;
    this.#events.drained();
  }

  /** Breaks the connection. `definite`: there has never been one. */
  break(retryable = true, definite = false): void {
    this.isOpen = false;
    this.#server.gone(this);
    this.#events.closed(
      new TupletError({
        reason: retryable ? 'CONNECTION_LOST' : 'UNAUTHENTICATED',
        code: retryable ? 'UNAVAILABLE' : 'UNAUTHENTICATED',
        definite,
        retryable,
        message: 'broken by the test',
      }),
    );
  }
}

export class FakeServer {
  readonly clock: EngineClock;
  readonly connections: FakeConnection[] = [];
  /** All received calls, in order. */
  readonly calls: SeenCall[] = [];
  readonly tuples: Map<number, Held> = new Map();
  readonly sessions: Map<number, ServedSession> = new Map();
  /** Tuples with a logged receipt. */
  readonly received: number[] = [];
  leaseMs = 10_000;
  /** Returns true for calls whose reply is lost. */
  loses: (call: SeenCall) => boolean = () => false;
  /** Replaces the server's reply: returns bytes, or `true` for no reply. */
  instead: (call: SeenCall, connection: FakeConnection) => Uint8Array | true | undefined = () =>
    undefined;
  /** The reported topology; undefined: none. */
  topology: (connection: FakeConnection) => Uint8Array | undefined = () =>
    message([
      [1, 'fake'],
      [2, 1],
    ]);
  /** Whether connection attempts fail. */
  rejects: boolean | ((connection: FakeConnection) => boolean) = false;
  /** The next ids. */
  nextTuple = 1;
  nextSession = 7;
  readonly #results = new Map<string, { field: number; content: Uint8Array; tuples: number[] }>();
  /** Takes that their client has returned. */
  readonly #closed = new Set<string>();
  #waiters: Waiter[] = [];

  constructor(clock: EngineClock) {
    this.clock = clock;
  }

  readonly connect = (events: ChannelEvents, address?: string): Channel => {
    const connection = new FakeConnection(this, events, address);
    this.connections.push(connection);
    const { rejects } = this;
    if (typeof rejects === 'boolean' ? rejects : rejects(connection)) {
      connection.isRejected = true;
      this.clock.soon(() => connection.break(true, true));
    }
    return connection;
  };

  get last(): FakeConnection {
    const connection = this.connections.at(-1);
    if (connection === undefined) throw new Error('there is no connection');
    return connection;
  }

  /** The calls with this name. */
  named(name: string): SeenCall[] {
    return this.calls.filter((call) => call.name === name);
  }

  /** Adds a tuple without a call. */
  put(bytes: TupleBytes): number {
    const id = this.nextTuple;
    this.nextTuple += 1;
    this.tuples.set(id, { id, bytes, deliveries: 0, handedTo: undefined });
    this.#match();
    return id;
  }

  gone(connection: FakeConnection): void {
    this.#waiters = this.#waiters.filter((waiter) => waiter.connection !== connection);
  }

  /** The client asked for the topology. */
  toldOf(connection: FakeConnection): void {
    const content = this.topology(connection);
    if (content !== undefined) connection.answer(message([[2, content]]));
  }

  receive(connection: FakeConnection, call: SeenCall): void {
    this.calls.push(call);
    this.endSessions();
    const own = this.instead(call, connection);
    if (own === true) return;
    if (own !== undefined) {
      connection.answer(own);
      return;
    }
    if (call.identity !== undefined && !this.#admit(connection, call, call.identity)) return;
    const earlier = this.#results.get(call.requestId ?? '');
    if (earlier !== undefined) {
      this.#send(connection, call, earlier.field, earlier.content);
      return;
    }
    this.#carryOut(connection, call);
  }

  /** The server is killed, and restarts after `forMs`. Then each session has its full lease (S2). */
  outage(clock: VirtualClock, forMs: number): void {
    const { rejects } = this;
    this.rejects = true;
    for (const connection of this.connections) if (connection.isOpen) connection.break();
    clock.advance(forMs);
    for (const session of this.sessions.values()) session.endsAtMs = clock.nowMs() + this.leaseMs;
    this.rejects = rejects;
  }

  /** Ends expired sessions, and gives back the tuples that they had not acknowledged. */
  endSessions(): void {
    for (const [id, session] of this.sessions) {
      if (session.endsAtMs > this.clock.nowMs()) continue;
      this.#end(id);
    }
  }

  #end(id: number): void {
    this.sessions.delete(id);
    this.#waiters = this.#waiters.filter((waiter) => waiter.call.identity?.session !== id);
    for (const tuple of this.tuples.values()) {
      if (tuple.handedTo?.startsWith(`${id}/`)) this.#giveBack(tuple);
    }
    this.#match();
  }

  #giveBack(tuple: Held): void {
    tuple.handedTo = undefined;
    tuple.deliveries += 1;
  }

  /**
   * Admission (protocol E1): session, low watermark, returned takes; then an earlier result. False
   * if there is nothing to do.
   */
  #admit(connection: FakeConnection, call: SeenCall, identity: Identity): boolean {
    const session = this.sessions.get(identity.session);
    if (session === undefined) {
      this.#send(connection, call, 2, status(9, 'SESSION_EXPIRED'));
      return false;
    }
    this.#raiseLowWatermark(identity.session, session, identity.lowWatermark);
    if (identity.sequence < session.lowWatermark) return false;
    const key = `${identity.session}/${identity.sequence}`;
    if (this.#closed.has(key)) return false;
    this.#waiters = this.#waiters.filter(
      (waiter) =>
        waiter.call.identity?.session !== identity.session ||
        waiter.call.identity.sequence !== identity.sequence,
    );
    const result = this.#results.get(key);
    if (result === undefined) return true;
    this.#send(connection, call, result.field, result.content);
    return false;
  }

  #raiseLowWatermark(id: number, session: ServedSession, lowWatermark: number): void {
    if (lowWatermark <= session.lowWatermark) return;
    session.lowWatermark = lowWatermark;
    for (const tuple of this.tuples.values()) {
      const [owner, sequence] = (tuple.handedTo ?? '0/0').split('/').map(Number);
      if (owner === id && (sequence ?? 0) < lowWatermark) this.#giveBack(tuple);
    }
    this.clock.soon(() => this.#match());
  }

  #carryOut(connection: FakeConnection, call: SeenCall): void {
    switch (call.name) {
      case 'open_session': {
        const id = this.nextSession;
        this.nextSession += 1;
        this.sessions.set(id, { endsAtMs: this.clock.nowMs() + this.leaseMs, lowWatermark: 1 });
        const content = message([
          [1, id],
          [2, duration(this.leaseMs)],
        ]);
        this.#send(connection, call, call.replyField, content);
        return;
      }
      case 'keep_session':
        this.#keep(connection, call);
        return;
      case 'close_session':
        this.#end(numberIn(call.fields, 1));
        this.#send(connection, call, call.replyField, new Uint8Array());
        return;
      case 'acknowledge':
        this.#acknowledge(connection, call);
        return;
      case 'write':
        this.#write(connection, call);
        return;
      case 'take':
      case 'read':
        this.#wait(connection, call);
        return;
      case 'end_call':
        this.#endCall(connection, numberIn(call.fields, 1));
        return;
      default:
        throw new Error(`the fake server has no ${call.name}`);
    }
  }

  #keep(connection: FakeConnection, call: SeenCall): void {
    const session = this.sessions.get(numberIn(call.fields, 1));
    if (session === undefined) {
      this.#send(connection, call, 2, status(9, 'SESSION_EXPIRED'));
      return;
    }
    session.endsAtMs = this.clock.nowMs() + this.leaseMs;
    this.#send(connection, call, call.replyField, message([[1, duration(this.leaseMs)]]));
  }

  #acknowledge(connection: FakeConnection, call: SeenCall): void {
    const id = numberIn(call.fields, 1);
    const session = this.sessions.get(id);
    // After the end of the session, the answer is the same, but nothing changes (semantics 4.18).
    const receipts = (call.fields.get(3) ?? []).filter((each) => typeof each !== 'number');
    for (const bytes of receipts) {
      const receipt = fieldsOf(bytes);
      const tuple = this.tuples.get(numberIn(receipt, 2));
      if (tuple?.handedTo !== `${id}/${numberIn(receipt, 1)}`) continue;
      this.tuples.delete(tuple.id);
      this.received.push(tuple.id);
    }
    const returned = (call.fields.get(4) ?? []).filter((each) => typeof each !== 'number');
    for (const bytes of returned) this.#return(`${id}/${numberIn(fieldsOf(bytes), 1)}`);
    if (session !== undefined) this.#raiseLowWatermark(id, session, numberIn(call.fields, 2));
    const confirmed = [
      ...receipts.map((each) => [1, each] as const),
      ...returned.map((each) => [2, each] as const),
    ];
    this.#send(connection, call, call.replyField, message(confirmed));
  }

  #return(take: string): void {
    this.#closed.add(take);
    this.#waiters = this.#waiters.filter(
      ({ call: { identity } }) => `${identity?.session}/${identity?.sequence}` !== take,
    );
    for (const tuple of this.tuples.values()) if (tuple.handedTo === take) this.#giveBack(tuple);
    this.clock.soon(() => this.#match());
  }

  #write(connection: FakeConnection, call: SeenCall): void {
    // It declines shared writes.
    if (numberIn(call.fields, 5) === 1) {
      this.#finish(connection, call, 3, new Uint8Array(), []);
      return;
    }
    const tuple = bytesIn(fieldsOf(bytesIn(call.fields, 3) ?? new Uint8Array()), 1);
    if (tuple === undefined) throw new Error('a write has a tuple');
    const id = this.nextTuple;
    this.#finish(connection, call, 3, writtenAs(id), []);
    this.put(tuple as TupleBytes);
  }

  #wait(connection: FakeConnection, call: SeenCall): void {
    const compiled = compileTemplate(
      bytesIn(call.fields, call.name === 'take' ? 3 : 2) ?? new Uint8Array(),
    );
    if (isProblem(compiled)) throw new Error(compiled.message);
    const waiter = { connection, call, template: compiled };
    this.#waiters.push(waiter);
    this.#match();
    if (!this.#waiters.includes(waiter)) return;
    const wait = bytesIn(call.fields, call.name === 'take' ? 4 : 3);
    if (wait === undefined) return;
    this.clock.after(durationOf(wait), () => this.#leave(waiter, 'over'));
  }

  #leave(waiter: Waiter, why: 'over' | 'cancelled'): void {
    if (!this.#waiters.includes(waiter)) return;
    this.#waiters = this.#waiters.filter((other) => other !== waiter);
    const { connection, call } = waiter;
    if (why === 'cancelled') this.#send(connection, call, 2, status(1, 'CANCELLED'));
    else this.#finish(connection, call, call.replyField, new Uint8Array(), []);
  }

  #endCall(connection: FakeConnection, callId: number): void {
    const waiter = this.#waiters.find(
      (each) => each.connection === connection && each.call.callId === callId,
    );
    if (waiter !== undefined) this.#leave(waiter, 'cancelled');
  }

  #match(): void {
    for (const waiter of [...this.#waiters]) {
      const { call, connection, template } = waiter;
      const tuple = [...this.tuples.values()].find(
        (each) => each.handedTo === undefined && matches(template, each.bytes),
      );
      if (tuple === undefined) continue;
      this.#waiters = this.#waiters.filter((other) => other !== waiter);
      if (call.name === 'take' && call.identity !== undefined) {
        tuple.handedTo = `${call.identity.session}/${call.identity.sequence}`;
      }
      const content = message([[1, stored(tuple.bytes, tuple.id, tuple.deliveries)]]);
      this.#finish(connection, call, call.replyField, content, [tuple.id]);
    }
  }

  #finish(
    connection: FakeConnection,
    call: SeenCall,
    field: number,
    content: Uint8Array,
    tuples: number[],
  ): void {
    const { identity } = call;
    const keeps = call.name === 'write' || tuples.length > 0;
    if (identity !== undefined && keeps) {
      this.#results.set(`${identity.session}/${identity.sequence}`, { field, content, tuples });
    }
    if (call.requestId !== undefined) this.#results.set(call.requestId, { field, content, tuples });
    this.#send(connection, call, field, content);
  }

  #send(connection: FakeConnection, call: SeenCall, field: number, content: Uint8Array): void {
    if (!this.loses(call)) connection.answer(reply(call.callId, field, content));
  }
}

function matches(template: Template, bytes: TupleBytes): boolean {
  const offsets = new FieldOffsets();
  offsets.scan(bytes);
  return matchTuple(template, bytes, offsets, noMeter);
}

/** A WriteResponse. */
export function writtenAs(id: number): Uint8Array {
  return message([
    [1, id],
    [2, id],
  ]);
}
