/** One Exchange stream: combines calls into messages, finds the call of each reply, and probes a silent server. */
import { DecodeError, limits, NumberMap, Reader, Writer } from '@tuplet/proto';
import {
  EndCall,
  ExchangeRequest,
  type ExchangeResponse,
  ExchangeResponseField,
  Reply,
  type ReplyResponse,
  Topology,
} from '@tuplet/proto/contract';
import { errorFor, type TupletError } from '../base/error.ts';
import { answerUnreadable } from './client-errors.ts';
import type { Channel, EngineEnvironment } from './environment.ts';
import { envelopeBytesMax, type Operation } from './operation.ts';
import { firstBytes, type SlowStart, undeliverable } from './slow-start.ts';

/** If a server is silent for this many ms although it must answer soon, the client sends it a probe. */
const probeMs = 400;
/** The same if all its calls wait for a tuple. Longer, because many clients do nothing but wait. */
const probeWaitingMs = 5_000;
/**
 * A server must answer a probe within this many ms. It needs no disk access for the answer. This
 * is longer than a garbage collection. Together with `probeMs`, a client leaves a node that was
 * cut off in less than two seconds.
 */
const silentMs = 1_000;
/** That time doubles for each server that has failed to send the same answer, at most this often. */
const silencesMax = 4;
/** The time for a probe if other nodes report that this one has lost a leadership, in ms. */
export const suspectMs = 500;
/** If a check runs this many ms too late, this process itself was suspended. */
export const lateMs = 250;

/** What a link needs, and its events. */
export interface LinkHost extends EngineEnvironment {
  /** Called before replies are handled. */
  arriving(nowMs: number): void;
  /** `messageBytes`: the size of the message that contains the response. */
  answered(operation: Operation, response: ReplyResponse | null, messageBytes: number): void;
  /** The server has sent its topology. Called before the replies of the same message. */
  topology(message: Topology): void;
  /** This operation will get no answer. */
  lost(operation: Operation, error: TupletError): void;
  /** The stream has ended, and these operations have no answer. */
  broken(error: TupletError, operations: readonly Operation[]): void;
  /** There is room to send again, or something to send: now, or at `atMs`. */
  wake(atMs?: number): void;
}

export class Link {
  /** Node number of the server. 0 until it is known. */
  node = 0;
  /** Whether a message has arrived since the last flush. */
  isHeard = false;
  /** When the last call was sent. */
  usedMs = 0;
  readonly #host: LinkHost;
  readonly #slowStart: SlowStart<Operation>;
  #channel: Channel | undefined;
  /** `full`: the channel accepts no more messages for now. */
  #state: 'open' | 'full' | 'closed' = 'open';
  /** The next message. Protobuf merges the messages that are written to it. */
  readonly #unsent = new Writer(16_384);
  #wantsTopology = false;
  readonly #calls = new NumberMap<Operation>();
  #lastCallId = 0;
  /** Number of calls that do not wait, so that the server must answer them soon. */
  #prompt = 0;
  /** When the last message arrived. */
  #heardMs = 0;
  /** Since when the server has been silent although it owes an immediate answer. */
  #owedSinceMs: number | undefined;
  /** While a probe has no answer: when the link gives up. */
  #dropAtMs: number | undefined;
  /** What the channel had received at the last check. */
  #bytesReceived = 0;

  constructor(slowStart: SlowStart<Operation>, host: LinkHost) {
    this.#slowStart = slowStart;
    this.#host = host;
  }

