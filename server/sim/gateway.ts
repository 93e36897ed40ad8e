/** One gateway of a simulated node: a router with the handlers of the API. */
import { GrpcCode } from '@tuplet/proto';
import type { Cancel } from '../src/base/environment.ts';
import type { CallId, NodeId } from '../src/base/ids.ts';
import type { ClusterView } from '../src/core/cluster/cluster-view.ts';
import { templateChecker } from '../src/edge/api/check-template.ts';
import { type SendAway, watchQuorum } from '../src/edge/api/end-streams-without-quorum.ts';
import { Exchange, type ExchangeStream } from '../src/edge/api/exchange.ts';
import { notifyHandler } from '../src/edge/api/notify-handler.ts';
import { TopologyFeed } from '../src/edge/api/topology.ts';
import { type WorkPorts, WorkStream } from '../src/edge/api/work-stream.ts';
import { UnsentBytes } from '../src/edge/limits/unsent-bytes.ts';
import type { Answer, Request } from '../src/node/calls/router/requests/request.ts';
import { Router } from '../src/node/calls/router/router.ts';
import type { EventSources } from '../src/node/network/event-sources/event-sources.ts';
import type { Partitions } from '../src/node/network/leader-access.ts';
import type { Link, LinkEvents, SimNetwork } from './network.ts';
import type { SimProcess } from './scheduler.ts';
import { SimCall, SimStream } from './stream.ts';
import { type Givings, openUnaryListener } from './unary-listener.ts';

/**
 * Limits of one stream for its calls and the bytes of its replies. In the real gateway, they are
 * larger.
 */
const exchangeLimits = {
  callsPerStreamMax: 4096,
  replyBytesPause: 2 ** 18,
  replyBytesMax: 2 ** 22,
  replyMessageBytes: 2 ** 16,
} as const;

/** The lease of the node's own sessions for takes without one. Pauses of nodes can be longer. */
const ownSessionLeaseMs = 1_000;
/** How long a stopping node waits for its calls, in ms. */
const drainMs = 2_000;
/** Milliseconds between two checks whether all streams have ended. */
const pollMs = 20;

/** The name of the client of each worker, and so of its sessions. */
export const workerName = 'stream worker';
/** After these errors, a worker opens another stream. */
const passingCodes: readonly number[] = [GrpcCode.UNAVAILABLE, GrpcCode.RESOURCE_EXHAUSTED];

/** Sees what a node does for the stream of a worker. */
export interface WorkWatch {
  /** The node has handled a message of the worker. */
  handled(bytes: Uint8Array): void;
  /** The node begins a call. Returns a listener for its answer. */
  called(request: Request): (answer: Answer) => void;
}

/** What a gateway needs. */
export interface GatewayOptions {
  readonly address: string;
  /** The number of this router. Never reused. */
  readonly id: number;
  readonly process: SimProcess;
  readonly network: SimNetwork;
  readonly partitions: Partitions;
  /** The topology for clients. */
  readonly view: ClusterView;
  /** The event logs for clients that follow a space. */
  readonly eventSources: EventSources;
  /** Whether the node is isolated from the majority. Waiting callers are then sent away. */
  readonly hasLostQuorum?: () => boolean;
  readonly givings: Givings;
  /** Called when an assertion fails. */
  readonly onBug: (error: unknown) => void;
}

/** See the top of the file. */
export class SimGateway {
  readonly #process: SimProcess;
  readonly #network: SimNetwork;
  readonly #router: Router;
  readonly #exchanges = new Set<Exchange>();
  readonly #notifications = new Set<SendAway>();
  readonly #streams = new Set<SimStream>();
  readonly #unlisten: readonly Cancel[];
  readonly #onBug: (error: unknown) => void;
  readonly #workers = new Set<WorkStream>();
  readonly #hasLostQuorum: (() => boolean) | undefined;
  #workerCalls = 0;
  #isLeaving = false;

