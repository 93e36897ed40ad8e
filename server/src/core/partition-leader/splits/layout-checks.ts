/** Which messages of routers a split can affect. */
import type { ToLeader } from '../../../schema/gen/coordination.ts';

/** Y4: whether the layout has decided the receiver of a message. The others continue a call, or go to a session's home. */
export function dependsOnLayout(message: ToLeader): boolean {
  switch (message.kind) {
    case 'end-wait':
    case 'withdraw':
    case 'cancel-read':
    case 'end-reads':
    case 'validate':
    case 'accept':
    case 'decline':
    case 'open-session':
    case 'keep-session':
    case 'close-session':
      return false;
    default:
      return true;
  }
}
