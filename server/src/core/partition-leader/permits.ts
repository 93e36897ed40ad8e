/**
 * Lets steps wait for a limit that all workers share (semantics 5.28, protocol P1).
 *
 * A permit usually needs no log entry: the leader counts in memory. A new leader does not know these counts,
 * so it waits until they no longer matter. That is too long for a long period, whose permits are logged.
 */
import { Fifo, manyMax } from '@tuplet/proto';
import type { RouterId, SpaceId } from '../../base/ids.ts';
import type {
  Answer,
  ClaimsEnded,
  JoinedClaim,
  PermitCall,
} from '../../schema/gen/coordination.ts';
import type { ClaimKey, Definition } from '../../schema/gen/log.ts';
import type { TakesUntil } from '../../schema/gen/snapshot.ts';
import { isLimit } from '../partition/definitions/definition.ts';
import { allKeys, withTakes } from '../partition/definitions/recent-takes.ts';
import { definitionsOfRules } from '../partition/legacy/convert-rules.ts';
import { tooManyWaiters } from './admission.ts';
import { byPartition } from './joined-claims.ts';
import type { LeaderContext } from './leader-context.ts';

/** Permits of a limit with a longer period are logged, in ms. No failover stops steps for longer. */
const shortPeriodMsMax = 3_000;
/**
 * Workers report a running step every second. A new leader waits this many ms for these reports. After such a
 * silence, a leader asks whether the step's job is still claimed.
 */
const silenceMs = 3_000;
/** How many released permits a leader remembers, so that a late message does not get one again. */
const releasedMax = 10_000;

const noPermit: Answer = { kind: 'done' };

interface Request {
  readonly from: RouterId;
  readonly message: PermitCall;
}

/** What a leader knows of a limit. Its maps have a key for each permit. Times are monotonic. */
interface Limit {
  readonly space: SpaceId;
  readonly tag: string;
  /** The oldest first. */
  readonly waiting: Map<string, Request>;
  /** The permits that count towards `atOnce`, and when to ask whether their claim has ended. */
  readonly held: Map<string, { readonly claim: ClaimKey; readonly askMs: number }>;
  /** The permits that count towards `max`. */
  granted: readonly TakesUntil[];
  /** Until then, permits of an earlier leader may count. */
  readonly opensMs: number;
}

export class Permits {
  readonly #context: LeaderContext;
  readonly #limits = new Map<string, Limit>();
  /** The limits under which an earlier leader may have granted permits. */
  readonly #inherited: ReadonlySet<string>;
  readonly #ledSinceMs: number;
  readonly #released = new Set<string>();
  /** The keys of `#released`, the oldest first. */
  readonly #releasedOrder = new Fifo<string>();
  /** When a waiting step can get its permit. Infinity if only a release can help. */
  dueMs: number = Number.POSITIVE_INFINITY;

