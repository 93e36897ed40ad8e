/** What only a server knows, for commands of the package `tools`. */
import { NotifyRequest } from '@tuplet/proto/contract';
import type { ServerChecks } from '@tuplet/tools/apply/changes';
import type { OriginOf } from '@tuplet/tools/mirror/space-mirror';
import { spaceNameProblem, spaceSettingsProblem } from '../core/cluster/space-checks.ts';
import { accessProblem } from '../edge/access/users-and-roles.ts';
import { decodeCursor } from '../node/notify/cursor.ts';

/** `tuplet apply` checks the whole file before it changes anything. */
export const serverChecks: ServerChecks = {
  space: (name, settings) =>
    (spaceNameProblem(name, 'name') ?? spaceSettingsProblem(settings))?.message,
  access: (access) => accessProblem(access)?.message,
};

/** `tuplet mirror` must not replace the copy of another space. */
export const originOf: OriginOf = (position) => {
  const { from } = NotifyRequest.decode(Buffer.from(position, 'base64url'));
  const cursor = from?.kind === 'cursor' ? decodeCursor(from.value) : undefined;
  return cursor && `${cursor.clusterId}/${cursor.space}`;
};
