/** Which messages of routers a split can affect. */
import type { SpaceId } from '../../../base/ids.ts';
import type { Prepare, Query, RequestedPart, ToLeader } from '../../../schema/gen/coordination.ts';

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

/** The templates of a message, if the call is only correct with all their matches in one partition. */
export function templatesForOnePartition(
  message: ToLeader | Prepare,
): readonly Pick<Query, 'space' | 'template'>[] {
  if (message.kind === 'take' || message.kind === 'read')
    return message.query.min > 1 ? [message.query] : [];
  if (message.kind === 'prepare') return incrementsIn(message.space, message.part);
  if (message.kind !== 'mutate' || message.change.kind !== 'commit') return [];
  return incrementsIn(message.change.space, message.change.parts[0]);
}

function incrementsIn(
  space: SpaceId,
  part: RequestedPart | undefined,
): Pick<Query, 'space' | 'template'>[] {
  return (
    part?.changes.flatMap(({ action }) =>
      action.kind === 'increment' ? { space, template: action.template } : [],
    ) ?? []
  );
}
