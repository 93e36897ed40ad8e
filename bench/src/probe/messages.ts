/** The requests to a server that was started with the probe, sent over Node's IPC channel. */
export type ProbeRequest =
  /** Report the totals of the node's work. */
  | { readonly kind: 'work' }
  /** Report the function calls since the last such request. */
  | { readonly kind: 'calls' };

/** The answer to each kind of request. */
export interface ProbeAnswers {
  readonly work: WorkCounts;
  readonly calls: FunctionCalls;
}

/** A request or an answer, with the number that connects them. */
export interface Numbered<Body> {
  readonly number: number;
  readonly body: Body;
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
