/** Compares what workers have with the calls of their nodes and the committed events (protocol X1 to X3). */

import { type Assignment, WorkRequest } from '@tuplet/proto/contract';
import type { SpaceEvent } from '../../src/core/partition/events/event-codec.ts';
import type { Answer, Request, TakeRequest } from '../../src/node/calls/router/requests/request.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import type { WorkWatch } from '../gateway.ts';
import type { ShopPlace } from './shop.ts';

export const workSpace = { name: 'work' } as const;
export const leaseMs = 2_000;

export class WorkerBooks {
  readonly #place: ShopPlace;
  /** The claims that have reached a worker, by tuple and revision. */
  readonly #claims = new Map<string, 'running' | 'reported'>();
  /** The same claims, by session, sequence and tuple. */
  readonly #receipts = new Set<string>();
  /** The session of each claim that has reached a node. */
  readonly #sessions = new Map<string, number>();
  /** The claimed tuples by their ids, as the events show them. */
  readonly #claimed = new Map<number, StoredTuple>();
  /** When the last successful renewal of each session was sent. */
  readonly #renewedMs = new Map<number, number>();
  /** The sessions that a node has closed well within their lease, although their worker has not quit. */
  readonly #closed = new Set<number | undefined>();

  constructor(place: ShopPlace) {
    this.#place = place;
    place.tap.follow(workSpace.name, (_, event) => this.#committed(event));
  }

  arrived({ claim, sessionId, sequence }: Assignment): void {
    const name = `${claim?.tupleId}/${claim?.revision}`;
    if (this.#claims.has(name)) this.#place.record.say('once', `claim ${name} has arrived twice`);
    this.#claims.set(name, 'running');
    this.#receipts.add(`${sessionId}/${sequence}/${claim?.tupleId}`);
  }

  reported({ claim }: Assignment): void {
    this.#claims.set(`${claim?.tupleId}/${claim?.revision}`, 'reported');
  }

  /** `needed` returns the sessions of the jobs that run on this stream. */
  watchStream(needed: () => readonly number[]): WorkWatch {
    const { record, scheduler } = this.#place;
    const renewing = new Set<number>();
    // After a quit, or if it cannot release jobs, a node closes their sessions.
    let mayGiveUp = false;
    return {
      handled: (bytes) => {
        const { start, pong, quit } = WorkRequest.decode(bytes);
        mayGiveUp ||= quit;
        if (start === null && pong === 0) return;
        for (const session of needed())
          if (!renewing.has(session)) record.say('resumes', `session ${session} is not renewed`);
      },
      called: (request) => {
        const sentMs = scheduler.nowMs;
        if (!mayGiveUp) this.#called(request);
        if (request.kind === 'keep-session') renewing.add(request.session);
        return (answer) => {
          mayGiveUp ||= 'reason' in answer && answer.reason === 'DISK_FULL';
          if (request.kind === 'take') this.#taken(request, answer);
          if (request.kind !== 'keep-session') return;
          renewing.delete(request.session);
          if (answer.kind === 'session-kept') this.#renewedMs.set(request.session, sentMs);
        };
      },
    };
  }

  #called(request: Request): void {
    const { record, scheduler } = this.#place;
    if (request.kind === 'close-session') {
      const renewedMs = this.#renewedMs.get(request.session) ?? -Infinity;
      if (scheduler.nowMs - renewedMs < leaseMs / 2) this.#closed.add(request.session);
    } else if (request.kind === 'acknowledge')
      for (const { sequence, tuple } of request.receipts)
        if (!this.#receipts.has(`${request.session}/${sequence}/${tuple}`))
          record.say('receipts', `job ${tuple} got a receipt before it reached its worker`);
  }

  #taken({ operation }: TakeRequest, answer: Answer): void {
    if (operation?.kind !== 'session' || answer.kind !== 'found') return;
    for (const { id, revision } of answer.tuples)
      this.#sessions.set(`${id}/${revision}`, operation.session);
  }

  #committed({ kind, tuple }: SpaceEvent): void {
    const { record, tap } = this.#place;
    const claimed = this.#claimed.get(tuple.id);
    if (kind === 'claimed') this.#claimed.set(tuple.id, tuple);
    else this.#claimed.delete(tuple.id);
    if (claimed === undefined || tap.isBlind) return;
    const name = `${claimed.id}/${claimed.revision}`;
    const state = this.#claims.get(name);
    if (state === 'reported') return;
    if ((tuple.failures ?? 0) > (claimed.failures ?? 0)) {
      record.count('a job of a worker counted a crash');
      if (this.#closed.has(this.#sessions.get(name)))
        record.say('resumes', `claim ${name} (${state ?? 'unsent'}) crashed within its lease`);
    } else if (state === 'running') record.say('resumes', `running claim ${name} was returned`);
    else record.count('a job that reached no worker returned');
  }
}
