/**
 * The phase after the last fault: a leader must be elected and all replicas must agree. Then the
 * leader must stay, even with slow disks and a paused follower.
 */

import { isJoint, isVoter, membersOf } from '../../src/core/raft/configuration.ts';
import type { Prng } from '../../test/prng.ts';
import type { Scheduler } from '../scheduler.ts';
import type { RaftGroup } from './group.ts';
import { leaving } from './membership.ts';
import type { RaftReplica } from './replica.ts';
import type { Schedule } from './schedule.ts';
import { electionMs } from './settings.ts';

/**
 * All must agree within this time, plus a round trip for each missing entry. It is ample for
 * elections.
 */
const quietMs = 60 * electionMs;
/**
 * Without pre-votes it takes luck: a replica that lags and cannot win campaigns again and again. Of
 * two voters, the other one wins only if its timeout ends about a second earlier, which happens in
 * one round of eight.
 */
const quietByChanceMs = 10 * quietMs;
const pollMs = 250;
/** Longer than any election timeout, even by the slowest clock. */
const pauseMs = 3 * electionMs;

/** See the top of the file. */
export class Quiet {
  readonly #group: RaftGroup;
  readonly #schedule: Schedule;
  readonly #scheduler: Scheduler;
  readonly #random: Prng;
  #proposedIn = 0;

  constructor(group: RaftGroup, schedule: Schedule, scheduler: Scheduler, random: Prng) {
    this.#group = group;
    this.#schedule = schedule;
    this.#scheduler = scheduler;
    this.#random = random;
  }

  run(): void {
    const { replicas, settings } = this.#group;
    let leader = this.#settle();
    // Messages sent before the faults stopped, or by replicas deleted since, arrive by now and may
    // still depose a leader.
    for (let heard = Number.NaN; leader !== undefined && heard !== replicas.length;) {
      heard = replicas.length;
      this.#pass(settings.lateMs + pollMs);
      leader = this.#settle();
    }
    if (leader !== undefined) this.#stay(leader);
  }

  get #failed(): boolean {
    return this.#group.violations.length > 0;
  }

  #pass(forMs: number): void {
    this.#scheduler.runNow((this.#scheduler.nowMs + forMs) * 1_000, () => this.#failed);
  }

  /** Waits until all agree, and returns the leader; undefined after a violation. */
  #settle(): RaftReplica | undefined {
    const group = this.#group;
    const { preVote } = group.settings.options;
    const boundMs = (preVote ? quietMs : quietByChanceMs) + this.#backlogMs();
    const endMs = this.#scheduler.nowMs + boundMs;
    for (;;) {
      this.#pass(pollMs);
      if (this.#failed) return undefined;
      this.#schedule.membership.bury();
      const leader = group.leaders()[0];
      if (leader !== undefined && !leader.isPaused && this.#leads(leader)) return leader;
      if (this.#scheduler.nowMs < endMs) continue;
      group.accuse(
        'liveness',
        `no agreement within ${boundMs} ms after the last fault: ${told(group)}`,
      );
      return undefined;
    }
  }

  /** Longest time to send, write and apply all missing entries one by one. */
  #backlogMs(): number {
    const { settings, replicas } = this.#group;
    const last = Math.max(...replicas.map(({ log }) => log.lastIndex));
    const least = Math.min(...replicas.map(({ appliedIndex }) => appliedIndex));
    return (last - least) * (2 * settings.delayMs + settings.syncMs + settings.applyMs);
  }

  /** Whether all agree with a leader. If not, does the next step towards that. */
  #leads(leader: RaftReplica): boolean {
    const { term } = leader.node;
    if (term === this.#proposedIn && isSettled(this.#group, leader)) {
      if (!this.#hasDisruptive()) return true;
      // They are destroyed when most voters have the commit of their removal on disk. Voters write
      // that together with the next entry.
      this.#propose(leader);
      return false;
    }
    if (isJoint(leader.configuration) && !leader.configuration.autoLeave) {
      this.#schedule.membership.propose(leader, leaving);
    } else if (term !== this.#proposedIn && this.#propose(leader)) {
      // The group must commit one more entry of this term.
      this.#proposedIn = term;
    }
    return false;
  }

  /**
   * Whether a removed replica can still depose the leader. If it has missed its removal, it
   * campaigns, and only `checkQuorum` makes the others ignore that (Ongaro 2014 §4.2.3).
   */
  #hasDisruptive(): boolean {
    const { settings, replicas, removedAt } = this.#group;
    return !settings.options.checkQuorum && replicas.some(({ id }) => removedAt.has(id));
  }

  #propose(leader: RaftReplica): boolean {
    let index = 0;
    leader.now((node) => {
      index = node.propose(new Uint8Array(9));
    });
    return index > 0;
  }

  #stay(leader: RaftReplica): void {
    const group = this.#group;
    const { term } = leader.node;
    const { voters, learners } = leader.configuration;
    // With two voters the leader needs the other one.
    const others = [...learners, ...(voters.length > 2 ? voters : [])].filter(
      (id) => id !== leader.id,
    );
    if (others.length > 0) {
      group.find(this.#random.pick(others))?.pause(pauseMs);
      group.count('a steady leader with a paused follower');
      this.#steady(leader, term, [250, 250, 250, 250, pauseMs]);
    }
    this.#callLost(leader, term);
    // A leader that waits for its disk sends only heartbeats.
    leader.stallMs = pauseMs;
    group.count('a steady leader with a slow disk');
    this.#steady(leader, term, [pauseMs, pollMs]);
  }

  /** A follower loses its connection to a leader that all others can reach, and campaigns. */
  #callLost(leader: RaftReplica, term: number): void {
    const { preVote, checkQuorum } = this.#group.settings.options;
    // Without these two options any replica can depose the leader.
    if (!preVote || !checkQuorum) return;
    const { voters } = leader.configuration;
    const followers = voters.filter((id) => id !== leader.id);
    const follower = this.#group.find(this.#random.pick([...followers, leader.id]));
    if (follower === undefined || follower === leader || follower.isPaused) return;
    this.#group.count('a steady leader that a follower reported as lost');
    follower.now((node) => {
      node.leaderLost(leader.id);
      node.campaign();
    });
    this.#steady(leader, term, [pollMs, pollMs]);
  }

  #steady(leader: RaftReplica, term: number, pauses: readonly number[]): void {
    for (const pause of pauses) {
      if (this.#failed) return;
      this.#propose(leader);
      this.#pass(pause);
      if (leader.isLeading && leader.node.term === term) continue;
      this.#group.accuse(
        'steady leader',
        `${leader.id} lost its leadership of term ${term}: ${told(this.#group)}`,
      );
    }
  }
}

function isSettled(group: RaftGroup, leader: RaftReplica): boolean {
  const { committed, lastIndex, configuration, term } = leader.node.status();
  if (committed !== lastIndex || isJoint(configuration)) return false;
  if (!isVoter(configuration, leader.id)) return false;
  return membersOf(configuration).every((id) => {
    const member = group.find(id);
    if (member === undefined || member.appliedIndex !== committed) return false;
    return member.node.term === term && member.state === leader.state;
  });
}

/** The state of each replica, for the report of a group that does not agree. */
function told(group: RaftGroup): string {
  return group.replicas
    .map((replica) => {
      const { id, term, role, lead, committed, lastIndex, configuration } = replica.node.status();
      const members = `${configuration.voters}|${configuration.outgoing}|${configuration.learners}`;
      return `${id}: term ${term} role ${role} lead ${lead} ${replica.appliedIndex}/${committed}/${lastIndex} (${members})`;
    })
    .join('; ');
}
