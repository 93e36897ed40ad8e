/**
 * Limits that several parts of the server share, with their units and reasons. `Max` in a name means
 * the highest allowed value. The asserts check how limits depend on each other.
 */
import { manyMax, limits as sharedLimits } from '@tuplet/proto';
import { assert } from './assert.ts';

const kibibyte = 1024;
const mebibyte = 1024 * kibibyte;

/** Maximum length of the name of a space or session, and of a cluster id, in bytes. */
export const nameBytesMax = 128;
/** Maximum number of tags in a definition, and in all groups of a space. Every router keeps those in memory. */
export const tagsMax = 64;
/**
 * Maximum size of a tag in a definition or a group: a string of 128 bytes with its kind and length. Such a tag
 * stays in memory, because a replica cannot read files while it loads a snapshot.
 */
export const tagBytesMax = 131;
/** Only this many bytes of a value's key encoding decide its order, so that cursors stay short. */
export const sortKeyBytesMax = 256;
/**
 * Maximum number of spaces in a cluster, including those being dropped. The whole cluster map must
 * fit into one snapshot chunk. Part of the formats of log and messages: a lower limit may only
 * apply to new spaces.
 */
export const spacesMax = 4_096;

/**
 * Maximum time that a turn spends on reading inboxes, in ms. The same limit applies separately to
 * applying entries and to searches. After that, the node reads its sockets again.
 */
export const turnSliceMs = 2;
/**
 * A report for operators waits this long for the commits that may have been answered, in ms (protocol T14). It must
 * still come while their home has no leader.
 */
export const reportDelayMsMax = 500;

/** Minimum interval of ticks, in ms. It applies under load, and while leaders have offers or deferred entries. */
export const tickMs = 10;
/** Maximum number of nodes in the cluster map, and the highest number of an initial member. */
export const nodesMax = 255;
/** Maximum node number. Numbers start at 1. The id of a router has 30 bits for its node. */
export const nodeIdMax = 1_000_000_000;
/**
 * Maximum length of a node's name, zone or `host:port`, in characters. A DNS name has up to 253
 * (RFC 1035 §2.3.4), a port five.
 */
export const nodeTextBytesMax = 261;
/** Maximum number of replicas of a partition. The leader sends every write to all of them. */
export const replicasMax = 7;
/** Default number of replicas of a partition. A new cluster with fewer nodes has fewer replicas. */
export const replicasDefault = 3;
/**
 * Default of `--heartbeat`, the length of a Raft tick, in ms. An election starts after 10 to 20
 * ticks without a leader (Ongaro 2014 §9).
 */
export const raftTickMs = 100;
/**
 * Maximum value of `--heartbeat`, in ms. A node then counts as failed after 5 s, so that another one
 * takes over before sessions expire. The minimum is the default: shorter ticks would cost an idle
 * node too much CPU.
 */
export const heartbeatMsMax = 500;
/** How often a node measures free disk space and the round trip to each other node, in ms. */
export const peerPollMs = 5_000;

/** Maximum group number. 0 is the cluster map, 1 to 256 are partitions. */
export const groupMax = 256;
/** Splits end at this number of partitions, because the revisions of another child would need 53 bits. */
export const splitPartitionsMax = 255;

/**
 * Maximum size of the log entry of a call, in bytes: a request of 3.5 MiB (semantics 1.20) and what the
 * entry adds to it.
 */
export const callEntryBytesMax: number = 4 * mebibyte;
/**
 * Maximum size of any entry, in bytes. Another partition cannot reject the results of a call, and adds up
 * to 10 bytes to each one.
 */
export const logPayloadBytesMax: number = callEntryBytesMax + 256 * kibibyte;
/**
 * Maximum size of a write to the log, and of a batch of messages to another node, in bytes: two of
 * the largest entries. A change between a router and a leader can contain all data of a request
 * twice.
 */
export const frameBytesMax: number = 8 * mebibyte;

assert(frameBytesMax > logPayloadBytesMax, 'an entry must fit into a frame');

/**
 * Limits of a partition's state and of the work that its leader accepts (semantics §3, §4 and §8).
 */
