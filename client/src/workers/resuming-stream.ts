/** The stream `Work` of a worker: answers pings, sends reports, and continues at another node if it is lost. */
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { limits, manyMax, msOfDuration, NumberMap, readStatus, timerMsMax } from '@tuplet/proto';
import {
  type Assignment,
  type Interruption,
  type Move,
  type ReportInit,
  type ReportReply,
  type SettlementInit,
  WorkRequest,
  type WorkRequestInit,
  WorkResponse,
  type WorkStartInit,
} from '@tuplet/proto/contract';
import { errorFor, TupletError } from '../base/error.ts';
import { backOffMs } from '../engine/back-off.ts';
import { clientClosed, tooLarge } from '../engine/client-errors.ts';
import type { EngineRandom } from '../engine/environment.ts';
import { errorOf } from '../engine/server-errors.ts';
import { type PacedRequest, SlowStart, undeliverable } from '../engine/slow-start.ts';
import type { CallEvents } from '../grpc/call.ts';
import type { WorkChannel } from '../grpc/connection.ts';
import { warnOfRetries } from '../grpc/retry-warning.ts';

/** A node that has missed two pings is silent. These are the bounds of that time, in ms. */
const silenceMsMin = 2_000;
const silenceMsMax = 5_000;
/** The line may only be slow, so each silence doubles that time, up to this factor. */
const patienceMax = 8;
/** After this many pings, a stream counts as healthy. */
const healthyPings = 4;
/** If the stream at an offered node fails, the worker ignores offers for this many ms. */
const stayMs = 60_000;
/** Time to read the messages that have arrived while the event loop was blocked, in ms. */
const catchUpMs = 250;
/** Reports share a message of up to this many bytes. A larger one could have more fields than a node decodes. */
const sharedBytesMax = 262_144;
/** A message needs up to five more bytes for `busy` and `drain`. */
const reportBytesMax = limits.messageBytesMax - 5;
const endUnknown = 'the claim has ended, probably by this call, whose first answer was lost';

/** Functions of the client that a stream uses. */
export interface StreamHost {
  readonly leaseMs: number;
  /** `program_id` of its streams. Default: none. */
  readonly programId?: number;
  readonly random: EngineRandom;
  /** How many servers `openWork` tries in turn. */
  readonly serverCount: number;
  openWork(events: CallEvents, address?: string): WorkChannel;
  /** Whether a node of the cluster has answered at this address. If not, begins to connect. */
  reaches(address: string): boolean;
}

/** The worker of a stream. */
interface StreamOwner {
  readonly start: WorkStartInit;
  readonly offlineTimeoutMs: number;
  /** The jobs whose end has no reply yet. */
  running(): readonly Assignment[];
  /** How many handlers still run although they have ended their jobs. */
  busy(): number;
  /** Gets a job, or a whole batch. */
  assigned(batch: readonly Assignment[]): void;
  interrupted(interruption: Interruption): void;
  warn(text: string): void;
  /** No node has answered for `offlineTimeoutMs`. */
  offline(): void;
  /** The stream has ended for good. */
  ended(error?: TupletError): void;
}

/** A report without a final reply. */
interface OpenReport extends PacedRequest {
  readonly id: number;
  readonly claim: SettlementInit['claim'];
  /** A WorkRequest with only this report. Protobuf merges messages that follow each other. */
  readonly bytes: Uint8Array;
  readonly endsJob: boolean;
  readonly resolve: () => void;
  readonly reject: (error: TupletError) => void;
  readonly onDelayed: ((error: TupletError) => void) | undefined;
  /** Number of sendings that may have had their effect. */
  sendings: number;
  /** Number of replies that have asked for another sending. */
  delays: number;
  resend: NodeJS.Timeout | undefined;
}

