/**
 * Runs the replicas of a group in one process, for tests. The test can pause disks and state
 * machines, and controls the time.
 */

import { Prng } from '../../../../../test/prng.ts';
import { present } from '../../../../base/assert.ts';
import type { Clock } from '../../../../base/environment.ts';
import type { GroupId, LogIndex } from '../../../../base/ids.ts';
import { type ChangeStep, Transition } from '../../../../core/raft/configuration-change.ts';
import { electionTicks } from '../../../../core/raft/election-timeout.ts';
import { type Message, MessageKind, noBytes } from '../../../../core/raft/message.ts';
import { levels } from '../../../../schema/levels.ts';
import { bootstrapStart, joiningStart } from '../../recovery/bootstrap.ts';
import type { Group, GroupPast, GroupSurroundings } from '../group.ts';
import { Payloads } from '../payloads.ts';
import { Replica, type ReplicaPorts, type ReplicaStart, type TurnBatch } from '../replica.ts';
import { Slice } from '../turn-slice.ts';

/** This clock stands still, so that slices never end. */
export const standingClock: Clock = {
  monotonicMs: () => 0,
  wallMs: () => 0,
  after: () => () => undefined,
  soon: () => undefined,
};

/**
 * Creates the group under test for a replica. Its state machine has applied the first log entries.
 */
export type MakeGroup<G> = (
  replica: Replica,
  around: GroupSurroundings,
  passed: LogIndex,
  past: GroupPast,
) => G;

type DrivenGroup = Group<never>;

export function emptyBatch(): TurnBatch {
  return { writes: [], pending: [] };
}

/** A replica with its group and its disk. */
export class Member<G extends Pick<DrivenGroup, keyof DrivenGroup>> {
  readonly id: number;
  readonly replica: Replica;
  readonly group: G;
  /** Wall clock of the replica in Unix milliseconds. */
  wallMs = 1_000;
  /** Batches that the disk has received but not written. */
  readonly batches: TurnBatch[] = [];
  /** Messages that were sent but not delivered. */
  sent: Message[] = [];
  /** Whether writes wait until the test calls `write`. */
  isDiskHeld = false;
  /** Whether committed entries are not applied. */
  isApplyHeld = false;
  readonly slice: Slice = new Slice(standingClock);

  constructor(start: ReplicaStart, make: MakeGroup<G>) {
    this.id = start.id;
    const ports: ReplicaPorts = { send: (message) => this.sent.push(message) };
    this.replica = new Replica(start, ports, { random: new Prng(start.id, 'member') });
    const around = {
      payloads: new Payloads({ isKept: true }),
      wallMs: () => this.wallMs,
      map: { level: levels.levelMax },
    };
    const past: GroupPast = {
      ...{ tailBytes: 0, olderTailBytes: 0, snapshotBytes: 0, appliedTerm: 0, dataLevel: 0 },
    };
    this.group = make(this.replica, around, start.applied, past);
  }

  /** Whether a turn would do more than end or start a leadership. */
  get hasWork(): boolean {
    return this.replica.hasWork || (this.group.hasCommitted && !this.isApplyHeld);
  }

  /** Runs one turn, with the same steps as the turn loop. */
  turn(nowMs: number): void {
    this.slice.begin(1);
    this.group.settleRole(nowMs);
    this.group.resumeHandOver(nowMs);
    this.collect(nowMs);
    if (!this.isDiskHeld) while (this.batches.length > 0) this.write();
    if (!this.isApplyHeld) this.group.applyCommitted(this.slice, Number.POSITIVE_INFINITY);
    this.collect(nowMs);
    if (!this.isDiskHeld) while (this.batches.length > 0) this.write();
  }

  /**
   * Collects the replica's writes as a batch. If a replica waits for it, `write` completes it
   * later.
   */
  collect(nowMs = 0): TurnBatch {
    const batch = emptyBatch();
    this.replica.collect(batch);
    this.group.settleRole(nowMs);
    if (batch.pending.length > 0) this.batches.push(batch);
    return batch;
  }

  /** Completes the oldest batch. */
  write(): void {
    const batch = present(this.batches.shift(), 'a batch is waiting');
    for (const { replica, write } of batch.pending) replica.written(write);
  }
}

/** The replicas of one group. */
export class Members<G extends Pick<DrivenGroup, keyof DrivenGroup>> {
  readonly all: Member<G>[] = [];
  nowMs = 0;
  readonly #groupId: GroupId;
  readonly #make: MakeGroup<G>;
  /** Replicas that are disconnected from the others. */
  readonly cut: Set<number> = new Set();
  /** Selects messages that get lost. */
  loses: (message: Message) => boolean = () => false;

  constructor(count: number, make: MakeGroup<G>, groupId: GroupId = 1 as GroupId) {
    this.#groupId = groupId;
    this.#make = make;
    const ids = Array.from({ length: count }, (_, at) => at + 1);
    for (const replica of ids) {
      this.all.push(new Member(bootstrapStart(groupId, replica, ids), make));
    }
  }

  /** Adds an empty replica. */
  join(id: number): Member<G> {
    const member = new Member(joiningStart(this.#groupId, id), this.#make);
    this.all.push(member);
    return member;
  }

  of(id: number): Member<G> {
    return present(
      this.all.find((member) => member.id === id),
      'the replica is a member',
    );
  }

  /** Runs turns and delivers messages until there is nothing left to do. */
  exchange(): void {
    for (let again = true; again;) {
      again = false;
      for (const member of this.all) {
        if (member.hasWork) again = true;
        member.turn(this.nowMs);
      }
      for (const message of this.#takeSent()) {
        this.#deliver(message);
        again = true;
      }
    }
  }

  /** Elects a replica and applies the first entries of its leadership. */
  lead(id: number): Member<G> {
    const member = this.of(id);
    // Without this, the others would stay with their current leader.
    for (const other of this.all) {
      for (let tick = 0; other !== member && tick < electionTicks; tick += 1) other.replica.tick();
      other.collect(this.nowMs);
      other.sent = [];
    }
    member.replica.campaign();
    this.exchange();
    return member;
  }

  /** Ticks every replica, and delivers the messages that follow. */
  tick(count: number): void {
    for (let tick = 0; tick < count; tick += 1) {
      for (const member of this.all) {
        member.replica.tick();
        member.group.settleRole(this.nowMs);
      }
      this.exchange();
    }
  }

  /** Proposes a change of replicas on the leader `at`. */
  change(at: number, ...steps: ChangeStep[]): void {
    this.of(at).replica.proposeChange({ transition: Transition.auto, steps, context: noBytes });
    this.exchange();
  }

  #takeSent(): Message[] {
    return this.all.flatMap((member) => member.sent.splice(0));
  }

  #deliver(message: Message): void {
    const { from, to } = message;
    if (this.cut.has(from) || this.cut.has(to) || this.loses(message)) return;
    const target = this.all.find(({ id }) => id === to);
    if (target === undefined) return;
    if (message.kind === MessageKind.voteAnswer && !message.reject) {
      target.group.votedFor(from, message.term, this.of(from).wallMs);
    }
    target.replica.step(message);
  }
}
