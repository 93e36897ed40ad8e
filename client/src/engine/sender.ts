import type { Alarm } from './alarm.ts';
import type { ClientSessions } from './client-sessions.ts';
import { setEnvelope } from './envelope.ts';
import type { Lane } from './lane.ts';
import type { Lanes } from './lanes.ts';
import type { Link } from './link.ts';
import { probeMs } from './link.ts';
import type { Links } from './links.ts';
import type { Operation } from './operation.ts';

/**
 * How many writes of a connection go without a session. Each costs one log entry, while a session costs
 * up to six, and the first write must wait for three of them. The results of many writes would not fit
 * into the memory that partitions have for them (semantics 4.16).
 */
const aloneMax = 16;

interface SenderParts {
  /** See EngineEnvironment. */
  readonly requestId: (() => Uint8Array) | undefined;
  readonly lanes: Lanes;
  readonly links: Links;
  readonly sessions: ClientSessions;
  readonly alarm: Alarm;
  /** Requests a `flush` soon. */
  wantFlush(): void;
}

/** Sends the operations of the lanes over the links, and resends those without an answer. */
export class Sender {
  readonly #parts: SenderParts;

  constructor(parts: SenderParts) {
    this.#parts = parts;
  }

  /** Whether there is something to send now. */
  wantsToSend(nowMs: number): boolean {
    const { lanes, links, sessions } = this.#parts;
    if (links.wantsToSend || sessions.wantsToSend(nowMs)) return true;
    return lanes.all.some((lane) => lane.wantsToSend());
  }

  /** Sends as much as possible. */
  flush(nowMs: number): void {
    if (!this.wantsToSend(nowMs)) return;
    const { lanes, links, sessions, alarm } = this.#parts;
    this.#sendEndCalls();
    sessions.send(nowMs);
    for (const lane of lanes.all) this.#sendLane(lane, nowMs);
    links.finish();
    if (links.isUp) alarm.by(nowMs + probeMs, nowMs);
    else if (links.retryAtMs > nowMs) alarm.by(links.retryAtMs, nowMs);
  }

  /** Sends the operation again, with the same sequence number. */
  again(operation: Operation): void {
    operation.stage = 'due';
    operation.lane?.due.push(operation);
    this.#parts.wantFlush();
  }

  /** Ends the operation's call. The server still answers it. */
  endCall(operation: Operation): void {
    operation.link?.endCalls.push(operation.callId);
    this.#parts.wantFlush();
  }

  #sendEndCalls(): void {
    for (const link of this.#parts.links) {
      while (link.endCalls.length > 0 && link.isWritable && link.outbox.room(0)) {
        const callId = link.endCalls.shift();
        if (callId !== undefined)
          link.outbox.add(link.silentCall(), { kind: 'endCall', value: { callId } });
      }
    }
  }

  #sendLane(lane: Lane, nowMs: number): void {
    for (let next = lane.due.first(); next !== undefined; next = lane.due.first()) {
      if (next.stage === 'due' && !this.#send(next, nowMs)) return;
      lane.due.shift();
    }
    for (let next = lane.queue.first(); next !== undefined; next = lane.queue.first()) {
      if (next.stage === 'queued') {
        if (!lane.hasRoom() || !this.#enter(lane, next, nowMs)) return;
        if (!this.#send(next, nowMs)) return;
      }
      lane.queue.shift();
    }
  }

  /** Prepares a queued operation. Returns false if it must wait for a session. */
  #enter(lane: Lane, operation: Operation, nowMs: number): boolean {
    if (!lane.mutates || operation.requestId !== undefined) return true;
    const { session } = lane;
    const { sessions, requestId } = this.#parts;
    if (session === undefined && operation.kind.writes && lane.aloneCount < aloneMax) {
      operation.requestId = requestId?.();
      if (operation.requestId !== undefined) {
        lane.aloneCount += 1;
        return true;
      }
    }
    if (session?.isSpent && !session.retiring) sessions.retire(session);
    if (session === undefined || session.retiring || session.isOver(nowMs)) {
      sessions.open(lane, nowMs);
      return false;
    }
    return true;
  }

  /** Sends the operation. Returns false if there is no room. */
  #send(operation: Operation, nowMs: number): boolean {
    const { lane, kind } = operation;
    const link = this.#linkFor(operation, nowMs);
    if (link === undefined) return false;
    if (operation.stage === 'queued') {
      this.#parts.lanes.dequeued(operation);
      lane?.open.set(operation.number, operation);
      if (kind.mutates && operation.requestId === undefined) lane?.session?.enter(operation);
    }
    if (!operation.mayHaveActed) operation.firstSentMs = nowMs;
    operation.stage = 'sent';
    operation.sends += 1;
    operation.link = link;
    operation.callId = link.register(operation, nowMs);
    setEnvelope(operation, nowMs);
    link.outbox.add(operation.callId, operation.request);
    return true;
  }

  #linkFor(operation: Operation, nowMs: number): Link | undefined {
    const { links } = this.#parts;
    if (links.isSpread) {
      operation.partition ??= operation.space.partitionOf(operation.request);
    }
    return links.room(operation.partition ?? 0, operation.requestBytes, nowMs);
  }
}