export class ResumingStream {
  /** The session of the next jobs. 0: none yet. */
  session = 0;
  /** When the worker has last renewed its lease, by the clock of `performance`. */
  renewedMs = 0;
  readonly #host: StreamHost;
  readonly #owner: StreamOwner;
  readonly #reports = new NumberMap<OpenReport>();
  #unsent: OpenReport[] = [];
  readonly #slowStart = new SlowStart<OpenReport>();
  #nextId = 1;
  /** `quitting`: the client is closed. An error: the stream has ended for good. */
  #state: 'working' | 'draining' | 'quitting' | TupletError = 'working';
  /** Undefined between two attempts. */
  #channel: WorkChannel | undefined;
  /** The last ping of this channel. 0: its node has not answered yet. */
  #ping = 0;
  #heardMs = 0;
  /** The first jobs of a batch that continues in the next message. */
  #batch: Assignment[] = [];
  /** Set while it waits for the last replies before it moves. */
  #nextMove: Move | undefined;
  /** Whether this channel is the result of a move. */
  #hasMoved = false;
  #staysUntilMs = 0;
  #failures = 0;
  #patience = 1;
  /** Notices a silent node, or begins the next attempt. */
  #timer: NodeJS.Timeout | undefined;
  #offlineTimer: NodeJS.Timeout | undefined;

  constructor(host: StreamHost, owner: StreamOwner) {
    this.#host = host;
    this.#owner = owner;
  }

  open(move?: Move): void {
    if (typeof this.#state !== 'string') return;
    this.#hasMoved = move !== undefined;
    try {
      this.#channel = this.#host.openWork(
        {
          message: (bytes) => this.#receive(bytes),
          closed: (error) => this.#closed(error),
        },
        move?.address,
      );
    } catch (error) {
      this.#end(TupletError.from(error));
      return;
    }
    this.#heardMs = performance.now();
    this.#watchSilence();
    const start = {
      ...this.#owner.start,
      programId: this.#host.programId,
      lastSessionId: this.session,
      running: this.#owner.running(),
      ticket: move?.ticket,
    };
    this.#send({ start });
  }

