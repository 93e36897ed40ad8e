/** Which messages of routers a split or a merge can affect. */
import type { ToLeader } from '../../../schema/gen/coordination.ts';
import type { Family } from '../../partition/splits/family.ts';

/** Y4: whether the router must route a message again. A closed partition only erases the data of dropped spaces. */
export function hasMoved(family: Family, message: ToLeader): boolean {
  const isClosed = family.closing !== undefined && message.kind !== 'drop-space';
  return (family.layout > (message.layout ?? 0) || isClosed) && dependsOnLayout(message);
}

/** Whether the layout has decided the receiver of a message. The others continue a call, answer a leader, or go to a session's home. */
function dependsOnLayout(message: ToLeader): boolean {
  switch (message.kind) {
    case 'validate':
      return message.waits && message.place !== undefined;
    case 'end-wait':
    case 'withdraw':
    case 'cancel-read':
    case 'end-reads':
    case 'step-failed':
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
