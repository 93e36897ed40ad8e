/** The requests to a server that was started with the probe, sent over Node's IPC channel. */
export type ProbeRequest =
  /** Collect all garbage and report the memory in use. */
  | { readonly kind: 'memory' }
  /** Start measuring turns and slices from zero. */
  | { readonly kind: 'begin-turns' }
  /** Report the measurements since then. */
  | { readonly kind: 'turns' }
  /** Report how many snapshots were started and completed. */
  | { readonly kind: 'snapshots' }
  /** Report the totals of the node's work. */
  | { readonly kind: 'work' }
  /** Report the function calls since the last such request. */
  | { readonly kind: 'calls' };

/** The answer to each kind of request. */
export interface ProbeAnswers {
  readonly memory: MemoryReport;
  readonly 'begin-turns': null;
  readonly turns: TurnReport;
  readonly snapshots: SnapshotReport;
  readonly work: WorkCounts;
  readonly calls: FunctionCalls;
}

/** A request or an answer, with the number that connects them. */
export interface Numbered<Body> {
  readonly number: number;
  readonly body: Body;
}

/** Memory in bytes after a forced garbage collection. */
export interface MemoryReport {
  /** Resident pages, from /proc/self/statm. */
  readonly rss: number;
  readonly heapUsed: number;
  readonly heapTotal: number;
  /** Memory of array buffers, outside the heap. */
  readonly arrayBuffers: number;
  /** All external memory that the heap knows, including array buffers. */
  readonly external: number;
}

/** Snapshots of partitions. */
export interface SnapshotReport {
  readonly begun: number;
  readonly ended: number;
  /** Number of partitions with at least one completed snapshot. */
  readonly partitions: number;
}

/** The work of a node. */
export interface WorkCounts {
  /** Log entries that it has appended, as a leader or follower. */
  readonly entries: number;
  /** Size of their payloads. */
  readonly entryBytes: number;
  /** Synchronous writes of the log. */
  readonly diskWrites: number;
  /** Messages that it has sent to other nodes. */
  readonly peerMessages: number;
  /** Turns of its main loop. */
  readonly turns: number;
  /** How often one of its threads woke up. */
  readonly wakeUps: number;
  /** Bytes that it has allocated on the JavaScript heap. */
  readonly allocatedBytes: number;
}

/** Calls of JavaScript functions. */
export interface FunctionCalls {
  /** In Tuplet's code. */
  readonly ownCalls: number;
  /** In Node.js and in dependencies. */
  readonly libraryCalls: number;
}

/** One measured run of code. */
export interface LongRun {
  readonly kind: RunKind;
  /** CPU milliseconds of the thread, including garbage collection. */
  readonly cpuMs: number;
  /** Milliseconds of wall-clock time in which garbage collection paused it. */
  readonly collectionMs: number;
  readonly wallMs: number;
}

/** A pause of the garbage collector, in milliseconds. */
export interface Collections {
  readonly count: number;
  readonly totalMs: number;
  readonly maxMs: number;
}

/**
 * `turn`: a turn of the node's main loop. `tick`: a timer, including the turns in it. `cut` and
 * `slice`: the start and the pieces of a snapshot.
 */
export type RunKind = 'turn' | 'tick' | 'cut' | 'slice';

/** The results of a measurement. */
export interface TurnReport {
  readonly counts: { readonly [Kind in RunKind]: number };
  /** Runs of at least 10 ms of CPU time, including garbage collection. */
  readonly long: readonly LongRun[];
  /** CPU milliseconds of the longest run, without garbage collection. */
  readonly longestMs: number;
  /** Garbage collections by kind: `scavenge`, `mark-compact`, `incremental`, `weak-callbacks`. */
  readonly collections: { readonly [kind: string]: Collections };
}

/** A run with at least this many CPU milliseconds is long. */
export const longRunMs = 10;
