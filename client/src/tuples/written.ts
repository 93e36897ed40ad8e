/** What a caller learns about a tuple that it has written. */
import type { Timestamp } from '@tuplet/proto';

/** The result of a write. */
export interface Written {
  /** Id of the tuple. It contains the partition and is never reused. */
  readonly id: number;
  readonly partition: number;
  /** Position of the write in the partition's log. */
  readonly revision: number;
  /** When the tuple expires. Undefined if never. */
  readonly leaseEnd: Timestamp | undefined;
}