export const limits = {
  /**
   * Maximum number of tuples in a write, take, expiry or drop. Limits the work of one command
   * (semantics 3.2).
   */
  batchTuplesMax: 1_000,
  /**
   * Maximum size of the tuples in an expiry, and of those that a leader sends or indexes in one step, in
   * bytes.
   */
  batchBytesMax: 1_048_576,
  /** Maximum work of a call (semantics 10.15). The largest completion of a job needs about half. */
  entryWorkMax: 16_777_216,
  /** Work that cannot be rejected is divided into batches of this size. */
  batchWorkMax: 4_194_304,
  /** How long an ended session is remembered, in ms. No OPEN can be delayed for longer (S3). */
  endedMarkMs: 600_000,
  /**
   * The sequence number of an operation must be less than this above the low watermark of its
   * session (thresholds.md).
   */
  sessionOperationsMax: 4_096,
  /**
   * Maximum size of the results and unacknowledged tuples of a session in a partition, in bytes
   * (thresholds.md).
   */
  sessionBytesMax: 67_108_864,
  /**
   * Maximum number of claims of a session in a partition (thresholds.md). If the session ends, one
   * entry ends all of them, which takes about 60 ms.
   */
  sessionClaimsMax: 16_384,
  /**
   * Maximum number of sessions with their home in a partition, including recently ended ones, and of
   * sessions from all homes that it serves. Above this, it opens or accepts no more.
   */
  sessionsMax: 100_000,
  /**
   * Maximum number of ended sessions that a partition remembers. Each needs about 70 bytes. Above
   * this, it serves no new sessions. They are remembered for 10 minutes (S3), so up to 800 sessions
   * can end per second.
   */
  endedSessionsMax: 500_000,
  /** How long the result of a request without a session is stored, in ms (semantics 4.16). */
  requestResultMs: 300_000,
  /**
   * Maximum size of such results in a partition, in bytes (semantics 4.16). Enough for about
   * 100,000 writes.
   */
  requestResultBytesMax: 8_388_608,
  /**
   * Results that are younger than this, in ms, can use four times as much. The SDK resends a write without
   * a session for 100 s, and a node for another 10 s (thresholds.md).
   */
  requestResultYoungMs: 120_000,
  /** Maximum size of the events that a partition keeps, in bytes (semantics 8.8). 0 keeps none. */
  eventBytesMax: 8_388_608,
  /** How long a partition keeps events, in ms (semantics 8.8). 0 keeps none. */
  eventAgeMs: 600_000,
  /**
   * Tuples of at least this size are large, in bytes: a node can move them to files. Smaller ones would
   * free little memory.
   */
  largeBytesMin: 1_024,
  /** A block of a history is closed at this size, in bytes. A search reads it in about 1 ms. */
  doneBlockBytes: 131_072,
  // Limits that only the leader checks.

  /**
   * The size of a reserve, which workers can add to a node after its memory or disk has become full, in bytes
   * (semantics 10.4). Two of the largest results fit, and the disk's reserve is many times larger.
   */
  workReserveBytes: 8_388_608,
  /** Maximum number of calls in a partition whose results wait for other partitions. */
  deliveryWaitersMax: 200_000,
  /** Replaces `sessionsMax` at a home while the memory is full. Not 0, because workers need sessions to drain it. */
  sessionsFullMax: 2_000,
  /**
   * How much work a leader's indexes can add to one log entry, in the unit of `comparedBytesMax`. This is
   * enough for 1,000 small tuples in four indexes. Other updates follow in slices.
   */
  indexUpkeepBytesMax: 2_097_152,
  /** With fewer ready tuples in a space, an index costs more than it saves. */
  tupleIndexRowsMin: 64,
  /**
   * How many rows the searches of a partition check in one step. This takes 0.2 ms, and can happen
   * twice per turn in each partition.
   */
  searchSliceRows: 1_000,
  /**
   * How many bytes of lists, records and other long values a leader compares for one message, log
   * entry or step of a flush. A tuple counts as at least 64, and so does a waiting call that it is compared with.
   * This takes 10 to 20 ms. Searches that need more continue in slices. It also limits how many tuples
   * the woken reads get at once (`answerRowBytes`).
   */
  comparedBytesMax: 4_194_304,
} as const;

/** The type of `limits`. Tests can set lower values for a partition and its leader. */
export type StateLimits = { readonly [name in keyof typeof limits]: number };