  constructor(context: LeaderContext) {
    this.#context = context;
    this.#inherited = new Set(
      context.state.definitions
        .all()
        .map(({ space, definition }) => `${space} ${definition.tags[0]}`),
    );
    this.#ledSinceMs = context.nowMs;
  }

  /** Number of permits that wait or are held. */
  get count(): number {
    let count = 0;
    for (const { waiting, held } of this.#limits.values()) count += waiting.size + held.size;
    return count;
  }

  receive(from: RouterId, message: PermitCall): void {
    const { call, space, claim, action } = message;
    // If tags share a limit, the first one names it.
    const tag = String(this.#definitionOf(message)?.tags[0] ?? message.tag);
    const key = `${space} ${tag} ${claim.tuple} ${claim.revision} ${message.number}`;
    const limit = this.#limitOf(space, tag);
    if (action === 'cancel') {
      const waiting = limit.waiting.get(key);
      if (waiting?.from === from && waiting.message.call === call) limit.waiting.delete(key);
      return;
    }
    if (action === 'release') this.#release(limit, key);
    const answer = this.#enter(limit, key, { from, message });
    if (answer !== undefined) this.#context.answer(from, call, answer);
    this.#grant(limit);
    if (action === 'try' && limit.waiting.delete(key)) this.#context.answer(from, call, noPermit);
  }

  /** Renews the permit of a running step, or lets a step wait. Returns the answer, unless it waits. */
  #enter(limit: Limit, key: string, request: Request): Answer | undefined {
    if (this.#released.has(key)) return noPermit;
    const isKnown = limit.held.has(key) || limit.waiting.has(key);
    const rejection = isKnown ? undefined : tooManyWaiters(this.#context, this.count, true);
    if (rejection !== undefined) return rejection;
    // If a step runs with a permit that is unknown here, an earlier leader has granted it.
    if (limit.held.has(key) || request.message.action === 'keep') {
      const { atOnce = 0 } = this.#optionsOf(limit) ?? {};
      // Otherwise a client could report any number of them.
      if (!isKnown && limit.held.size >= 2 * atOnce) return noPermit;
      this.#hold(limit, key, request.message.claim);
      return { kind: 'permitted', isHeld: true };
    }
    limit.waiting.set(key, request);
    return undefined;
  }

  /** Grants permits that are due, and asks about silent steps. Also call it when limits change. */
  tick(): void {
    this.dueMs = Number.POSITIVE_INFINITY;
    for (const [key, limit] of this.#limits) {
      this.#askAboutSilent(limit);
      this.#grant(limit);
      if (this.#optionsOf(limit) === undefined) this.#limits.delete(key);
    }
  }

  /** Frees the places of steps whose workers have lost their jobs, and no longer report. */
  ended({ claims }: ClaimsEnded): void {
    const ended = new Set(claims.map(({ tuple, revision }) => `${tuple} ${revision}`));
    for (const limit of this.#limits.values()) {
      for (const [key, { claim }] of limit.held)
        if (ended.has(`${claim.tuple} ${claim.revision}`)) limit.held.delete(key);
      this.#grant(limit);
    }
  }

  /** Drops the waiting calls of a router that has disconnected. */
  dropRouter(from: RouterId): void {
    for (const { waiting } of this.#limits.values())
      for (const [key, request] of waiting) if (request.from === from) waiting.delete(key);
  }

  /** Gives permits to as many waiting steps as the limit allows now. */
  #grant(limit: Limit): void {
    const { space, tag, waiting, held } = limit;
    if (waiting.size === 0) return;
    const options = this.#optionsOf(limit);
    if (options === undefined) {
      for (const { from, message } of waiting.values())
        this.#context.answer(from, message.call, this.#unknownLimit(limit));
      waiting.clear();
      return;
    }
    const { nowMs, ports } = this.#context;
    const { atOnce, max, perMs } = options;
    const counting = limit.granted.filter(({ endMs }) => endMs > nowMs);
    const rateRoom = (max || Infinity) - counting.reduce((sum, { count }) => sum + count, 0);
    const room = nowMs < limit.opensMs ? 0 : Math.min(rateRoom, (atOnce || Infinity) - held.size);
    const granted: Request[] = [];
    for (const [key, request] of waiting) {
      if (granted.length >= room) break;
      waiting.delete(key);
      granted.push(request);
      if (atOnce > 0) this.#hold(limit, key, request.message.claim);
    }
    const { length: count } = granted;
    if (count > 0 && max > 0) limit.granted = withTakes(counting, options, nowMs, count);
    if (waiting.size > 0)
      for (const ms of [limit.opensMs, ...limit.granted.map(({ endMs }) => endMs)])
        if (ms > nowMs) this.dueMs = Math.min(this.dueMs, ms);
    if (count === 0) return;
    const answer = (): void => {
      for (const { from, message } of granted)
        this.#context.answer(from, message.call, { kind: 'permitted', isHeld: atOnce > 0 });
    };
    // Both ways prove that no newer leader had begun when the permits were counted.
    if (perMs <= shortPeriodMsMax) ports.confirm(answer);
    else this.#context.propose({ kind: 'permits', space, tag, count }, answer);
  }

  #hold({ held }: Limit, key: string, claim: ClaimKey): void {
    held.set(key, { claim, askMs: this.#context.nowMs + silenceMs });
  }

  #release({ waiting, held }: Limit, key: string): void {
    waiting.delete(key);
    held.delete(key);
    if (this.#released.has(key)) return;
    this.#released.add(key);
    this.#releasedOrder.push(key);
    if (this.#released.size > releasedMax) this.#released.delete(this.#releasedOrder.shift() ?? '');
  }

  /** A silent worker can be alive, with a step that blocks its thread. Then its claim continues. */
  #askAboutSilent(limit: Limit): void {
    const { nowMs, partition: from, ports } = this.#context;
    const silent: JoinedClaim[] = [];
    for (const [key, { claim, askMs }] of limit.held) {
      if (askMs > nowMs || silent.length === manyMax) continue;
      this.#hold(limit, key, claim);
      silent.push({ claim, anchor: claim });
    }
    for (const [partition, claims] of byPartition(silent))
      ports.sendLeader(partition, { kind: 'claims-query', from, claims });
  }

  /** Until the rules are converted, the cluster map has the limits. */
  #definitionOf({ space, tag }: Pick<Limit, 'space' | 'tag'>): Definition | undefined {
    const { state, ports } = this.#context;
    if (state.definitions.hasSpace(space)) return state.definitions.ofTag(space, tag)?.definition;
    const record = ports.map.spaceById(space);
    return record && definitionsOfRules(record).find(({ tags }) => tags.includes(tag));
  }

  #optionsOf(limit: Limit): Definition['total'] | undefined {
    const total = this.#definitionOf(limit)?.total;
    return total && isLimit(total) ? total : undefined;
  }

  #limitOf(space: SpaceId, tag: string): Limit {
    const known = this.#limits.get(`${space} ${tag}`);
    if (known !== undefined) return known;
    const { state, ports, nowMs } = this.#context;
    const defined = state.definitions.ofTag(space, tag);
    const isNew =
      defined !== undefined &&
      defined.definition.version > 0 &&
      !this.#inherited.has(`${space} ${tag}`);
    const { atOnce = 0, perMs = 0 } =
      (isNew ? undefined : this.#definitionOf({ space, tag }))?.total ?? {};
    const unknownMs = Math.max(atOnce > 0 ? silenceMs : 0, perMs > shortPeriodMsMax ? 0 : perMs);
    const granted = (defined?.takes.get(allKeys) ?? state.takeLimits.permitsOf(space, tag)).map(
      ({ endMs, count }) => ({ endMs: nowMs + endMs - ports.timestampMs(), count }),
    );
    const opensMs = this.#ledSinceMs + unknownMs;
    const limit: Limit = { space, tag, waiting: new Map(), held: new Map(), granted, opensMs };
    this.#limits.set(`${space} ${tag}`, limit);
    return limit;
  }

  #unknownLimit({ space, tag }: Limit): Answer {
    const name = this.#context.ports.map.spaceById(space)?.name;
    const message = `it is not defined; run for example \`tuplet define ${tag} --space ${name} --rate 5/s\``;
    return { kind: 'rejected', reason: 'REQUEST_INVALID', message };
  }
}