  constructor(options: GatewayOptions) {
    const { address, id, process, network, partitions, eventSources, view, onBug } = options;
    const { clock } = process;
    this.#process = process;
    this.#network = network;
    this.#onBug = onBug;
    const router = new Router({ id, partitions, clock, limits: { ownSessionLeaseMs } });
    this.#router = router;
    const topology = new TopologyFeed(view, clock);
    const streams = this.#exchanges;
    const exchanges = network.netOf(process).listen(address, (link, from) => {
      const stream = new SimStream(link, from, (run) => clock.soon(run));
      this.#keep(stream);
      const exchange = new Exchange(stream as unknown as ExchangeStream, {
        router,
        topology,
        streams,
        clock,
        soon: (run) => clock.soon(run),
        failed: onBug,
        limits: exchangeLimits,
      });
      exchange.start();
      return stream.events;
    });
    const unsent = new UnsentBytes({
      perConnectionMax: Infinity,

      max: Infinity,
    });
    const notify = notifyHandler({
      unsent,
      spaces: router.spaces,
      charges: router.charges,
      checkTemplate: templateChecker(router),
      eventSources,
      clock,
      streams: this.#notifications,
      failed: onBug,
    });
    const listen = (path: string, begin: (call: SimCall) => void): Cancel =>
      network.netOf(process).listen(`${address}${path}`, (link, from) => {
        const soon = (run: () => void): void => clock.soon(run);
        const call: SimCall = new SimCall(link, from, soon, () => begin(call));
        this.#keep(call);
        return call.events;
      });
    const notifies = listen('/notify', (call) =>
      notify(call as unknown as Parameters<typeof notify>[0]),
    );
    const ports = { router, failed: onBug, unsent };
    const calls = openUnaryListener(ports, listen, options.givings);
    this.#unlisten = [exchanges, notifies, ...calls];
    const waiting = (): SendAway[] => [
      ...this.#exchanges,
      ...this.#workers,
      ...this.#notifications,
    ];
    this.#hasLostQuorum = options.hasLostQuorum;
    if (options.hasLostQuorum !== undefined)
      watchQuorum(clock, options.hasLostQuorum, waiting, () => undefined);
  }

  /** Passes a call to the router, without a connection. There is no answer if the gateway is killed. */
  call(request: Request, answer: (answer: Answer) => void): Cancel {
    let number: CallId | undefined;
    this.#process.after(1, () => {
      number = this.#router.call(request, (found) => {
        if (this.#process.alive) answer(found);
      });
    });
    return () => void this.#process.after(2, () => number && this.#router.cancel(number));
  }

  /** Whether a stream or a call of a worker is open. */
  get servesWorkers(): boolean {
    return this.#workers.size + this.#workerCalls > 0;
  }

  /** Opens the stream `Work` from another process. */
  connectWorker(from: SimProcess, events: LinkEvents, watch: WorkWatch): Link {
    const { clock, name } = this.#process;
    const unlisten = this.#network.netOf(this.#process).listen(name, (link) => {
      const stream = new SimStream(link, from.name, clock.soon);
      this.#keep(stream);
      new WorkStream(Object.assign(stream, { clientName: workerName }), {
        router: this.#watchedRouter(watch),
        // Simulated workers change their nodes at random, and need no offers.
        view: { clusterId: '', self: 1 as NodeId, nodes: () => [], leaderOf: () => undefined },
        workers: this.#workers,
        isLeaving: () => this.#isLeaving,
        hasLostQuorum: this.#hasLostQuorum,
        clock,
        soon: clock.soon,
        failed: this.#onBug,
        limits: exchangeLimits,
      }).start();
      stream.on('data', (bytes) => stream.cancelled || watch.handled(bytes));
      stream.on('error', (error) => passingCodes.includes(error.code) || this.#onBug(error));
      return stream.events;
    });
    const link = this.#network.netOf(from).connect(name, events);
    unlisten();
    return link;
  }

  #watchedRouter(watch: WorkWatch): WorkPorts['router'] {
    const router = this.#router;
    return {
      spaces: router.spaces,
      charges: router.charges,
      cancel: (number) => router.cancel(number),
      call: (request, listener) => {
        const answered = watch.called(request);
        this.#workerCalls += 1;
        return router.call(request, (answer, tag, tookMs) => {
          this.#workerCalls -= 1;
          answered(answer);
          listener(answer, tag, tookMs);
        });
      },
    };
  }

  /** Accepts no more calls. The running ones are answered, or cut off after `drainMs`. */
  async drain(): Promise<void> {
    const { clock } = this.#process;
    for (const cancel of this.#unlisten) cancel();
    this.#isLeaving = true;
    await Promise.all(
      [...this.#workers].map((each) => new Promise<void>((done) => each.leave(done))),
    );
    for (const exchange of [...this.#exchanges]) exchange.leave();
    this.#router.drain();
    const untilMs = clock.monotonicMs() + drainMs;
    while (this.#streams.size > 0 && clock.monotonicMs() < untilMs)
      await new Promise<void>((resolve) => clock.after(pollMs, resolve));
    for (const stream of [...this.#streams]) stream.cut();
    await this.#router.settled();
    this.#router.close();
  }

  /** Ends it with its router's state. */
  kill(): void {
    this.#process.kill();
    this.#network.processGone(this.#process);
    this.#router.close();
  }

  #keep(stream: SimStream): void {
    this.#streams.add(stream);
    stream.on('close', () => this.#streams.delete(stream));
  }

  pause(forMs: number): void {
    this.#process.pause(forMs);
  }
}
