/** Gets this partition's shares of total limits from their limiters, and reports how much it uses (protocol G4). */
import type { Grant, Usage } from '../../../schema/gen/coordination.ts';
import { noLimit } from '../../partition/grid/definition.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { askAgainMs } from '../context/ports.ts';
import { noShare, type Queue } from '../search/job-queues/queue.ts';

/** Takes rely on a final share for this long, in ms. The next round comes earlier, unless the limiter has a new leader. */
const finalMs = 100;

/** The contact between a queue and its limiter. */
interface Contact {
  /** The last grant. Undefined if there was none. */
  readonly grant: Grant | undefined;
  /** When to ask for a round, if the share is too small and none has come until then. */
  readonly askAtMs: number;
}

export class Shares {
  readonly #context: LeaderContext;
  readonly #contacts = new WeakMap<Queue, Contact>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /** Asks for a round for each queue whose share is too small. */
  flush(): void {
    const { queues, state } = this.#context;
    for (const queue of queues.shared) {
      const { grant, askAtMs = 0 } = this.#contacts.get(queue) ?? {};
      const { nowMs } = this.#context;
      if (nowMs < askAtMs || !queue.lacksShare) continue;
      this.#contacts.set(queue, { grant, askAtMs: nowMs + askAgainMs });
      const { space } = queue.defined;
      const tag = queue.definition.tags[0] ?? null;
      const limiter = state.family.limiterOf(space, tag);
      if (limiter !== undefined)
        this.#context.sendLeader(
          limiter,
          this.#usage({ space, tag, leadership: 0, round: 0 }, queue),
        );
    }
  }

  receive(grant: Grant): void {
    const { state, queues, ports } = this.#context;
    const defined = state.definitions.ofTag(grant.space, grant.tag);
    const queue = [...queues.shared].find((each) => each.defined === defined);
    // It does not know all its running jobs yet.
    if (queue?.isBuilt === false) return;
    if (queue !== undefined && !this.#accepts(queue, grant)) return;
    const usage = this.#usage(grant, queue);
    // L2: only the present leader can report the usage, because a newer one may use more of the limit.
    ports.confirm(() => this.#context.sendLeader(grant.from, usage));
  }

  /** Sets the share of a queue. Returns false if the grant is outdated. */
  #accepts(queue: Queue, grant: Grant): boolean {
    const { queues, leadership, nowMs, ports } = this.#context;
    const last = this.#contacts.get(queue)?.grant;
    if (last && (grant.leadership - last.leadership || grant.round - last.round) < 0) return false;
    const isOwn =
      grant.forLeadership === leadership && grant.forVersion === queue.definition.version;
    queue.share = isOwn ? (grant.share ?? queue.definition.total) : noShare;
    const isFinal = isOwn && grant.isFinal;
    queue.shareFinalUntilMs = isFinal ? ports.timestampMs() + finalMs : 0;
    if (queue.demand > 0 && (isFinal || queue.meetsDemand)) {
      queue.demand = 0;
      queues.rebuilt.add(grant.space);
    }
    // The limiter stops its rounds when no share is too small, so be ready to ask at once.
    this.#contacts.set(queue, { grant, askAtMs: queue.lacksShare ? nowMs + askAgainMs : 0 });
    queues.opened.add(queue);
    return true;
  }

  /** Without a queue, the definition here has no total limit. */
  #usage(
    { space, tag, leadership, round }: Pick<Grant, 'space' | 'tag' | 'leadership' | 'round'>,
    queue: Queue | undefined,
  ): Usage {
    const { state, partition } = this.#context;
    const { version = 0, total = noLimit } = state.definitions.ofTag(space, tag)?.definition ?? {};
    return {
      kind: 'usage',
      from: partition,
      space,
      tag,
      forLeadership: leadership,
      forRound: round,
      leadership: this.#context.leadership,
      version,
      total,
      used: queue?.used ?? noShare,
      jobs: queue?.unblocked ?? 0,
      demand: queue?.demand ?? 0,
      lacksShare: queue?.lacksShare ?? false,
      layout: state.family.layout,
    };
  }
}