  /**
   * Sends a report until its reply is final. Throws if it is too large. `onDelayed` gets the errors after
   * which it is sent again.
   */
  report(report: ReportInit, endsJob = false, onDelayed?: OpenReport['onDelayed']): Promise<void> {
    const id = this.#nextId++;
    const { settle, commit, batchFailed, waitingForRoom } = report;
    const bytes = WorkRequest.encode({
      reports: [{ id, settle, commit, batchFailed, waitingForRoom }],
    });
    const first = commit?.changes?.[0]?.kind;
    if (bytes.length > reportBytesMax) throw tooLarge(bytes.length, reportBytesMax, 'bytes');
    if (typeof this.#state !== 'string') return Promise.reject(this.#state);
    return new Promise((resolve, reject) => {
      const open = {
        id,
        claim: first?.kind === 'complete' ? first.value : settle?.claim,
        bytes,
        requestBytes: bytes.length,
        endsJob,
        resolve,
        reject,
        onDelayed,
        sendings: 0,
        delays: 0,
        breaks: 0,
        resend: undefined,
      };
      this.#reports.set(id, open);
      this.#queue(open);
    });
  }

  /** Continues on a new stream, without naming the session of this one. */
  forgetSession(): void {
    this.session = 0;
    if (this.#channel === undefined) return;
    this.#channel.close(false);
    this.#reopen();
  }

  /** Renews the lease. */
  pong(): void {
    if (this.#ping === 0 || this.#state === 'quitting') return;
    this.renewedMs = performance.now();
    this.#send({ pong: this.#ping });
  }

  /** Asks for no more jobs. The stream ends with the last one. */
  drain(): void {
    if (this.#state !== 'working') return;
    this.#state = 'draining';
    this.#send({});
    if (this.#channel === undefined && this.session === 0) this.#end();
  }

  /** Sends the open reports, and gives up all other jobs. */
  close(): void {
    if (typeof this.#state !== 'string') return;
    this.#nextMove = undefined;
    if (this.#state === 'working') this.#state = 'draining';
    this.#slowStart.isPaced = false;
    // The reports that have waited for a move cannot also wait for the first ping.
    const isArriving = this.#hasMoved && this.#ping === 0 && this.#channel !== undefined;
    if (isArriving) this.#unsent = this.#reports.values();
    this.#flush(isArriving);
    this.#state = 'quitting';
    clearTimeout(this.#timer);
    this.#send({ quit: true, begun: this.#owner.running().flatMap(({ claim }) => claim ?? []) });
    if (this.#channel === undefined) this.#end();
    else this.#timer = setTimeout(() => this.#end(), silenceMsMin);
  }

  /** Call it when fewer handlers are busy. */
  sendBusy(): void {
    if (this.#state === 'working') this.#send({});
  }

  #send(request: WorkRequestInit, reports: readonly Uint8Array[] = []): void {
    // In each message, because the node fills a slot as soon as it reads `start` or a report.
    const drain = this.#state !== 'working';
    const fields = WorkRequest.encode({ busy: this.#owner.busy(), drain, ...request });
    this.#channel?.send(Buffer.concat([fields, ...reports]));
  }

  #queue(report: OpenReport): void {
    // Handlers that end in the same turn of the event loop share a message.
    if (this.#unsent.push(report) === 1) setImmediate(() => this.#flush());
  }

  #flush(isEarly = false): void {
    if (this.#nextMove !== undefined) return;
    const unsent = this.#unsent;
    this.#unsent = [];
    if ((this.#ping === 0 && !isEarly) || this.#state === 'quitting' || this.#leaveIfStale())
      return;
    let parts: Uint8Array[] = [];
    let size = 0;
    const nowMs = performance.now();
    for (const report of unsent) {
      if (!this.#slowStart.admit(report, nowMs)) {
        this.#unsent.push(report);
        continue;
      }
      if (parts.length === manyMax || (size > 0 && size + report.bytes.length > sharedBytesMax)) {
        this.#send({}, parts);
        parts = [];
        size = 0;
      }
      report.sendings += 1;
      parts.push(report.bytes);
      size += report.bytes.length;
    }
    if (size > 0) this.#send({}, parts);
  }

  #receive(bytes: Uint8Array): void {
    if (this.#leaveIfStale()) return;
    const response = WorkResponse.decode(bytes);
    const { sessionId, jobs, interruptions, replies, warnings, ping } = response;
    this.#heardMs = performance.now();
    if (sessionId > 0) this.session = sessionId;
    for (const job of jobs)
      if (this.#batch.push(job) >= job.batchSize) this.#owner.assigned(this.#batch.splice(0));
    for (const interruption of interruptions) this.#owner.interrupted(interruption);
    for (const reply of replies) this.#replied(reply);
    for (const warning of warnings) this.#owner.warn(warning);
    if (ping > 0) this.#pinged(ping);
    if (this.#slowStart.isPaced) this.#flush();
    this.#move(response);
  }

  /** Moves as soon as no reply can be lost. If that takes until the next ping, it tries again later. */
  #move({ ping, move }: WorkResponse): void {
    const canMove = this.#state === 'working' && performance.now() >= this.#staysUntilMs;
    if (this.#nextMove !== undefined && (ping > 0 || !canMove)) {
      this.#nextMove = undefined;
      this.#flush();
    } else if (move !== null && canMove && this.#host.reaches(move.address)) this.#nextMove = move;
    // The worker must first see the last replies. Otherwise the next node keeps slots for jobs that have ended.
    if (this.#nextMove !== undefined) setImmediate(() => this.#leaveIfAnswered());
  }

  #leaveIfAnswered(): void {
    const next = this.#nextMove;
    if (next === undefined || this.#reports.values().some(({ sendings }) => sendings > 0)) return;
    this.#channel?.close(false);
    this.#disconnect();
    this.open(next);
  }

  #pinged(ping: number): void {
    const isFirst = this.#ping === 0;
    this.#ping = ping;
    this.pong();
    if (ping >= healthyPings) this.#patience = 1;
    if (ping > 1) this.#failures = 0;
    if (!isFirst || this.#state === 'quitting') return;
    clearTimeout(this.#offlineTimer);
    this.#offlineTimer = undefined;
    this.#unsent = this.#reports.values();
    this.#flush();
  }

  #replied({ id, error: status, resendIn }: ReportReply): void {
    const report = this.#reports.get(id);
    if (report === undefined) return;
    this.#slowStart.answered(report);
    this.#failures = 0;
    const error = status && errorOf(readStatus(status));
    if (error !== null && resendIn !== null) {
      if (error.definite) report.sendings -= 1;
      report.resend = setTimeout(() => this.#queue(report), msOfDuration(resendIn));
      report.onDelayed?.(error);
      warnOfRetries(++report.delays, error);
      return;
    }
    this.#reports.delete(id);
    const isInDoubt = report.endsJob && report.sendings > 1 && error?.reason === 'CLAIM_LOST';
    if (error === null) report.resolve();
    else if (isInDoubt)
      report.reject(errorFor('OUTCOME_UNKNOWN', endUnknown, { retryable: false }));
    else report.reject(error);
  }

  #watchSilence(hasCaughtUp = false): void {
    const silenceMs = Math.min(silenceMsMax, Math.max(silenceMsMin, this.#host.leaseMs / 2));
    const leftMs = this.#heardMs + this.#patience * silenceMs - performance.now();
    if (leftMs > 0) this.#timer = setTimeout(() => this.#watchSilence(), leftMs);
    else if (!hasCaughtUp) this.#timer = setTimeout(() => this.#watchSilence(true), catchUpMs);
    else {
      this.#patience = Math.min(2 * this.#patience, patienceMax);
      this.#channel?.close(true);
      warnOfRetries(this.#failures + 1, errorFor('CONNECTION_LOST', 'the server does not answer'));
      this.#reopen();
    }
  }

  /** After this process was suspended for a lease, other workers may have the jobs in unread messages. */
  #leaveIfStale(): boolean {
    if (this.#ping === 0 || performance.now() - this.#heardMs < this.#host.leaseMs) return false;
    this.#channel?.close(false);
    this.#reopen();
    return true;
  }

  #closed(error: TupletError | undefined): void {
    this.#channel = undefined;
    // During an upgrade, the next node may be newer.
    const isOlder = error?.reason === 'NEEDS_UPGRADE' && this.#ping === 0;
    const isRejected = isOlder || (error?.retryable && error.code === 'RESOURCE_EXHAUSTED');
    if (isRejected) this.#owner.warn(`a worker cannot connect: ${error.message}`);
    if (error === undefined) this.#reopen(true);
    else if (error.retryable || isOlder) {
      const culprit = this.#slowStart.blame(error, performance.now());
      if (culprit !== undefined) this.#giveUp(culprit, undeliverable(culprit, error));
      warnOfRetries(this.#failures + 1, error);
      this.#reopen();
    } else this.#end(error);
  }

  /** If the report would have ended its job, the job fails instead. Otherwise it would stay claimed. */
  #giveUp({ id, claim, endsJob, reject }: OpenReport, error: TupletError): void {
    this.#reports.delete(id);
    this.#failures = 0;
    const action = { kind: 'fail', value: { reason: error.message } } as const;
    const fail = (): void => reject(error);
    if (endsJob) this.report({ settle: { claim, action } }, true).then(fail, fail);
    else fail();
  }

  /** `isDrained`: the node has ended the stream with OK. */
  #reopen(isDrained = false): void {
    // After a stream that had answered, the next one returns the jobs that were lost on their way.
    const isIdle = this.#ping === 0 && this.#owner.running().length === 0;
    const hasTriedAll = this.session === 0 || this.#failures >= this.#host.serverCount;
    const isDone = this.#state === 'draining' && (isDrained || (isIdle && hasTriedAll));
    this.#disconnect();
    if (isDone || this.#state === 'quitting') {
      this.#end();
      return;
    }
    this.#failures += 1;
    if (this.#hasMoved) this.#staysUntilMs = performance.now() + stayMs;
    this.#timer = setTimeout(() => this.open(), backOffMs(this.#failures, this.#host.random));
    const offlineMs = Math.min(this.#owner.offlineTimeoutMs, timerMsMax);
    this.#offlineTimer ??= setTimeout(() => this.#owner.offline(), offlineMs);
  }

  #disconnect(): void {
    clearTimeout(this.#timer);
    for (const { resend } of this.#reports.values()) clearTimeout(resend);
    this.#channel = undefined;
    this.#slowStart.restart();
    this.#ping = 0;
    this.#batch = [];
    this.#nextMove = undefined;
  }

  #end(error?: TupletError): void {
    const why = error ?? clientClosed(false);
    this.#state = why;
    this.#channel?.close(false);
    this.#disconnect();
    clearTimeout(this.#offlineTimer);
    for (const { reject } of this.#reports.values()) reject(why);
    this.#reports.clear();
    this.#owner.ended(error);
  }
}
