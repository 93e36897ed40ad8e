import { DecodeError, limits, NumberMap } from '@tuplet/proto';
import { Topology as TopologyMessage } from '@tuplet/proto/contract';
import type { TupletError } from '../error.ts';
import { backOffMs } from './back-off.ts';
import { CallBatcher } from './call-batcher.ts';
import type { Channel, ChannelEvents, EngineClock, EngineRandom } from './environment.ts';
import { Operation } from './operation.ts';
import { answerUnreadable, silent } from './reasons.ts';
import { Replies, type ReplyRun } from './replies.ts';

/**
 * If a server is silent for this many ms although it must answer soon, the client sends it a
 * probe.
 */
export const probeMs = 400;
/**
 * The same for a server that only has calls that wait for a tuple. Longer, because many clients
 * do nothing but wait.
 */
const probeWaitingMs = 5_000;
/**
 * A server must answer a probe within this many ms. It needs no disk access for the answer. This
 * is longer than a garbage collection. Together with `probeMs`, a client leaves a node that was
 * cut off in less than two seconds.
 */
const silentMs = 1_000;
/**
 * If several servers in a row are silent when they should send the same answer, `silentMs`
 * doubles each time, at most this often.
 */
const silencesMax = 4;
/**
 * A server must answer a probe within this many ms if other nodes report that it has lost a
 * leadership. Shorter than `silentMs`, because its answers are already late.
 */
export const suspectMs = 500;
/** If a check runs this many ms too late, this process itself was suspended. */
export const lateMs = 250;
/**
 * If several connections in a row receive nothing, the time for the next one doubles each time, at
 * most this often.
 */
const openDoublingsMax = 2;

/** A call that the engine itself makes. */
export interface ControlCall {
  /** The reply has arrived. It is in `bytes`, from `reply.start` to `reply.end`. */
  answered(reply: ReplyRun, bytes: Uint8Array, nowMs: number): void;
  /** The connection broke. If the error is not retryable, the server has rejected the call. */
  lost(nowMs: number, error: TupletError): void;
}

/** Functions of the engine that a link calls. */
export interface LinkOwner {
  /** Called before the replies of a message are handled. */
  arriving(nowMs: number): void;
  /** The server has sent its topology. Called before the replies of the same message. */
  topology(link: Link, message: TopologyMessage, nowMs: number): void;
  /** An operation was answered. */
  answered(operation: Operation, reply: ReplyRun, bytes: Uint8Array, nowMs: number): void;
  /** The connection of an operation's latest call broke. */
  lost(operation: Operation, error: TupletError): void;
  /** The connection broke. Called after `lost` was called for each of its calls. */
  broken(link: Link, error: TupletError, nowMs: number): void;
  /** There may be room to send again. */
  writable(): void;
}

export interface LinkParts {
  readonly clock: EngineClock;
  readonly random: EngineRandom;
  readonly owner: LinkOwner;
  /** Messages with at least this many replies are handled in two halves. */
  readonly halvedMin: number;
  /** A new connection must receive something within this many ms. */
  readonly openMs: number;
  /** Number of the next call. All links of an engine share it (K1). */
  readonly numbers: { next: number };
  connect(events: ChannelEvents): Channel;
}

/**
 * A connection of the engine to a server, which it closes if the server no longer answers. It opens
 * a channel when there is something to send, reconnects after a pause, and finds the call of each
 * reply. Events of earlier channels are ignored.
 */
export class Link {
  /** The next message. Write to it only while `isWritable` is true. */
  readonly outbox: CallBatcher;
  /** Node number of the server. 0 until it is known. */
  node = 0;
  /** Numbers of calls on this connection that must be ended. */
  endCalls: number[] = [];
  readonly #parts: LinkParts;
  #calls = new NumberMap<Operation | ControlCall>();
  /** Number of calls that the server must answer soon. */
  #prompt = 0;
  #channel: Channel | undefined;
  /** Number of the current channel. Events of earlier ones are ignored. */
  #generation = 0;
  #paused = false;
  #failures = 0;
  #retryAtMs = 0;
  #usedAtMs = 0;
  /** When the channel was opened or last received something. */
  #heardAtMs = 0;
  /**
   * If the server has not answered the probe by then, the connection is closed. Infinity if there
   * is no probe.
   */
  #dropAtMs = Number.POSITIVE_INFINITY;
  /** What the channel had received at the last check. */
  #bytesReceived = 0;
  #isHeard = false;
  /** The replies of the last message that were not handled yet. */
  #unheard: Replies | undefined;

