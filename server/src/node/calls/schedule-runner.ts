/**
 * Checks and runs the schedules of all spaces (semantics §11). A schedule is a tuple that is
 * delayed until its next run:
 *
 *     ['tuplet/schedule', name, version, when, time zone, tuple to write, next run]
 *
 * The node that leads the cluster map claims it then. Completing the claim writes the tuple and the
 * schedule with its next run in one step. So nothing is lost or doubled if this node fails, or if two
 * nodes do this for a moment: only one of them gets the claim.
 *
 * SetSchedule writes a schedule without the next run, and this node adds it. `schedule.ts` checks its form.
 */
import {
  decodeTuple,
  encodeTemplate,
  encodeTuple,
  errorRow,
  limits,
  type MatcherSpec,
  manyMax,
  Timestamp,
  scheduleTag as tag,
  type Value,
} from '@tuplet/proto';
import type { Cancel, Clock } from '../../base/environment.ts';
import type { SpaceId } from '../../base/ids.ts';
import { untakenStates } from '../../core/partition/store/rows.ts';
import { isFailure } from '../../schema/failure.ts';
import type { ClaimKey } from '../../schema/gen/log.ts';
import type { StoredTuple } from '../../schema/gen/results.ts';
import type { MapPort } from '../replicas/raft-groups/map-port.ts';
import { isMismatch } from './router/procedures/check-fields.ts';
import { isConflict } from './router/procedures/procedure.ts';
import {
  type Answer,
  type AnswerListener,
  commitOf,
  type Request,
  type RequestedChange,
  type RequestedTuple,
  type SpaceRef,
  transactionOf,
} from './router/requests/request.ts';
import type { Router } from './router/router.ts';
import { nextRunMs, problemIn, scheduleOf } from './schedules/schedule.ts';

/** If a node fails during a run, another one repeats it after this time, in ms. */
const claimMs = 10_000;
/** Pause after a failed call, in ms. */
const retryMs = 1_000;
/** How many schedules of a space are handled at the same time. */
const dueMax = 100;
/** The states of tuples that still have to be done. */
const live = ['ready', 'handed', 'claimed', 'delayed', 'waiting'] as const;

const any: MatcherSpec = { kind: 'any' };
const schedules = encodeTemplate([{ matchers: [actual(tag)], rest: true }]);

export class Schedules {
  readonly #router: Pick<Router, 'call'>;
  readonly #map: Pick<MapPort, 'cluster' | 'epoch' | 'onChange'>;
  readonly #clock: Clock;
  readonly #unwatch: Cancel;
  readonly #watched = new Set<SpaceId>();
  #isClosed = false;

  constructor(options: {
    readonly router: Pick<Router, 'call'>;
    readonly map: Pick<MapPort, 'cluster' | 'epoch' | 'onChange'>;
    readonly clock: Clock;
  }) {
    this.#router = options.router;
    this.#map = options.map;
    this.#clock = options.clock;
    // The map also changes when this node starts to lead it.
    this.#unwatch = this.#map.onChange(() => this.#poll());
    this.#poll();
  }

  /** Starts no more runs. The router ends the waiting calls. */
  close(): void {
    this.#isClosed = true;
    this.#unwatch();
  }