assert(limits.batchBytesMax < logPayloadBytesMax, 'a batch must fit into an entry');
assert(
  logPayloadBytesMax < limits.sessionBytesMax,
  'a session must have room for any single result',
);
assert(
  limits.requestResultMs <= limits.endedMarkMs,
  'ended sessions must be remembered longer than results',
);

/**
 * Maximum size of the tuples and templates in open calls, in bytes. If all calls are for one
 * partition, its next leader must receive all of this. A call to every partition counts once here,
 * so resending such calls can need more. They then wait until there is room (`LeaderChanges`).
 */
export const openBytesMax: number = 128 * mebibyte;
/** Approximate memory of a tuple without its content, in bytes. */
export const tupleOverheadBytes = 140;
/** Maximum number of changes of a transaction, and of tuples that a job waits for (semantics 5.6, 15.11). */
export const resultsMax = 10_000;
/**
 * Maximum size of the tuples in an answer, in bytes. Below the limit for messages, which leaves
 * room for other fields.
 */
export const answerTupleBytesMax: number = 3.25 * mebibyte;
/** A read without a limit asks for one tuple more than an answer can have, and fails if it finds that many. */
export const readMax: number = manyMax + 1;
/** Maximum lease of a session, in ms (semantics 4.5). */
export const sessionLeaseMsMax = 3_600_000;
/** Maximum length of a request id, in bytes (semantics 4.16). */
export const requestIdBytesMax = 64;
/** Size of the hash that identifies the user of a request id, in bytes. */
export const requestUserBytes = 8;
/** Maximum number of events in a message of a notify stream. */
export const notifyEventsMax = 500;
/**
 * Maximum size of a message of a notify stream, and of the events that a stream buffers, in bytes.
 */
export const notifyMessageBytes: number = 256 * kibibyte;

/** gRPC's limit for messages, in bytes. Larger than ours, so that clients get our error, which explains more. */
export const grpcMessageBytesMax: number = sharedLimits.messageBytesMax + 64 * kibibyte;
/** Maximum number of client connections per node. */
export const connectionsMax = 4_096;
/**
 * Maximum pause of an Exchange, or of a batch of resent calls, while a partition is overloaded, in
 * ms. Long enough for the partition to handle half an inbox. Only a quarter of the shortest lease,
 * because keep-alives of sessions wait behind it.
 */
export const backPressureMsMax = 250;
/** How often the node checks whether such a pause can end, in ms. */
export const holdPollMs = 5;
/**
 * Options of grpc-js that detect broken connections: after this long without data it sends a ping,
 * which the other side must answer within the timeout.
 */
export const keepalive = {
  'grpc.keepalive_time_ms': 10_000,
  'grpc.keepalive_timeout_ms': 5_000,
} as const;

assert(manyMax <= limits.batchTuplesMax, 'a call must need only one entry per partition');

/** Maximum number of named readers in a space. Each event of the space is compared with all of them. */
export const readersMax = 64;

/** Maximum number of wait queues in a listing, and of the waiters that each one shows. */
export const listedQueuesMax = 100;
export const listedWaitersMax = 10;
/** A listing leaves out larger templates and tuples, in bytes. V8 would not hash them either. */
export const listedBytesMax = 4_096;
/** Maximum size of a named reader's template, in bytes. Every partition stores it. */
export const readerTemplateBytesMax: number = 4 * kibibyte;

/**
 * A new leader counts at most this much time since the last timestamp as an outage, in ms: a long
 * weekend. More is probably a wrong date, which would end leases and remove histories. A single
 * server can be off for longer, so it counts more unless told otherwise.
 */
export const outageMsMax: number = 4 * 24 * 3_600_000;

/** Clocks that differ by more than this many ms are wrong (semantics 4.33). Replicas must agree on it. */
export const skewMsMax = 30_000;

/** Maximum size of the text that names the client of a claim, in bytes. */
export const workerBytesMax = 256;

/** The age of a transaction is its start in ms times this, plus a random number. See `id` in tuplet.v1.Transaction. */
export const agesPerMs = 1_024;

/** A waiter can need this many tuples: those of one verb, and those that its transaction has taken before. */
export const neededMax: number = 2 * resultsMax;

/** A waiter keeps its turn at this many strict needs while it waits for another one. */
export const keptNeedsMax = 7;
