/**
 * One client process: the real engine with simulated interfaces, and an application that records
 * its operations and their results.
 */

import {
  type CallName,
  Engine,
  Operation,
  type OperationInput,
  Placement,
  type Responses,
  type SpaceReference,
  TupletError,
} from '@tuplet/client/engine';
import { DecodeError, Layout, Routing } from '@tuplet/proto';
import type { ReplyResponse } from '@tuplet/proto/contract';
import type { Random } from '../src/base/environment.ts';
import {
  type ArgumentsJson,
  type FoundJson,
  type OutcomeJson,
  type ResultJson,
  tokenOf,
} from './check/history.ts';
import type { Recorder } from './check/recorder.ts';
import type { Net } from './network.ts';
import type { SimProcess } from './scheduler.ts';
import { type AnswerJson, answerOf, callOf } from './wire.ts';
import { allSpaces } from './workload.ts';

/** The operations that a client can start. */
export type Asked =
  | 'write'
  | 'write-many'
  | 'read'
  | 'take'
  | 'read-many'
  | 'take-many'
  | 'increment'
  | 'count'
  | 'renew'
  | 'delete';

/** The ways to end or extend a claim, and to store a step. */
export type Settling = 'complete' | 'fail' | 'release' | 'extend' | 'step';

/** All operations, including those of workers. */
export type AnyAsked = Asked | 'claim' | 'claim-many' | Settling;

/** Called when an operation ends. `cancelled`: it had been cancelled before. */
export type Told = (outcome: OutcomeJson, result: ResultJson, cancelled: boolean) => void;

/** An operation of the engine that records its history. */
class RecordedOperation extends Operation {
  readonly #name: AnyAsked;
  readonly #tell: (operation: RecordedOperation, outcome: OutcomeJson, result: ResultJson) => void;
  #answer: AnswerJson = { outcome: 'unknown', result: {} };

  constructor(
    input: OperationInput,
    name: AnyAsked,
    tell: (operation: RecordedOperation, outcome: OutcomeJson, result: ResultJson) => void,
  ) {
    super(input);
    this.#name = name;
    this.#tell = tell;
  }

  read(value: Responses[CallName]): void {
    try {
      this.#answer = answerOf(this.#name, { kind: this.request.kind, value } as ReplyResponse);
    } catch (error) {
      if (error instanceof DecodeError) throw error;
      throw new DecodeError({ reason: 'MALFORMED_MESSAGE', field: '', message: String(error) });
    }
  }

  succeed(): void {
    const { outcome, result } = this.#answer;
    this.#tell(this, outcome, result);
  }

  fail(error: TupletError): void {
    const { reason, definite } = error;
    const cancelled = reason === 'CANCELLED' && definite;
    if (reason === 'CONDITION_FAILED') this.#tell(this, 'nothing', {});
    else this.#tell(this, cancelled ? 'cancelled' : definite ? 'failed' : 'unknown', { reason });
  }
}

/** What a client needs. */
export interface ClientOptions {
  readonly process: SimProcess;
  readonly net: Net;
  readonly random: Random;
  readonly recorder: Recorder;
  /** The address for its Exchange, read for each connection. */
  readonly address: () => string;
  readonly leaseMs: number;
  /**
   * Number of partitions of the cluster. 0: the client stays at one address, wherever the leaders
   * are.
   */
  readonly partitions: number;
  /** Whether the spaces are spread. Default: true. */
  readonly isSpread?: boolean;
  /** Called when a take of a session was answered and definitely got nothing. */
  readonly onClosed: (session: number, sequence: number) => void;
}

/** See the top of the file. */
export class SimClient {
  readonly process: SimProcess;
  readonly #engine: Engine;
  readonly #recorder: Recorder;
  readonly #net: Net;
  readonly #address: () => string;
  readonly #partitions: number;
  readonly #isSpread: boolean;
  readonly #onClosed: ClientOptions['onClosed'];
  readonly #spaces = new Map<string, SpaceReference>();
  /** Operations that can be cancelled. */
  readonly #open = new Set<RecordedOperation>();
  /** Operations that returned tuples which may still be given back. */
  readonly #unconfirmed = new Set<RecordedOperation>();
  readonly #ended = new Set<number>();
  /** When the lease of each session with such operations was over. */
  readonly #lapsedNs = new Map<number, number>();
  /** By token: allows the session of a claim to end. */
  readonly #claims = new Map<string, () => void>();
  readonly #cancelled = new WeakSet<RecordedOperation>();
  #closed = false;