  get #leads(): boolean {
    return !this.#isClosed && this.#map.epoch() !== undefined;
  }

  #poll(): void {
    if (!this.#leads) return;
    for (const { id, name } of this.#map.cluster.spaces()) {
      if (this.#watched.has(id)) continue;
      this.#watched.add(id);
      void this.#watch(id, { name });
    }
  }

  /** Waits for schedules that are due, until the space is dropped or another node leads the map. */
  async #watch(id: SpaceId, space: SpaceRef): Promise<void> {
    const due = { template: schedules, max: 1, min: 1, states: ['ready'] } as const;
    while (this.#leads && this.#map.cluster.spaceById(id) !== undefined) {
      const waitMs = Number.POSITIVE_INFINITY;
      const { kind } = await this.#call({ kind: 'read', space, ...due, waitMs });
      const isDone = kind === 'found' && this.#leads && (await this.#runDue(space));
      if (!isDone && this.#leads)
        await new Promise<void>((resolve) => this.#clock.after(retryMs, resolve));
    }
    this.#watched.delete(id);
  }

  async #runDue(space: SpaceRef): Promise<boolean> {
    const claim = { timeoutMs: claimMs, failuresMax: 0, detached: true };
    const found = await this.#call({
      kind: 'take',
      space,
      operation: undefined,
      template: schedules,
      max: dueMax,
      min: 1,
      waitMs: 0,
      claim,
    });
    if (found.kind !== 'found') return false;
    found.delivery?.delivered();
    const due = found.tuples;
    let nowMs: number | undefined;
    // A change of a schedule can have removed some of them.
    for (const schedule of due) nowMs ??= await this.#claimedAtMs(space, schedule);
    if (nowMs === undefined) return true;
    const runs: Promise<void>[] = [];
    for (const schedule of due) {
      runs.push(this.#run(space, schedule, nowMs));
      // Other work of the node comes between two schedules.
      await new Promise<void>((resolve) => this.#clock.soon(resolve));
    }
    await Promise.all(runs);
    return true;
  }

  /**
   * When a schedule was claimed, and so all others that were claimed with it. This is the partition's clock,
   * because the wall clock of a node can be hours off for a moment.
   */
  async #claimedAtMs(space: SpaceRef, { id, bytes }: StoredTuple): Promise<number | undefined> {
    // Clients can have claimed more schedules than fit into an answer.
    const template = equalTo(decodeTuple(bytes));
    const claimed = await this.#call({
      kind: 'read',
      space,
      template,
      states: ['claimed'],
      max: manyMax,
      min: 1,
      waitMs: 0,
    });
    if (claimed.kind !== 'found') return undefined;
    return claimed.tuples.find((tuple) => tuple.id === id)?.job?.claimedAtMs;
  }

  /** If a call fails here, the claim times out, and the run is repeated. */
  async #run(space: SpaceRef, schedule: StoredTuple, nowMs: number): Promise<void> {
    const claim = { tuple: schedule.id, revision: schedule.revision };
    let problem: string | undefined;
    do problem = await this.#complete(space, claim, schedule.bytes, nowMs);
    while (problem === conflict);
    if (problem === undefined) return;
    const outcome = { kind: 'fail', reason: problem, retryMs: 0, isFinal: true } as const;
    await this.#call({
      kind: 'settle',
      space,
      operation: undefined,
      items: [{ ...claim, outcome }],
      many: false,
    });
  }

  /**
   * Returns `conflict` if another version has changed meanwhile, or else why no repetition of this run could succeed, if
   * that is so. It reads the other versions in its transaction, so that two of them never make the same run.
   */
  async #complete(
    space: SpaceRef,
    claim: ClaimKey,
    bytes: Uint8Array,
    nowMs: number,
  ): Promise<string | undefined> {
    const due = dueOf(bytes, nowMs);
    if ('problem' in due) return due.problem;
    const query = { template: due.others, max: manyMax, min: 1, waitMs: 0 };
    const transaction = transactionOf([]);
    const others = await this.#call({
      kind: 'read',
      space,
      ...query,
      states: untakenStates,
      transaction,
    });
    if (others.kind !== 'found') return isConflict(others) ? conflict : undefined;
    const results = await this.#resultsOf(space, due, others.tuples);
    if (results === undefined) return undefined;
    const writes = results.map((tuple): RequestedChange => ({ kind: 'write', tuple }));
    const completion = transactionOf([{ kind: 'claim', claim }, ...writes], others.reads);
    const answer = await this.#call(commitOf(space, completion));
    if (isConflict(answer)) return conflict;
    return isFailure(answer) && errorRow(answer.reason).code === 'INVALID_ARGUMENT'
      ? answer.message
      : undefined;
  }

  async #resultsOf(
    space: SpaceRef,
    due: Due,
    others: readonly StoredTuple[],
  ): Promise<readonly RequestedTuple[] | undefined> {
    const { version, isStarted, isEarly, same, tuple, next } = due;
    const [newest] = others
      .filter(({ state }) => state !== 'dead')
      .map(({ bytes }) => decodeTuple(bytes))
      .toSorted(([, , one], [, , other]) => Number(other) - Number(one));
    if (Number(newest?.[2]) > version) return isStarted ? [] : [next()];
    if (!isStarted) return [next(newest)];
    const unfinished = await this.#count(space, same);
    if (unfinished === undefined) return undefined;
    return isEarly || unfinished > 0 ? [next()] : [tuple, next()];
  }

  /** Counts the tuples that hold a run back (semantics 11.4). Undefined if that fails. */
  async #count(space: SpaceRef, template: Uint8Array): Promise<number | undefined> {
    const answer = await this.#call({ kind: 'count', space, template, states: live });
    // The commit then reports why the tuple does not fit.
    if (isMismatch(answer)) return 0;
    if (answer.kind !== 'counted') return undefined;
    if (answer.count === 0) return 0;
    const query = { template, states: ['ready'], max: endingMax, min: 1, waitMs: 0 } as const;
    const ready = await this.#call({ kind: 'read', space, ...query });
    if (ready.kind !== 'found') return undefined;
    return answer.count - ready.tuples.filter(({ job }) => job?.cause !== undefined).length;
  }

  #call(request: Request): Promise<Answer> {
    return new Promise((resolve) => {
      const listener: AnswerListener = Object.assign((answer: Answer) => resolve(answer), {
        isInternal: true,
      });
      this.#router.call(request, listener);
    });
  }
}

