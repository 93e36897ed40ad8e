import test from 'ava';
import type { ToLeader } from '../../../../schema/gen/coordination.ts';
import type { Family } from '../../../partition/splits/family.ts';
import { hasMoved } from '../layout-checks.ts';

test('A3: the leader of a new child learns of a failed step, although its router has an older map', (t) => {
  const child = { layout: 2 } as Family;
  const isSentBack = (kind: ToLeader['kind']): boolean =>
    hasMoved(child, { kind, layout: 1 } as ToLeader);
  t.deepEqual([isSentBack('read'), isSentBack('step-failed')], [true, false]);
});
