/**
 * Divides the total limit of a tag that has split among its partitions (protocol G4). In each round, it sends each one
 * its share, and learns its usage. A share grows only by what the others have confirmed that they do not use, so the
 * sum never exceeds the limit. Nothing is logged: a new leader first asks all partitions.
 */
import { identityOfValue, type Value } from '@tuplet/proto';
import type { PartitionId, SpaceId } from '../../../base/ids.ts';
import type { Share, Usage } from '../../../schema/gen/coordination.ts';
import { layoutOf } from '../../cluster/space-checks.ts';
import type { LeaderBasics } from '../context/leader-basics.ts';
import { noShare } from '../search/job-queues/queue.ts';
import { divide, type Need } from './divide-limit.ts';

/** While partitions have jobs, the shares are reconsidered this often, in ms. */
const roundMs = 50;
/** A round waits this long for all answers, in ms. */
const roundMsMax = 1_000;
/** How long a `define` can take, in ms. If the partitions still differ after that, it has failed. */
const defineMsMax = 10_000;

const units = ['atOnce', 'max'] as const;

/** What the limiter knows about a partition. */
interface Member {
  readonly partition: PartitionId;
  /** Its last answer. */
  usage: Usage | undefined;
  hasAnswered: boolean;
  /** Its share in the last round, and the one that it should get. */
  share: Share;
  target: Share;
  /** As in its last grant. */
  isFinal: boolean;
  /** The most that it can be using. */
  bound: Share;
}

/** The total limit of one tag. */
interface Total {
  readonly space: SpaceId;
  readonly tag: Value;
  members: readonly Member[];
  /** The layout from which the members were taken. */
  layout: number;
  /** 0 before the first round. */
  round: number;
  roundAtMs: number;
  /** Whether another round must follow, even if no answer to this one lacks a share. */
  isAsked: boolean;
  /** Rotates the remainder of a limit that does not divide evenly. */
  turn: number;
  /** Since when the members have different versions of the definition. */
  differsSinceMs: number | undefined;
}

export class Limiter {
  readonly #context: LeaderBasics;
  /** The totals with running rounds, by space and tag. */
  readonly #active = new Map<string, Total>();
  readonly #all = new Map<string, Total>();
  #rounds = 0;

  constructor(context: LeaderBasics) {
    this.#context = context;
  }

  get needsTicks(): boolean {
    return this.#active.size > 0;
  }