/** A run can pass so many equal jobs that are ending. */
const endingMax = 100;

/** What `#complete` returns if the run must be tried again. */
const conflict = 'CONFLICT';

/** A schedule that is due. */
interface Due {
  readonly version: number;
  /** False if a client has just written it. */
  readonly isStarted: boolean;
  /** Whether it only has to find its next run, because the clock was set. */
  readonly isEarly: boolean;
  /** Matches the other versions of the schedule, once they have started or are paused. */
  readonly others: Uint8Array;
  /** Matches equal tuples. The partition also skips the run if the last tuple is unfinished. */
  readonly same: Uint8Array;
  /** The tuple to write. */
  readonly tuple: RequestedTuple;
  /**
   * The schedule with its next run. Semantics 11.5: that is the run of the `replaced` version if it has the same times, or
   * a schedule that changes often would never run.
   */
  next(replaced?: readonly Value[]): RequestedTuple;
}

/**
 * Decodes a schedule and finds its next run. Any client can write one, so everything in it can be wrong.
 * `nowMs` is the partition's clock.
 */
function dueOf(bytes: Uint8Array, nowMs: number): Due | { readonly problem: string } {
  try {
    const { name, version, when, timeZone, tuple, planned } = scheduleOf(bytes);
    const isCron = typeof when === 'string';
    const isStarted = planned instanceof Timestamp;
    const isEarly = isStarted && isCron && planned.toMilliseconds() > nowMs;
    const plannedMs = isStarted ? Math.min(Math.floor(planned.toMilliseconds()), nowMs) : nowMs;
    const ownMs = nextRunMs(when, timeZone, plannedMs, nowMs);
    const runningAt = (nextMs: number): RequestedTuple => ({
      bytes: encodeTuple(
        [tag, name, version, when, timeZone, tuple, Timestamp.fromMilliseconds(nextMs)],
        limits,
      ),
      leaseMs: undefined,
      delayMs: Math.max(1, nextMs - nowMs),
      isSchedule: true,
    });
    const own = runningAt(ownMs);
    const not = (value: Value): MatcherSpec => ({ kind: 'negation', matcher: actual(value) });
    return {
      version,
      isStarted,
      isEarly,
      others: encodeTemplate([
        { matchers: [actual(tag), actual(name), not(version), any, any, any, not(null)] },
      ]),
      same: equalTo(tuple),
      tuple: { bytes: encodeTuple(tuple, limits), leaseMs: undefined, schedule: name },
      next([, , , itsWhen, itsZone, , itsNext] = []) {
        const isSame = itsWhen === when && itsZone === timeZone && itsNext instanceof Timestamp;
        return isSame ? runningAt(Math.min(Math.floor(itsNext.toMilliseconds()), ownMs)) : own;
      },
    };
  } catch (error) {
    return { problem: problemIn(error) };
  }
}

function equalTo(tuple: readonly Value[]): Uint8Array {
  return encodeTemplate([{ matchers: tuple.map(actual) }]);
}

function actual(value: Value): MatcherSpec {
  return { kind: 'actual', value };
}
