/**
 * Connects the stream `Work` to its worker in this node. The worker's calls pass the same checks of rights
 * and limits as those of any client.
 */
import { Fifo, manyMax } from '@tuplet/proto';
import { WorkRequest } from '@tuplet/proto/contract';
import type { Cancel } from '../../base/environment.ts';
import { noSpace, type SessionId } from '../../base/ids.ts';
import type { TimeSlices } from '../../base/time-slices.ts';
import { contentBytes } from '../../core/partition/jobs/describe-tuples.ts';
import type { Answer, Request } from '../../node/calls/router/requests/request.ts';
import type { Use } from '../../node/calls/router/requests/user-account.ts';
import { interruptionIn } from '../../node/calls/workers/assigned-jobs.ts';
import { detached, type ToWorker, type WorkerOptions } from '../../node/calls/workers/messages.ts';
import { itemBytes } from '../../node/calls/workers/settlements.ts';
import { entryBytes, shuttingDown, Worker } from '../../node/calls/workers/worker.ts';
import { type Failure, isFailure } from '../../schema/failure.ts';
import type { MethodName } from '../access/method-rights.ts';
import { receivedBytes } from '../codecs/decode.ts';
import { failureOf, grpcErrorOf, isRejection } from '../codecs/grpc-status.ts';
import { checkCount, RejectedError, reject } from '../codecs/rejected.ts';
import {
  decodeBegun,
  decodeOptions,
  decodeReport,
  decodeRunning,
  decodeWaitingForRoom,
  encodeResponse,
} from '../codecs/work-codec.ts';
import { replyOverheadBytes } from '../limits/reply-budget.ts';
import { type Receiver, receiverOf } from '../limits/unsent-bytes.ts';
import { clientText } from './authenticate.ts';
import type { ExchangePorts, ExchangeStream } from './exchange.ts';
import { type Leaders, WorkerMoves } from './worker-moves.ts';

/** Functions of the gateway that a worker's stream uses. */
export interface WorkPorts extends Omit<ExchangePorts, 'router' | 'topology' | 'streams'> {
  readonly router: Pick<ExchangePorts['router'], 'spaces' | 'call' | 'cancel' | 'charges'>;
  readonly view: Leaders;
  /** All open streams of workers. */
  readonly workers: Set<WorkStream>;
  /** Whether the node is shutting down. */
  isLeaving(): boolean;
  readonly hasLostQuorum: (() => boolean) | undefined;
}

/** Maximum number of messages that the connection has not accepted yet. */
const writesMax = 2;
/** The node stops reading while this many jobs and replies wait for the worker. */
const queuedMax = 16_384;
/** Memory of an idle worker with its stream and its session, in bytes. */
const workerBytes = 96 * 1_024;
/** Size of an error or a warning, in bytes. */
const textBytes = 2_048;
/** A stream can hold this many bytes even if its account is full. So small jobs can still end. */
const smallBytesMax = 16_384;
/** At a shutdown, running jobs have this many ms to end. A worker that cannot resume would lose them. */
const leaveMsMax = 1_000;

/** The method whose rights and metrics apply to each call of a worker. For all others, it is `work`. */
const methods: Partial<Record<Request['kind'], MethodName>> = {
  take: 'take',
  settle: 'settle',
  commit: 'commit',
  read: 'read',
  'open-session': 'openSession',
  'keep-session': 'keepSession',
  'close-session': 'closeSession',
  acknowledge: 'acknowledge',
};

const noQuorum: Failure = {
  reason: 'CONNECTION_LOST',
  message: 'this node has lost quorum; try another node',
};

export class WorkStream {
  readonly #stream: ExchangeStream;
  readonly #ports: WorkPorts;
  readonly #peer: string;
  /** Undefined until the first message. */
  #worker: Worker | undefined;
  /** What operators see of the worker. */
  #client = '';
  readonly #queue = new Fifo<ToWorker>();
  #writes = 0;
  /** Size of the messages that the connection has not accepted yet, in bytes. */
  #unsentBytes = 0;
  /** What the worker counts in the account of its user, in bytes. */
  #accountBytes = 0;
  /** Number of calls without an answer. They keep the worker in memory, also after the end of the stream. */
  #openCalls = 0;
  #isReceiving = false;
  #isAwake = false;
  #isGone = false;
  #isCharged = false;
  #onGone: (() => void) | undefined;

