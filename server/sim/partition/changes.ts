/** Whether a group has `reduced` the copies of its tuples, or all are `kept` because a file is damaged. */
export type Copies = 'untouched' | 'reduced' | 'kept';

/** Changes the membership of a cluster's groups while it works. */
export interface Changes {
  /** Makes one change somewhere, if one is possible now. */
  change(): void;
  /** Deletes replicas that are no longer needed; called regularly. */
  bury(): void;
  /** Completes changes that wait for an operator; called at the end of a run. */
  finish(): void;
  /**
   * Call it before a file is damaged, and only continue if it returns true: then no group has given up a
   * copy of its tuples, and none will. Otherwise the damaged copy could be the last one.
   */
  keepCopies(): boolean;
  /** Whether a group may ever have had only one voter. */
  readonly hasShrunk: boolean;
}
