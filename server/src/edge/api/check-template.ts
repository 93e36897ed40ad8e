/** Checks the templates of Notify and SearchHistory against named fields, which only leaders know. */

import { fieldChecks, isMismatch } from '../../node/calls/router/procedures/check-fields.ts';
import type { SpaceRef } from '../../node/calls/router/requests/request.ts';
import type { Router } from '../../node/calls/router/router.ts';
import { type Failure, isFailure } from '../../schema/failure.ts';

/** Calls `done` with the mismatch, or with undefined, also if no leader answers. */
export type CheckTemplate = (
  space: SpaceRef,
  template: Uint8Array | undefined,
  done: (mismatch: Failure | undefined) => void,
) => void;

export function templateChecker(router: Pick<Router, 'spaces' | 'call'>): CheckTemplate {
  return (ref, template, done) => {
    const space = router.spaces.resolve(ref);
    const [check] = isFailure(space) ? [] : fieldChecks(space, template);
    if (check === undefined) done(undefined);
    else router.call(check, (answer) => done(isMismatch(answer) ? answer : undefined));
  };
}
