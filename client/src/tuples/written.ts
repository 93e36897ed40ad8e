/** What a caller learns about a tuple that it has written. */
import type { Timestamp } from '@tuplet/proto';

/** The result of a write. */
export interface Written {
  /** The id of the tuple, which is never reused. */
  readonly id: number;
  /** Increases with each change or claim of the tuple. */
  readonly revision: number;
  /** When the tuple expires. Undefined if never. */
  readonly leaseEnd: Timestamp | undefined;
}
