import type { GroupId, LogIndex, PartitionId, SessionId, Term } from '../../../base/ids.ts';
import type { Role } from '../../../core/raft/state.ts';
import type { Full } from '../../../schema/gen/coordination.ts';

/** Events of a host for the debug log. */
export type HostEvent =
  | {
      /** A replica on this node has a new role or a new leader. */
      readonly kind: 'role';
      readonly group: GroupId;
      readonly role: Role;
      /** Id of the leading replica. 0 if unknown. */
      readonly lead: number;
      readonly term: Term;
    }
  | {
      /** Another node has other data of this group: one of the two has lost acknowledged writes. */
      readonly kind: 'contradiction';
      readonly group: GroupId;
    }
  | {
      /** The leader has sent an entry that this version cannot read. */
      readonly kind: 'unreadable';
      readonly group: GroupId;
      readonly message: string;
    }
  | {
      /** A file is damaged. The event is repeated until it is repaired. */
      readonly kind: 'damage';
      readonly message: string;
    }
  | {
      /** Tuples or finished jobs are lost, because no replica has an intact copy. */
      readonly kind: 'loss';
      readonly of: 'tuple' | 'history';
      readonly message: string;
    }
  | {
      /** The leader on this node has rejected a split, or its own merge. */
      readonly kind: 'change-failed';
      readonly change: 'split' | 'close';
      readonly partition: PartitionId;
      readonly why: string;
    }
  /** A former leader has gone back to its snapshot at this index, because it had applied entries that were not committed. */
  | { readonly kind: 'rewound'; readonly group: GroupId; readonly index: LogIndex }
  | {
      readonly kind: 'snapshot-cut';
      readonly group: GroupId;
      readonly index: LogIndex;
      readonly bytes: number;
      readonly tookMs: number;
    }
  | {
      readonly kind: 'snapshot-sent';
      readonly group: GroupId;
      /** Id of the replica that gets it. */
      readonly to: number;
      readonly bytes: number;
      readonly isLost: boolean;
    }
  | {
      /** The node begins to reject writes. */
      readonly kind: 'full';
      readonly full: Full;
    }
  | {
      /** A sync of the log took long. */
      readonly kind: 'slow-sync';
      readonly tookMs: number;
    }
  | {
      readonly kind: 'session-ended';
      readonly partition: PartitionId;
      readonly session: SessionId;
      /** Name of the client, or empty. */
      readonly client: string;
    };
