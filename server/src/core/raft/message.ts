/**
 * Messages between the replicas of a group, and log entries. Terms, indexes and replica ids are
 * plain numbers here, because nearly every line computes with them. They are safe integers, which
 * is checked when a message arrives. 0 means "none" for all three.
 */
import { assert } from '../../base/assert.ts';
import type { LogIndex, Term } from '../../base/ids.ts';
import type { Configuration } from './configuration.ts';

/** The payload of an empty entry. */
export const noBytes: Uint8Array = new Uint8Array(0);

/** The entries of a message without entries. */
export const noEntries: readonly Entry[] = [];

/** No replica: no vote, or no known leader. */
export const noReplica = 0;

/** `normal`: an entry of the state machine. `change`: a change of the configuration. */
export const EntryKind = { normal: 0, change: 1 } as const;
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind];

/** In all limits, an entry counts this many bytes in addition to its payload. */
const entryOverheadBytes = 24;

/**
 * An entry of the log: in memory, in messages, on its way to the disk and back. Only `read` changes,
 * because all of them share it.
 */
export class Entry {
  readonly term: Term;
  /** From 1, without gaps. */
  readonly index: LogIndex;
  readonly kind: EntryKind;
  /** Data for the state machine. Empty in the first entry of each term. A leader can replace it until its next Ready. */
  payload: Uint8Array;
  /** The decoded payload, if the state machine has checked it but not applied it yet. */
  read: object | undefined = undefined;

  constructor(term: number, index: number, kind: EntryKind, payload: Uint8Array) {
    this.term = term as Term;
    this.index = index as LogIndex;
    this.kind = kind;
    this.payload = payload;
  }
}

/** Size of an entry in the limits for messages and for applying, in bytes. */
export function entryBytes(entry: Entry): number {
  return entry.payload.length + entryOverheadBytes;
}

/** Size of several entries in the limits for messages and for applying, in bytes. */
export function entriesBytes(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const entry of entries) bytes += entry.payload.length + entryOverheadBytes;
  return bytes;
}

/**
 * The state that must survive a restart, in addition to the entries (Ongaro 2014 §3.8). It is on
 * disk before the replica sends a vote or an acknowledgement.
 */
export interface HardState {
  readonly term: number;
  /** The replica that this one voted for in that term. 32 bits on disk. */
  readonly vote: number;
  /**
   * Entries up to this index are committed. If only this index has changed, the change may be lost
   * in a crash. If it is written together with entries, it must reach the disk with them, or
   * configuration changes are not safe (DESIGN.md).
   */
  readonly commit: number;
}

/** The state at an index, which replaces the entries up to it (Ongaro 2014 §5). */
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  /** The configuration at that index. */
  readonly configuration: Configuration;
  /** The state, or a reference with which the host finds it. Raft ignores it. */
  readonly payload: Uint8Array;
}

export const MessageKind = {
  append: 1,
  appendAnswer: 2,
  vote: 3,
  voteAnswer: 4,
  preVote: 5,
  preVoteAnswer: 6,
  heartbeat: 7,
  heartbeatAnswer: 8,
  snapshot: 9,
  timeoutNow: 10,
} as const;
export type MessageKind = (typeof MessageKind)[keyof typeof MessageKind];

/** A message. All kinds have the same fields. The sender does not change it after sending. */
export class Message {
  readonly kind: MessageKind;
  readonly from: number;
  readonly to: number;
  /** Term of the sender. In a vote request, the requested term. */
  readonly term: number;
  /** Term at `index`. */
  logTerm = 0;
  /**
   * In an append: index of the entry before the first one. In answers: the acknowledged index, or
   * the rejected `index`.
   */
  index = 0;
  /**
   * In appends, heartbeats, vote requests and their rejections: the sender's commit index. Also in the
   * answer to a heartbeat, if it is higher than the leader's.
   */
  commit = 0;
  /**
   * In vote requests, their rejections and answers to heartbeats: the term at `commit`. The receiver
   * may have another entry there.
   */
  commitTerm = 0;
  entries: readonly Entry[] = noEntries;
  /** Whether an answer is a rejection. */
  reject = false;
  /**
   * In a rejected append: the highest index at which the follower's log can still equal the
   * leader's.
   */
  hint = 0;
  /** A number that the answer repeats: the round of a heartbeat, or `RaftState.life`. */
  context = 0;
  /**
   * In the answer to an append: the follower wants to know soon when the entries are committed. The
   * host of the follower sets it.
   */
  wantsCommits = false;
  snapshot: Snapshot | null = null;
  /**
   * In the answer to a vote request: the voter's wall clock. The host of the voter sets it, and the
   * host of the candidate reads it.
   */
  wallMs = 0;
  /** In a vote request: the leader is transferring its leadership, so voters do not ignore it. */
  isTransfer = false;
  /** In a heartbeat: the group has no work, so the follower can rest. */
  mayRest = false;
  /** In the answer to a heartbeat: the follower rests. */
  isResting = false;

  // The host of a follower adds these to the answer to a heartbeat. Raft ignores them.

  /** The last entry that the follower has applied correctly. */
  soundIndex = 0;
  /** Its revision in a partition. */
  soundRevision = 0;
  /** Whether the follower's files or state are damaged. */
  isDamaged = false;
  /** The entry that the follower could not apply. */
  taintedIndex = 0;

  constructor(kind: MessageKind, from: number, to: number, term: number) {
    this.kind = kind;
    this.from = from;
    this.to = to;
    this.term = term;
  }
}

/** Whether this kind of message is an answer. */
export function isAnswer(kind: MessageKind): boolean {
  return (
    kind === MessageKind.appendAnswer ||
    kind === MessageKind.voteAnswer ||
    kind === MessageKind.preVoteAnswer ||
    kind === MessageKind.heartbeatAnswer
  );
}

/** Checks the numbers in a message from another replica. */
export function assertNumbers(message: Message): void {
  assert(Number.isSafeInteger(message.term), 'a term must be a safe integer');
  assert(Number.isSafeInteger(message.index), 'an index must be a safe integer');
  assert(Number.isSafeInteger(message.logTerm), 'a log term must be a safe integer');
  assert(Number.isSafeInteger(message.commit), 'a commit index must be a safe integer');
  assert(Number.isSafeInteger(message.commitTerm), 'a commit term must be a safe integer');
  assert(message.from > 0, 'a message must have a sender');
}
