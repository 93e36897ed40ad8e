/** What a single node reports about itself and its partitions. */

/** A partition as the answering node sees it. */
export interface PartitionStatus {
  readonly partition: number;
  /** The term in which the node leads the partition. 0 if it does not. */
  readonly term: number;
  /** Position of the last applied entry in the partition's log. */
  readonly applied: number;
  /** Number of tuples that can be taken. */
  readonly ready: number;
  /** Number of tuples that were taken and not yet acknowledged. */
  readonly handed: number;
  /** Number of tuples that workers have claimed. */
  readonly claimed: number;
  /** Number of tuples that become ready later. */
  readonly delayed: number;
  /** Number of tuples that wait for an older one of their ordered group, or for a take limit. */
  readonly queued: number;
  /** Number of dead tuples. */
  readonly dead: number;
  /** Number of waiting calls. 0 if the node does not lead the partition. */
  readonly waiters: number;
  /** Number of sessions. 0 if the node does not lead the partition. */
  readonly sessions: number;
}

/** A node. */
export interface NodeDescription {
  /** Version of the server. */
  readonly version: string;
  readonly clusterId: string;
  /** Time since the node started to serve clients, in ms. */
  readonly uptimeMs: number;
  /** Number of messages that the node has sent to partition leaders on itself, since it started. */
  readonly sentHere: number;
  /**
   * Number of messages that the node has sent to partition leaders on other nodes, since it
   * started. The number stays low if clients connect to the leaders.
   */
  readonly sentElsewhere: number;
  readonly partitions: readonly PartitionStatus[];
}

/** A search for all ready tuples of a partition that match. A take ends it at the first match. */
export interface PartitionSearch {
  readonly partition: number;
  /** Number of ready tuples that match. */
  readonly matches: number;
  /** Number of ready tuples that were compared with the template. */
  readonly examined: number;
  /**
   * Positions of the fields by which an index found these tuples. Empty: no index was used. If a
   * template has several patterns, these are the fields of the first one.
   */
  readonly indexFields: readonly number[];
}