  constructor(stream: ExchangeStream, ports: WorkPorts) {
    this.#stream = stream;
    this.#ports = ports;
    this.#peer = stream.getPeer();
  }

  start(): void {
    this.#ports.workers.add(this);
    this.#stream.on('data', (bytes: Buffer) => this.#arrive(bytes));
    // This must not give up the jobs: a stream that breaks or is cancelled can look the same.
    this.#stream.on('end', () => this.#end());
    for (const event of ['cancelled', 'close', 'error'] as const)
      this.#stream.on(event, () => this.#lose());
  }

  /** The node is shutting down. Calls `done` when the stream has ended. */
  leave(done: () => void): void {
    const cancel = this.#ports.clock.after(leaveMsMax, () => this.#end(shuttingDown));
    this.#onGone = () => {
      cancel();
      done();
    };
    this.#worker?.enter('leaving');
  }

  sendAway(): boolean {
    this.#end(noQuorum);
    return true;
  }

  get #receiver(): Receiver {
    return receiverOf(this.#stream.caller, this.#peer);
  }

  /** The streams of a user share a slice of each turn. */
  get #slices(): TimeSlices | undefined {
    return this.#stream.caller?.owner?.account.slices;
  }

  #inSlice(run: () => void): void {
    if (this.#slices === undefined) this.#guard(run);
    else this.#slices.now(() => this.#guard(run));
  }

  #guard(run: () => void): void {
    try {
      run();
    } catch (error) {
      if (!isRejection(error)) this.#ports.failed(error);
      this.#end(failureOf(error));
    }
  }

  /** Decoding needs much time and memory, so a message waits if its user has used up this turn. */
  #arrive(bytes: Buffer): void {
    this.#isReceiving = true;
    this.#inSlice(() => this.#handle(this.#receive(bytes)));
    if (this.#mustPause) this.#stream.pause();
  }

  /** Runs the parts of `#receive`, each in its own turn. */
  #handle(parts: Generator<void>): void {
    if (this.#isGone) return;
    if (!parts.next().done) {
      (this.#slices ?? this.#ports.clock).soon(() => this.#guard(() => this.#handle(parts)));
      return;
    }
    this.#isReceiving = false;
    // Otherwise the decoded reports would wait behind the messages of all other streams.
    if (this.#stream.isPaused()) this.#advance();
    else this.#wake();
  }

  *#receive(bytes: Buffer): Generator<void> {
    const { start, reports, pong, drain, quit, busy, begun } = WorkRequest.decode(
      receivedBytes(bytes),
      'reject',
    );
    if (start !== null && this.#worker !== undefined)
      reject('REQUEST_INVALID', 'start', 'only the first message can have it');
    checkCount('reports', reports.length, manyMax);
    const worker = this.#worker ?? (yield* this.#begin(start));
    this.#checkRoom('waits', reports.length * itemBytes);
    for (const report of reports)
      try {
        if (report.waitingForRoom === null) worker.report(decodeReport(report));
        else worker.waitsForRoom(report.id, decodeWaitingForRoom(report));
      } catch (error) {
        // Without a reply, the worker would not notice that its job never ends.
        if (!isRejection(error) || report.id === 0) throw error;
        this.#send({ kind: 'reply', id: report.id, error: failureOf(error) });
      }
    if (pong > 0) worker.pong(pong);
    if (drain) worker.enter('draining');
    if (quit) worker.quit(decodeBegun(begun));
    worker.setBusyHandlers(busy);
    // At once, because additional streams can receive before this one advances.
    this.#countWorker();
  }

  *#begin(start: WorkRequest['start']): Generator<void, Worker> {
    if (start === null) reject('REQUEST_INVALID', 'start', 'missing in the first message');
    const { caller, clientName = '' } = this.#stream;
    const { clock, router, limits, unsent } = this.#ports;
    const options = decodeOptions(start, clientName);
    // Pings would tell the worker that it is online, while the other nodes give its jobs away.
    if (this.#ports.hasLostQuorum?.()) throw new RejectedError(noQuorum);
    // The watches of running jobs can fill the account, and must not keep other jobs from continuing.
    const priority = start.running.length > 0 ? 'high' : 'normal';
    const rejection = this.#ports.isLeaving()
      ? shuttingDown
      : (caller?.rejectionOf('work', options.space) ??
        caller?.owner?.account.rejection('waits', priority) ??
        this.#charge(options));
    if (rejection !== undefined) throw new RejectedError(rejection);
    const moves = new WorkerMoves(this.#ports.view, start.ticket, clock.monotonicMs());
    this.#client = clientText(caller, this.#peer, clientName);
    this.#worker = new Worker(options, {
      clock: {
        monotonicMs: () => clock.monotonicMs(),
        wallMs: () => clock.wallMs(),
        after: (ms, run) => clock.after(ms, () => this.#guard(run)),
      },
      spaces: router.spaces,
      call: (request, answered) => this.#call(request, answered),
      send: (message) => {
        if (message.kind === 'job') moves.jobs += 1;
        if (message.kind !== 'ping') this.#send(message);
        else this.#send({ ...message, move: moves.offer(this.#worker?.partitions ?? []) });
      },
      isCongested: () =>
        this.#unsentBytes > (unsent?.isFull(this.#receiver) ? 0 : limits.replyBytesPause),
      wake: () => this.#wake(),
      end: (failure) => this.#end(failure),
    });
    const running = decodeRunning(start);
    this.#account(running.length * entryBytes);
    yield* this.#worker.start((start.lastSessionId as SessionId) || undefined, running);
    return this.#worker;
  }

  /** Charges the stream to its space, or returns why that has no room. The router charges the worker's calls. */
  #charge({ space: ref, template }: WorkerOptions): Failure | undefined {
    const { spaces, charges } = this.#ports.router;
    const space = spaces.resolve(ref);
    const id = isFailure(space) ? noSpace : space.id;
    const noRoom = charges.rejection(id, 'waits', true);
    if (noRoom !== undefined || this.#isGone) return noRoom;
    const target = isFailure(space) ? space : space.target(template, 'template', true);
    const templates = isFailure(target) ? [] : [target.template];
    charges.set(this, { space: id, use: 'waits', bytes: workerBytes + template.length, templates });
    // Otherwise one user could fill the memory of a space before its own account.
    this.#stream.caller?.owner?.account.add('waits', workerBytes);
    this.#isCharged = true;
    return undefined;
  }

  /** See WorkerPorts. */
  #call(request: Request, answered: (answer: Answer) => void): Cancel {
    const { router, clients, clock, meters } = this.#ports;
    const { caller } = this.#stream;
    const method = methods[request.kind] ?? 'work';
    let hasReturned = false;
    this.#openCalls += 1;
    const listener = (answer: Answer, tag: number, tookMs: number): void => {
      if (!hasReturned) {
        (this.#slices ?? clock).soon(() => listener(answer, tag, tookMs));
        return;
      }
      this.#openCalls -= 1;
      meters?.of(method)?.answered(answer, tookMs);
      this.#guard(() => answered(answer));
      this.#wake();
    };
    listener.client = this.#client;
    try {
      const rejection = caller?.rejectionOfCall(method, request);
      if (rejection !== undefined) throw new RejectedError(rejection);
      const counted = clients?.counting({ caller, peer: this.#peer }, request, listener);
      const number = router.call(request, counted ?? listener, 0, caller?.owner);
      return () => router.cancel(number);
    } catch (error) {
      if (!isRejection(error)) throw error;
      listener(failureOf(error), 0, 0);
      return () => {};
    } finally {
      hasReturned = true;
    }
  }

  #send(message: ToWorker): void {
    if (this.#isGone || !isWanted(message)) return;
    const waits = message.kind === 'job' && this.#writes >= writesMax;
    this.#queue.push(waits ? detached(message) : message);
    this.#countUnsent(sizeOf(message));
  }

  #wake(): void {
    if (this.#isAwake) return;
    this.#isAwake = true;
    const advance = (): void => {
      this.#isAwake = false;
      this.#advance();
    };
    this.#ports.soon(() => this.#inSlice(advance));
  }

  #advance(): void {
    this.#worker?.advance();
    if (this.#isGone) {
      if (this.#openCalls === 0) this.#account(0);
      return;
    }
    this.#countWorker();
    if (this.#queue.size > 0) this.#checkRoom('answers', this.#unsentBytes);
    while (this.#queue.size > 0 && this.#writes < writesMax) this.#write();
    if (this.#stream.isPaused() && !this.#mustPause) this.#stream.resume();
  }

  #countWorker(): void {
    const bytes = this.#worker?.bytes ?? 0;
    if (bytes > this.#accountBytes) this.#checkRoom('waits', bytes);
    this.#account(bytes);
  }

  /** Throws RejectedError if this stream holds much in an account that is overdrawn. */
  #checkRoom(use: Use, bytes: number): void {
    if (bytes <= smallBytesMax) return;
    const rejection = this.#stream.caller?.owner?.account.rejection(use, 'high');
    if (rejection !== undefined) throw new RejectedError(rejection);
  }

  get #mustPause(): boolean {
    const hasBacklog = this.#worker?.hasReportBacklog === true || this.#queue.size > queuedMax;
    return hasBacklog || this.#isReceiving;
  }

  #write(): void {
    const messages: ToWorker[] = [];
    let bytes = 0;
    for (let next = this.#queue.first(); next !== undefined; next = this.#queue.first()) {
      if (bytes > 0 && bytes + sizeOf(next) > this.#ports.limits.replyMessageBytes) break;
      bytes += sizeOf(next);
      messages.push(next);
      this.#queue.shift();
    }
    this.#writes += 1;
    this.#stream.write(encodeResponse(messages), () => {
      if (this.#isGone) return;
      this.#writes -= 1;
      this.#countUnsent(-bytes);
      this.#wake();
    });
  }

  #countUnsent(bytes: number): void {
    this.#unsentBytes += bytes;
    if (this.#stream.caller?.owner !== undefined) this.#ports.unsent?.add(this.#receiver, bytes);
  }

  #account(bytes: number): void {
    this.#stream.caller?.owner?.account.add('waits', bytes - this.#accountBytes);
    this.#accountBytes = bytes;
  }

  #end(failure?: Failure): void {
    if (this.#isGone) return;
    // The worker still needs the replies to its last reports.
    const isOrderly = failure === undefined || failure === shuttingDown;
    while (isOrderly && this.#queue.size > 0) this.#write();
    this.#lose();
    if (failure === undefined) this.#stream.end();
    else this.#stream.emit('error', grpcErrorOf(failure));
  }

  #lose(): void {
    if (this.#isGone) return;
    this.#isGone = true;
    this.#ports.workers.delete(this);
    this.#ports.router.charges.release(this);
    if (this.#isCharged) this.#stream.caller?.owner?.account.add('waits', -workerBytes);
    this.#countUnsent(-this.#unsentBytes);
    this.#worker?.enter('disconnected');
    this.#onGone?.();
  }
}

/** A report without an id gets a warning if it is wrong, but not if its job has ended. */
function isWanted(message: ToWorker): boolean {
  if (message.kind !== 'reply' || message.id > 0) return true;
  return message.error !== undefined && interruptionIn(message.error) === undefined;
}

/** Approximate size on the wire, in bytes. */
function sizeOf(message: ToWorker): number {
  if (message.kind === 'job') return 2 * replyOverheadBytes + contentBytes(message.stored);
  return message.kind === 'reply' && message.error === undefined ? replyOverheadBytes : textBytes;
}
