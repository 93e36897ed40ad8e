/** Which messages of routers a split can affect. */
import type { Template } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Change, ToLeader } from '../../../schema/gen/coordination.ts';

/** Y4: whether the layout has decided the receiver of a message. The others continue a call, or go to a session's home. */
export function dependsOnLayout(message: ToLeader): boolean {
  switch (message.kind) {
    case 'end-wait':
    case 'withdraw':
    case 'cancel-read':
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

/** The template of a message, if the call is only correct with all matches in one partition. */
export function templateForOnePartition(
  message: ToLeader,
): { readonly space: SpaceId; readonly template: Template } | undefined {
  if (message.kind === 'take' || message.kind === 'read')
    return message.query.min > 1 ? message.query : undefined;
  if (message.kind !== 'mutate') return undefined;
  const template = templateOf(message.change);
  return template && { space: message.change.space, template };
}

function templateOf(change: Change): Template | undefined {
  switch (change.kind) {
    case 'write':
      return change.replaces;
    case 'write-if-absent':
      return change.absent;
    case 'increment':
      return change.template;
    case 'replace':
      return change.target.kind === 'template' ? change.target.template : undefined;
    default:
      return undefined;
  }
}