  receive(usage: Usage): void {
    const { space, tag, forLeadership, forRound } = usage;
    const name = `${space} ${identityOfValue(tag)}`;
    const total = this.#all.get(name) ?? newTotal(space, tag);
    this.#all.set(name, total);
    if (forRound === 0) {
      if (total.members.every(({ hasAnswered }) => hasAnswered)) this.#beginRound(total);
      // That round only collects the present usage.
      total.isAsked = true;
      this.#active.set(name, total);
      return;
    }
    const member = total.members.find(({ partition }) => partition === usage.from);
    const isCurrent = forLeadership === this.#context.leadership && forRound === total.round;
    // A split or merge that this node's map lacks may have moved running jobs.
    if (!member || !isCurrent || usage.layout > this.#context.ports.map.lineage.layout) return;
    // The member has ignored a share for another leadership or definition.
    const isSame =
      usage.leadership === member.usage?.leadership && usage.version === member.usage.version;
    const share = isSame ? member.share : noShare;
    member.usage = usage;
    member.share = share;
    member.bound = larger(usage.used, share);
    member.hasAnswered = true;
    // Takes wait meanwhile, so a share that can grow now does not wait for the next tick.
    if (total.members.every(({ hasAnswered }) => hasAnswered) && this.#canImprove(total))
      this.#beginRound(total);
  }

  tick(): void {
    const { nowMs, ports } = this.#context;
    for (const [name, total] of this.#active) {
      const { members, roundAtMs, isAsked } = total;
      const isComplete = members.every(({ hasAnswered }) => hasAnswered);
      if (nowMs < roundAtMs + (isComplete ? roundMs : roundMsMax)) continue;
      const isSettled = members.every((member) => hasTarget(member) && !lacksShare(member));
      const isIdle = isComplete && !isAsked && isSettled;
      if (ports.map.wasDropped(total.space)) this.#all.delete(name);
      if (isIdle || !this.#all.has(name)) this.#active.delete(name);
      else {
        if (members.every(hasTarget)) total.turn += 1;
        this.#beginRound(total);
      }
    }
  }

  /** Whether another round would help a partition that lacks a share. */
  #canImprove(total: Total): boolean {
    const shares = total.members.some(lacksShare) ? this.#plan(total) : undefined;
    if (shares === undefined) return false;
    return total.members.some(
      (member, at) =>
        units.some((unit) => shares[at]?.[unit] !== member.share[unit]) ||
        (!member.isFinal && mustWait(member, total.members)),
    );
  }

  #beginRound(total: Total): void {
    const { ports, nowMs, partition: from, leadership } = this.#context;
    this.#followMap(total);
    const shares = this.#plan(total);
    this.#rounds += 1;
    total.round = this.#rounds;
    total.roundAtMs = nowMs;
    total.isAsked = false;
    const { space, tag, round, members } = total;
    const limit = newestOf(members)?.total;
    const isLifted = limit !== undefined && limit.atOnce + limit.max === 0;
    for (const [at, member] of members.entries()) {
      const { usage, share: before } = member;
      const share = shares?.[at] ?? before;
      member.share = share;
      member.bound = larger(member.bound, share);
      member.hasAnswered = false;
      const isFinal = shares !== undefined && mustWait(member, members);
      member.isFinal = isFinal;
      // Another round must follow, to clear `isFinal`.
      total.isAsked ||= isFinal;
      const grant = {
        ...({ kind: 'grant', from, space, tag, leadership, round } as const),
        forLeadership: usage?.leadership ?? 0,
        forVersion: usage?.version ?? 0,
        share: isLifted ? undefined : share,
        isFinal,
      };
      // L2: an outdated limiter must not grant anything to a leader that the present one has not reached.
      ports.confirm(() => this.#context.sendLeader(member.partition, grant));
    }
  }

  #followMap(total: Total): void {
    const { map } = this.#context.ports;
    const space = map.spaceById(total.space);
    const layout = space && layoutOf(space, map.lineage);
    const partitions = (layout?.partitionsOfTag(total.tag) ?? []) as readonly PartitionId[];
    // After a merge, the parent can use more than its bound, so all partitions are asked again.
    const lastMerge = map.lineage.merges.at(-1)?.layout ?? 0;
    const known = lastMerge > total.layout ? [] : total.members;
    total.layout = map.lineage.layout;
    total.members = partitions.map(
      (partition) => known.find((each) => each.partition === partition) ?? newMember(partition),
    );
  }

  /** Sets the targets, and returns the shares for the next round. Undefined if no share can change yet. */
  #plan(total: Total): Share[] | undefined {
    const { members } = total;
    const { nowMs } = this.#context;
    const newest = newestOf(members);
    if (newest === undefined || members.some(({ usage }) => usage === undefined)) return undefined;
    // A partition with an older definition does not count its jobs yet.
    const differs = members.some(({ usage }) => usage?.version !== newest.version);
    total.differsSinceMs = differs ? (total.differsSinceMs ?? nowMs) : undefined;
    if (nowMs < (total.differsSinceMs ?? -Infinity) + defineMsMax) return undefined;
    const shares = members.map(() => noShare);
    for (const unit of units) {
      const targets = divide(newest.total[unit], needsOf(members, unit), total.turn);
      let free = newest.total[unit] - sumOf(members, ({ bound }) => bound[unit]);
      for (const [at, member] of members.entries()) {
        const target = targets[at] ?? 0;
        const more = Math.max(0, Math.min(free, target - member.bound[unit]));
        free -= more;
        member.target = { ...member.target, [unit]: target };
        // After the limit was lowered, the bounds can exceed it. Then no job must take the place of one that ends.
        const kept = free < 0 ? 0 : member.bound[unit];
        shares[at] = { ...(shares[at] ?? noShare), [unit]: Math.min(target, kept + more) };
      }
    }
    return shares;
  }
}

function needsOf(members: readonly Member[], unit: keyof Share): Need[] {
  return members.map(({ usage }) => ({
    used: usage?.used[unit] ?? 0,
    jobs: usage?.jobs ?? 0,
    demand: usage?.demand ?? 0,
  }));
}

function lacksShare({ usage }: Member): boolean {
  return usage?.lacksShare === true;
}

function hasTarget({ share, target }: Member): boolean {
  return units.every((unit) => share[unit] >= target[unit]);
}

/** Whether the concurrency or the rate has too little room for the demand of a member. */
function mustWait(member: Member, members: readonly Member[]): boolean {
  const { total = noShare } = newestOf(members) ?? {};
  const demand = member.usage?.demand ?? 0;
  const unused = (unit: keyof Share): number =>
    total[unit] - sumOf(members, ({ usage }) => usage?.used[unit] ?? 0);
  return demand > 0 && units.some((unit) => total[unit] > 0 && unused(unit) < demand);
}

/** The answer with the highest version of the definition. */
function newestOf(members: readonly Member[]): Usage | undefined {
  const answers = members.flatMap(({ usage }) => usage ?? []);
  return answers.toSorted((one, other) => other.version - one.version)[0];
}

function larger(one: Share, other: Share): Share {
  return { atOnce: Math.max(one.atOnce, other.atOnce), max: Math.max(one.max, other.max) };
}

function sumOf(members: readonly Member[], numberOf: (member: Member) => number): number {
  return members.reduce((sum, member) => sum + numberOf(member), 0);
}

function newTotal(space: SpaceId, tag: Value): Total {
  const times = { roundAtMs: 0, differsSinceMs: undefined };
  return { space, tag, members: [], layout: 0, round: 0, isAsked: false, turn: 0, ...times };
}

function newMember(partition: PartitionId): Member {
  const shares = { share: noShare, target: noShare, bound: noShare };
  return { partition, usage: undefined, hasAnswered: false, isFinal: false, ...shares };
}