  constructor(options: ClientOptions) {
    this.process = options.process;
    this.#recorder = options.recorder;
    this.#net = options.net;
    this.#address = options.address;
    this.#partitions = options.partitions;
    this.#isSpread = options.isSpread ?? true;
    this.#onClosed = options.onClosed;
    const { clock } = this.process;
    const swept = (run: () => void) => (): void => {
      run();
      this.#sweep();
    };
    this.#engine = new Engine(
      {
        clock: {
          nowMs: () => clock.monotonicMs(),
          after: (delayMs, run) => clock.after(delayMs, swept(run)),
          soon: (run) => clock.soon(swept(run)),
        },
        random: options.random,
        requestId: () => {
          const id = new Uint8Array(16);
          for (let at = 0; at < id.length; at += 1) id[at] = options.random.uint32() & 0xff;
          return id;
        },
        connect: (events, told) => {
          const address = this.#partitions > 0 ? told : undefined;
          const link = this.#net.connect(address ?? this.#address(), {
            message: (bytes) => swept(() => events.message(bytes))(),
            drained: () => events.drained(),
            closed: () => swept(() => events.closed(connectionLost()))(),
          });
          return { send: (bytes) => link.send(bytes), close: () => link.close() };
        },
      },
      { leaseMs: options.leaseMs, name: this.process.name },
    );
  }

  /** Whether it accepts more work. */
  get open(): boolean {
    return this.process.alive && !this.#closed;
  }

  /** Number of unanswered operations. */
  get unanswered(): number {
    return this.#open.size;
  }

  /** Starts an operation. `told` is called when it ends. `waitMs` null: waits forever. */
  start(name: AnyAsked, asked: ArgumentsJson, timeoutMs: number, told: Told): void {
    const id = this.#recorder.invoke(this.process.name, name, asked);
    const { kind, value } = callOf(name, asked);
    const waitMs = asked.waitMs === null ? Number.POSITIVE_INFINITY : (asked.waitMs ?? 0);
    const input = {
      name: kind,
      space: this.#space(asked.space ?? ''),
      request: value,
      waitMs,
      timeoutMs,
    };
    const operation = new RecordedOperation(input, name, (ended, outcome, result) => {
      this.#open.delete(ended);
      const session = ended.session?.id;
      this.#recorder.complete(id, outcome, result, session);
      if (ended.effect === 'takes' && outcome === 'ok') this.#unconfirmed.add(ended);
      else if (ended.effect === 'takes' && outcome !== 'unknown' && session !== undefined) {
        this.#onClosed(session, ended.sequence);
      }
      if (name.startsWith('claim')) this.#hold(ended, result.found ?? []);
      const isEnded = outcome === 'ok' && name !== 'extend' && name !== 'step';
      if (asked.version !== undefined && (isEnded || result.reason === 'CLAIM_LOST'))
        this.#claims.get(tokenOf(asked.version))?.();
      const isOver = ended.cancelError !== undefined || this.#closed;
      told(outcome, result, isOver || this.#cancelled.has(ended));
    });
    this.#open.add(operation);
    this.#engine.start(operation);
  }

  /** Cancels one of the waiting operations. Returns false if there is none. */
  cancelOne(random: { below(count: number): number }): boolean {
    const waiting = [...this.#open].filter((each) => each.waitMs > 0);
    const chosen = waiting[random.below(Math.max(1, waiting.length))];
    if (chosen === undefined) return false;
    this.#cancelled.add(chosen);
    this.#engine.cancel(chosen);
    return true;
  }

  /** Closes the client normally. */
  close(): void {
    if (!this.open) return;
    this.#closed = true;
    this.#engine.close(() => this.#recorder.end(this.process.name, 'closed'));
  }

  /** Kills the process. It never learns whether the sessions whose leases were over have ended. */
  kill(): void {
    this.process.kill();
    for (const { session, unreceived } of this.#unconfirmed)
      if (session?.state === 'lapsed' && unreceived.length > 0) this.#recordLost(session.id);
    this.#recorder.end(this.process.name, 'killed');
  }

  #space(name: string): SpaceReference {
    const known = this.#spaces.get(name);
    if (known !== undefined) return known;
    const placement = this.#placementOf(name);
    const space: SpaceReference = {
      reference: { name },
      partitionOf: (request) => placement?.partitionOf(request) ?? 0,
      refresh: (done) => done(undefined),
    };
    this.#spaces.set(name, space);
    return space;
  }

  #placementOf(name: string): Placement | undefined {
    const space = allSpaces.find((each) => each.name === name);
    if (space === undefined || this.#partitions === 0) return undefined;
    const routing = new Routing(space.like ?? name, this.#isSpread);
    return new Placement(new Layout({ id: 0, routing }, this.#partitions, []));
  }

  /** The session lasts as long as its claims, unless it is lost. */
  #hold({ session, sequence }: Operation, found: readonly FoundJson[]): void {
    if (session === undefined) return;
    for (const claimed of found) {
      const token = tokenOf(claimed);
      const lose = (): void => {
        this.#claims.delete(token);
        this.#recorder.end(this.process.name, 'closed', session.id);
      };
      session.claims.add(lose);
      this.#claims.set(token, () => {
        this.#claims.delete(token);
        session.claims.delete(lose);
        session.received(sequence, claimed.id);
      });
    }
  }

  /**
   * Records the sessions that ended with unconfirmed receipts. Their tuples are given back. If only this
   * client was cut off, that can happen as soon as the lease is over, long before the client learns of it.
   */
  #sweep(): void {
    for (const operation of this.#unconfirmed) {
      const { session, stage, unreceived } = operation;
      if (session?.state === 'lapsed' && !this.#lapsedNs.has(session.id))
        this.#lapsedNs.set(session.id, this.#recorder.nowNs);
      if (stage !== 'ended') continue;
      this.#unconfirmed.delete(operation);
      if (unreceived.length > 0 && session !== undefined) this.#recordLost(session.id);
    }
  }

  #recordLost(session: number): void {
    if (this.#ended.has(session)) return;
    this.#ended.add(session);
    this.#recorder.end(this.process.name, 'lost', session, this.#lapsedNs.get(session));
  }
}

function connectionLost(): TupletError {
  return new TupletError({
    reason: 'CONNECTION_LOST',
    code: 'UNAVAILABLE',
    definite: false,
    retryable: true,
    message: 'the connection is gone',
  });
}
