/** The supervisor's side of one running process: its messages, its state and its end. */
import { exitCodes } from '../../base/exit-codes.ts';
import type { Page } from '../../edge/monitoring/http-port.ts';
import { Subprocess } from '../terminal/child-processes.ts';
import {
  type Order,
  type ProcessEnd,
  type Report,
  reportMs,
  type Serving,
  type StartOrder,
} from './messages.ts';

/** A process that has not reported for this long is killed, in ms. As long as systemd waits. */
const silentMsMax = 60_000;
/** How long a process can take for a page, in ms. Kubernetes waits 1 s, and Prometheus 10 s. */
const pageMsMax = 3_000;

export class Supervised {
  /** Undefined until the node accepts clients. */
  serving: Serving | undefined;
  usedBytes = 0;
  readonly ended: Promise<ProcessEnd>;
  readonly child: Subprocess<Order, Report>;
  readonly #asked = new Map<number, (page: Page | undefined) => void>();
  #lastId = 0;
  #silentMs = 0;
  #failure: ProcessEnd | undefined;

  /** Starts a process. `onState` is called after each report of its state. */
  constructor(start: StartOrder, onState: () => void) {
    const onMessage = (report: Report): void => {
      this.#silentMs = 0;
      if (report.kind === 'page') this.#asked.get(report.id)?.(report.page);
      else if (report.kind === 'failed') this.#failure ??= report;
      else {
        this.usedBytes = report.usedBytes;
        this.serving = report.serving;
        onState();
      }
    };
    const args = ['serve-process', String(start.process)];
    this.child = new Subprocess(args, { onMessage, serialization: 'advanced' });
    // Counts ticks instead of time, because the whole machine may have been suspended.
    const watchdog = setInterval(() => {
      this.#silentMs += reportMs;
      if (this.#silentMs < silentMsMax) return;
      const text = `it has not responded for ${silentMsMax / 1_000} s, and was killed`;
      this.#failure = { code: exitCodes.failed, text };
      this.child.killAfter(0);
    }, reportMs);
    this.ended = this.child.ended.then(({ code, signal, reason }) => {
      clearInterval(watchdog);
      for (const answer of this.#asked.values()) answer(undefined);
      // SIGTERM only ends a process that is still loading its code.
      const signalled = signal === 'SIGTERM' ? exitCodes.ok : exitCodes.failed;
      const text = signal === undefined ? `it ended: ${reason}` : `it was ended by ${signal}`;
      return this.#failure ?? { code: code ?? signalled, text };
    });
    this.child.send(start);
  }

  /** Returns a page of the node's HTTP port. Undefined if the process does not answer in time. */
  page(path: string, query: string): Promise<Page | undefined> {
    this.#lastId += 1;
    const id = this.#lastId;
    return new Promise((resolve) => {
      const answer = (page: Page | undefined): void => {
        clearTimeout(late);
        this.#asked.delete(id);
        resolve(page);
      };
      const late = setTimeout(() => answer(undefined), pageMsMax);
      this.#asked.set(id, answer);
      this.child.send({ kind: 'page', id, path, query });
    });
  }
}
