/** A worker without the SDK, for the tuples `['job', ...]` of the space `jobs`. The test decides what it says. */
import { EventEmitter, once } from 'node:events';
import {
  Client,
  type ClientDuplexStream,
  credentials,
  Metadata,
  type StatusObject,
} from '@grpc/grpc-js';
import { t as m } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { readStatus } from '@tuplet/proto';
import {
  type Assignment,
  type ReportInit,
  type SettlementInit,
  WorkerService,
  WorkRequest,
  type WorkRequestInit,
  WorkResponse,
  type WorkStartInit,
} from '@tuplet/proto/contract';
import type { ExecutionContext } from 'ava';
import { completion } from './house.ts';

export class BareWorker {
  /** All messages of the node so far. */
  readonly responses: WorkResponse[] = [];
  readonly ended: Promise<StatusObject>;
  answersPings = true;
  readonly #stream: ClientDuplexStream<WorkRequestInit, WorkResponse>;
  readonly #news = new EventEmitter();
  readonly #jobs: Assignment[] = [];
  #reports = 0;

  constructor(t: ExecutionContext, address: string, start: WorkStartInit = {}, token?: string) {
    const metadata = new Metadata();
    if (token !== undefined) metadata.set('authorization', `Bearer ${token}`);
    const client = new Client(address, credentials.createInsecure());
    this.#stream = client.makeBidiStreamRequest(
      WorkerService.methods.work.path,
      (request) => Buffer.from(WorkRequest.encode(request)),
      (bytes) => WorkResponse.decode(bytes),
      metadata,
    );
    this.ended = new Promise((resolve) => this.#stream.on('status', resolve).on('error', () => {}));
    this.#stream.on('data', (response: WorkResponse) => {
      this.responses.push(response);
      this.#jobs.push(...response.jobs);
      if (this.answersPings && response.ping > 0) this.send({ pong: response.ping });
      this.#news.emit('response');
    });
    const template = templateBytes(['job', m.rest]);
    this.send({ start: { space: 'jobs', template, lease: { seconds: 3_600 }, ...start } });
    t.teardown(() => {
      this.cut();
      client.close();
    });
  }

  send(request: WorkRequestInit): void {
    this.#stream.write(request);
  }

  /** Waits for the next job. */
  async job(): Promise<Assignment> {
    while (this.#jobs.length === 0) await once(this.#news, 'response');
    return this.#jobs.shift() as Assignment;
  }

  /** Waits until `pick` finds something in a message. */
  async first<Found>(pick: (response: WorkResponse) => Found | undefined): Promise<Found> {
    for (let at = 0; ; at += 1) {
      if (at === this.responses.length) await once(this.#news, 'response');
      const found = pick(this.responses[at] as WorkResponse);
      if (found) return found;
    }
  }

  /** Resolves with the reason of the error, if any. */
  complete({ claim }: Assignment, ...results: readonly Uint8Array[]): Promise<string | undefined> {
    return this.#report({ commit: completion(claim, ...results) });
  }

  /** Like `complete`, for all other actions. */
  settle({ claim }: Assignment, action: SettlementInit['action']): Promise<string | undefined> {
    return this.#report({ settle: { claim, action } });
  }

  async #report(report: ReportInit): Promise<string | undefined> {
    const id = ++this.#reports;
    this.send({ reports: [{ ...report, id }] });
    const { error } = await this.first(({ replies }) => replies.find((reply) => reply.id === id));
    return error === null ? undefined : readStatus(error).reason;
  }

  cut(): void {
    this.#stream.cancel();
  }
}