  /** Connects to an address, or to any server. It must answer within `withinMs`. */
  open(address: string | undefined, nowMs: number, withinMs: number): void {
    const events = {
      message: (bytes: Uint8Array) => this.#receive(bytes),
      drained: () => {
        if (this.#state === 'full') this.#state = 'open';
        this.#host.wake();
      },
      closed: (error: TupletError) => {
        this.#channel = undefined;
        const culprit = this.#slowStart.blame(error, this.#host.clock.nowMs());
        if (culprit?.link === this) this.#host.lost(culprit, undeliverable(culprit, error));
        this.drop(error);
      },
    };
    this.usedMs = nowMs;
    this.#channel = this.#host.connect(events, address);
    this.probe(nowMs, withinMs);
  }

  get isBusy(): boolean {
    return this.#calls.size > 0;
  }

  get owesPrompt(): boolean {
    return this.#prompt > 0;
  }

  // Sending

  /** Adds an attempt of the operation to the next message. Returns false if there is no room. */
  send(operation: Operation, nowMs: number): boolean {
    this.#makeRoom(operation.requestBytes);
    if (this.#state !== 'open' || !this.#admit(operation, nowMs)) return false;
    const callId = ++this.#lastCallId;
    operation.link = this;
    operation.callId = callId;
    this.usedMs = nowMs;
    this.#calls.set(callId, operation);
    if (operation.waitMs === 0) this.#prompt += 1;
    if (this.owesPrompt) this.#owedSinceMs ??= nowMs;
    ExchangeRequest.write(this.#unsent, { calls: [operation.attempt(nowMs)] });
    return true;
  }

  #admit(operation: Operation, nowMs: number): boolean {
    if (!needsPacing(operation)) return true;
    // Until the server has answered, a broken stream says nothing about its requests.
    if (this.#slowStart.isPaced && this.node === 0) return false;
    if (this.#slowStart.admit(operation, nowMs)) return true;
    this.#host.wake(this.#slowStart.pacedUntilMs);
    return false;
  }

  /** Ends the wait of an operation. The server still answers it. */
  endCall({ callId }: Operation): void {
    const request = { kind: 'endCall', value: { callId } } as const;
    this.#makeRoom(0);
    ExchangeRequest.write(this.#unsent, { calls: [{ callId: ++this.#lastCallId, request }] });
    this.#host.wake();
  }

  /** Ignores the reply to an operation. */
  forget(operation: Operation): void {
    this.#calls.delete(operation.callId);
    if (operation.waitMs === 0) this.#prompt -= 1;
    operation.link = undefined;
  }

  #makeRoom(bytes: number): void {
    if (this.#unsent.position + bytes + envelopeBytesMax > limits.messageBytesMax) this.flush();
  }

  flush(): void {
    this.isHeard = false;
    if (this.#wantsTopology) ExchangeRequest.write(this.#unsent, { wantsTopology: true });
    this.#wantsTopology = false;
    if (this.#unsent.position === 0 || this.#state === 'closed') return;
    const message = this.#unsent.finish();
    this.#unsent.reset();
    if (!this.#channel?.send(message)) this.#state = 'full';
  }

  // Receiving

  #receive(bytes: Uint8Array): void {
    const message = this.#state === 'closed' ? undefined : this.#decode(bytes);
    if (message === undefined) return;
    const { replies, topology } = message;
    this.#heardMs = this.#host.clock.nowMs();
    this.#dropAtMs = undefined;
    if (topology !== null) this.#host.topology(topology);
    this.isHeard = true;
    this.#host.arriving(this.#heardMs);
    for (const { callId, response } of replies) {
      const operation = this.#calls.get(callId);
      if (operation === undefined) continue;
      this.forget(operation);
      if (needsPacing(operation)) this.#slowStart.answered(operation);
      this.#host.answered(operation, response, bytes.length);
    }
    if (this.#slowStart.isPaced) this.#host.wake();
    this.#owedSinceMs = this.owesPrompt ? this.#heardMs : undefined;
  }

  #decode(bytes: Uint8Array): ExchangeResponse | undefined {
    try {
      return decodeMessage(bytes);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      this.drop(answerUnreadable(error));
      return undefined;
    }
  }

  // Probing

  /** When `watch` has something to do. */
  get watchAtMs(): number {
    // Without open calls, silence does no harm. But a new connection must receive something.
    if (!this.isBusy && this.node !== 0) return Number.POSITIVE_INFINITY;
    const owedMs = this.#owedSinceMs;
    return (
      this.#dropAtMs ?? (owedMs === undefined ? this.#heardMs + probeWaitingMs : owedMs + probeMs)
    );
  }

  /** Probes a silent server. If there is no answer to that either, drops the link. */
  watch(nowMs: number): void {
    if (this.watchAtMs > nowMs) return;
    const prompt = this.#calls.unsortedValues().filter(({ waitMs }) => waitMs === 0);
    const silences = prompt.reduce((most, each) => Math.max(most, each.silences), 0);
    const withinMs = silentMs * 2 ** Math.min(silences, silencesMax);
    if (this.#dropAtMs === undefined) this.probe(nowMs, withinMs);
    // The server is alive: a large message is in transit over a slow network.
    else if (this.#hasReceived()) this.#dropAtMs = nowMs + withinMs;
    // This process itself was suspended. First read the messages that have arrived since.
    else if (nowMs - this.#dropAtMs > lateMs) this.#dropAtMs = nowMs + suspectMs;
    else {
      for (const operation of prompt) operation.silences += 1;
      this.drop(errorFor('CONNECTION_LOST', 'the server does not answer'));
    }
  }

  /** Asks for the topology. The link is dropped unless the server sends something in time. */
  probe(nowMs: number, withinMs: number): void {
    if (this.#dropAtMs === undefined) {
      this.#hasReceived();
      this.#wantsTopology = true;
    }
    this.#dropAtMs = Math.min(this.#dropAtMs ?? Number.POSITIVE_INFINITY, nowMs + withinMs);
  }

  /** Whether the server has sent anything since the last check. HTTP/2 confirms parts of a message. */
  #hasReceived(): boolean {
    const before = this.#bytesReceived;
    this.#bytesReceived = this.#channel?.bytesReceived?.() ?? 0;
    return this.#bytesReceived > before;
  }

  // Closing

  /** Closes the link as if it had broken. */
  drop(error: TupletError): void {
    if (this.#state === 'closed') return;
    const operations = this.#calls.values();
    for (const operation of operations) this.forget(operation);
    this.close();
    this.#slowStart.restart();
    this.#host.broken(error, operations);
  }

  /** Closes a link without calls. */
  close(): void {
    this.#state = 'closed';
    this.#channel?.close();
  }
}

/** The calls that keep sessions must not be delayed, and those that wait would delay all others. */
function needsPacing({ space, waitMs, requestBytes }: Operation): boolean {
  return space !== undefined && (waitMs === 0 || requestBytes > firstBytes);
}

/** Decodes each reply by itself, so that a value of a newer server fails only its own call. */
function decodeMessage(bytes: Uint8Array): ExchangeResponse {
  const replies: Reply[] = [];
  let topology: Topology | null = null;
  for (const reader = new Reader(bytes); reader.position < reader.end;) {
    const tag = reader.tag();
    const field = tag >>> 3;
    if (field === ExchangeResponseField.replies)
      replies.push(decodeReply(reader.lengthDelimited()));
    else if (field === ExchangeResponseField.topology)
      topology = Topology.decode(reader.lengthDelimited());
    else reader.skip(tag);
  }
  return { replies, topology };
}

function decodeReply(bytes: Uint8Array): Reply {
  try {
    return Reply.decode(bytes);
  } catch {
    // EndCall has the same `call_id`, and no other field.
    return { callId: EndCall.decode(bytes).callId, response: null };
  }
}