  constructor(parts: LinkParts) {
    this.#parts = parts;
    this.outbox = new CallBatcher((bytes) => this.#send(bytes), limits.messageBytesMax);
  }

  /** Whether a message has arrived since the last batch. */
  get isHeard(): boolean {
    return this.#isHeard;
  }

  /** A batch is complete, even if it was empty. Another urgent one needs a new message first. */
  batchDone(): void {
    this.#isHeard = false;
  }

  /** When the next connection can be opened. Can be in the past. */
  get retryAtMs(): number {
    return this.#retryAtMs;
  }

  /** Whether there is a channel. */
  get isUp(): boolean {
    return this.#channel !== undefined;
  }

  /** Whether there is a channel that accepts messages. */
  get isWritable(): boolean {
    return this.#channel !== undefined && !this.#paused;
  }

  /** Whether calls wait for answers on this link. */
  get isBusy(): boolean {
    return this.#calls.size > 0;
  }

  /** Whether the server must answer some calls soon. */
  get owesPrompt(): boolean {
    return this.#prompt > 0;
  }

  /** When the last call was sent on this link. */
  get usedAtMs(): number {
    return this.#usedAtMs;
  }

  /** Whether the link can send now. Opens a channel if there is none and the pause is over. */
  ready(nowMs: number): boolean {
    if (this.#channel !== undefined) return !this.#paused;
    if (nowMs < this.#retryAtMs) return false;
    this.#generation += 1;
    const generation = this.#generation;
    this.#paused = false;
    const heard = (run: () => void): void => {
      if (generation === this.#generation) run();
    };
    const channel = this.#parts.connect({
      message: (bytes) => heard(() => this.#message(bytes)),
      drained: () =>
        heard(() => {
          this.#paused = false;
          this.#parts.owner.writable();
        }),
      closed: (error) =>
        heard(() => {
          this.#hearRest();
          if (generation === this.#generation) this.#closed(error);
        }),
    });
    // The channel has already failed while it was being opened.
    if (generation !== this.#generation) return false;
    this.#channel = channel;
    this.#heardAtMs = nowMs;
    this.#usedAtMs = nowMs;
    // Allow more time after each failure. A busy server accepts connections in order, even those
    // that the client has already closed.
    this.#ask(nowMs, this.#parts.openMs * 2 ** Math.min(this.#failures, openDoublingsMax));
    return true;
  }

  /** Returns the number for a call that will be sent now. */
  register(callee: Operation | ControlCall, nowMs: number): number {
    const callId = this.silentCall();
    this.#usedAtMs = nowMs;
    this.#calls.set(callId, callee);
    if (isPrompt(callee)) this.#prompt += 1;
    return callId;
  }

  /** Returns a number for a call that has no reply. */
  silentCall(): number {
    const { numbers } = this.#parts;
    numbers.next += 1;
    return numbers.next - 1;
  }

  /** Forgets a call. Its reply will be ignored. */
  forget(callId: number): void {
    const callee = this.#calls.get(callId);
    if (callee !== undefined) this.#remove(callId, callee);
  }

  #remove(callId: number, callee: Operation | ControlCall): void {
    this.#calls.delete(callId);
    if (isPrompt(callee)) this.#prompt -= 1;
  }

  // Probing

  /**
   * If a server has not answered for some time, sends a probe. If there is no answer to that
   * either, closes the connection.
   */
  watch(nowMs: number): void {
    if (this.#channel === undefined || this.nextWatchMs() > nowMs) return;
    const withinMs = silentMs * 2 ** Math.min(this.#silences(), silencesMax);
    if (this.#dropAtMs === Number.POSITIVE_INFINITY) this.#ask(nowMs, withinMs);
    // The server is alive: a large message is in transit over a slow network.
    else if (this.#hasReceived()) this.#dropAtMs = nowMs + withinMs;
    else if (nowMs - this.#dropAtMs <= lateMs) this.#giveUp();
    // This process itself was suspended. First read the messages that have arrived since.
    else this.#dropAtMs = nowMs + suspectMs;
  }

  /**
   * Returns how many other servers were silent when they should have sent an answer that is still
   * missing. The answer may just be large, and the network slow.
   */
  #silences(): number {
    let silences = 0;
    for (const { silences: its } of this.#promptOnes()) silences = Math.max(silences, its);
    return silences;
  }

  #giveUp(): void {
    for (const operation of this.#promptOnes()) operation.silences += 1;
    this.drop(silent());
  }

  *#promptOnes(): IterableIterator<Operation> {
    for (const callId of this.#calls.keys()) {
      const callee = this.#calls.get(callId);
      if (callee instanceof Operation && isPrompt(callee)) yield callee;
    }
  }

  /** When to call `watch` next. */
  nextWatchMs(): number {
    if (this.#channel === undefined) return Number.POSITIVE_INFINITY;
    // Without open calls, silence does no harm. But a new connection must receive something.
    if (this.#calls.size === 0 && this.node !== 0) return Number.POSITIVE_INFINITY;
    const askAtMs = this.#heardAtMs + (this.#prompt > 0 ? probeMs : probeWaitingMs);
    return this.#dropAtMs === Number.POSITIVE_INFINITY ? askAtMs : this.#dropAtMs;
  }

  /**
   * Other nodes report that this server has lost a leadership. It may have failed, so probe it now.
   */
  suspect(nowMs: number): void {
    if (this.#channel === undefined || this.#calls.size === 0) return;
    if (this.#dropAtMs === Number.POSITIVE_INFINITY) this.#ask(nowMs, suspectMs);
    else this.#dropAtMs = Math.min(this.#dropAtMs, nowMs + suspectMs);
  }

  /**
   * Whether the server has sent anything since the last call. HTTP/2 servers confirm a large message
   * while they receive it.
   */
  #hasReceived(): boolean {
    const before = this.#bytesReceived;
    this.#bytesReceived = this.#channel?.bytesReceived?.() ?? 0;
    return this.#bytesReceived > before;
  }

  #ask(nowMs: number, withinMs: number): void {
    this.#hasReceived();
    this.outbox.wantTopology();
    this.#dropAtMs = nowMs + withinMs;
  }

  // Closing

  /** Closes the connection. For its calls this is as if it had broken. */
  drop(error: TupletError): void {
    const channel = this.#channel;
    if (channel === undefined) return;
    this.#closed(error);
    channel.close();
  }

  /** Closes the link permanently. Calls no functions of the engine. */
  close(): void {
    this.#generation += 1;
    this.#unheard = undefined;
    this.#calls.clear();
    this.node = 0;
    this.#channel?.close();
    this.#channel = undefined;
    this.#retryAtMs = Number.POSITIVE_INFINITY;
  }

  /** Sends a batch. Returns false if no more messages can be sent now. */
  #send(bytes: Uint8Array): boolean {
    if (this.#channel === undefined) return false;
    this.#isHeard = false;
    if (!this.#channel.send(bytes)) this.#paused = true;
    return !this.#paused;
  }

  // Receiving

  /**
   * Handles the first half of a large message now, and the rest in the next turn. Then the server
   * can already work on the calls that follow from the first half.
   */
  #message(bytes: Uint8Array): void {
    this.#hearRest();
    // An invalid reply in the rest of the last message has closed the connection.
    if (this.#channel === undefined) return;
    const nowMs = this.#parts.clock.nowMs();
    this.#heardAtMs = nowMs;
    this.#dropAtMs = Number.POSITIVE_INFINITY;
    this.#failures = 0;
    const replies = new Replies(bytes);
    const count = replies.count();
    if (!this.#hearTopology(replies, nowMs)) return;
    this.#unheard = replies;
    if (count < this.#parts.halvedMin) this.#hearRest();
    else {
      this.#hear(replies, Math.ceil(count / 2));
      this.#parts.clock.soon(this.#hearRest);
    }
  }

  /** Returns false if this has closed the connection. */
  #hearTopology({ bytes, topology }: Replies, nowMs: number): boolean {
    if (topology === undefined) return true;
    const { owner } = this.#parts;
    const generation = this.#generation;
    try {
      const message = TopologyMessage.decodeRun(bytes, topology.start, topology.end);
      owner.topology(this, message, nowMs);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      this.drop(answerUnreadable(error));
    }
    return generation === this.#generation;
  }

  readonly #hearRest = (): void => {
    if (this.#unheard !== undefined) this.#hear(this.#unheard, Number.POSITIVE_INFINITY);
  };

  /**
   * Handles up to this many replies. Stops earlier if there are no more, or if the connection was
   * closed.
   */
  #hear(replies: Replies, countMax: number): void {
    const { clock, owner } = this.#parts;
    const nowMs = clock.nowMs();
    this.#isHeard = true;
    owner.arriving(nowMs);
    try {
      for (let count = 0; count < countMax && replies === this.#unheard; count += 1) {
        const reply = replies.next();
        if (reply === undefined) this.#unheard = undefined;
        else this.#answer(reply, replies.bytes, nowMs);
      }
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      this.drop(answerUnreadable(error));
    }
  }

  #answer(reply: ReplyRun, bytes: Uint8Array, nowMs: number): void {
    const callee = this.#calls.get(reply.callId);
    if (callee === undefined) return;
    this.#remove(reply.callId, callee);
    if (!(callee instanceof Operation)) callee.answered(reply, bytes, nowMs);
    // Only the answer to the latest call of an operation counts.
    else if (callee.callId === reply.callId) {
      this.#parts.owner.answered(callee, reply, bytes, nowMs);
    }
  }

  #closed(error: TupletError): void {
    const { clock, owner, random } = this.#parts;
    const nowMs = clock.nowMs();
    this.#generation += 1;
    this.#unheard = undefined;
    this.#channel = undefined;
    this.#dropAtMs = Number.POSITIVE_INFINITY;
    this.endCalls = [];
    this.outbox.clear();
    this.#failures += 1;
    this.#retryAtMs = nowMs + backOffMs(this.#failures, random);
    const calls = this.#calls;
    this.#calls = new NumberMap();
    this.#prompt = 0;
    for (const callId of calls.keys()) {
      const callee = calls.get(callId);
      if (callee === undefined) continue;
      if (!(callee instanceof Operation)) callee.lost(nowMs, error);
      else if (callee.callId === callId) owner.lost(callee, error);
    }
    owner.broken(this, error, nowMs);
    this.node = 0;
  }
}

/**
 * Whether the server must answer a call soon. A call that waits for a tuple can stay open for any
 * time.
 */
function isPrompt(callee: Operation | ControlCall): boolean {
  return !(callee instanceof Operation) || callee.waitMs === 0;
}
