import { Layout, Routing } from '@tuplet/proto';
import type { CallRequestInit, ChangeInit } from '@tuplet/proto/contract';
import test from 'ava';
import { tupleBytes } from '../../calls/request-fields.ts';
import { toComplete, toDelete, toIncrement, toPut, toWrites } from '../../transactions/changes.ts';
import { t as formal, PreparedTemplate } from '../../tuples/template.ts';
import { Placement } from '../partition-of-request.ts';

const placement = new Placement(new Layout({ id: 1, routing: new Routing('jobs', true) }, 16, []));
const pinned = new PreparedTemplate(['job', 7, formal.any]).encode();
const open = new PreparedTemplate([formal.any, formal.any, formal.any]).encode();
const tuple = tupleBytes(['job', 7, 'x']);
const other = tupleBytes(['other', 8, 'x']);
const idOf11 = 2 ** 44 + 5 * 256 + 11;

const placeOf = (request: CallRequestInit): number => placement.partitionOf(request);

test('a tuple, a pinned template and an id each determine one partition, in every call', (t) => {
  const place = placeOf({ kind: 'write', value: { items: [{ tuple }] } });
  t.true(place >= 1 && place <= 16);
  t.not(
    placeOf({ kind: 'write', value: { items: [{ tuple: other }] } }),
    place,
    'the two tuples need different places for this test',
  );
  for (const kind of ['take', 'read', 'count'] as const)
    t.is(placeOf({ kind, value: { template: pinned } }), place);
  const items = [{ tuple }, { tuple: other }];
  t.is(placeOf({ kind: 'write', value: { items } }), place, 'the first tuple decides');
  for (const kind of ['renew', 'cancel'] as const)
    t.is(placeOf({ kind, value: { tupleId: idOf11 } }), 11);
  const claim = { tupleId: idOf11, revision: 9 };
  t.is(placeOf({ kind: 'settle', value: { settlement: { claim } } }), 11);
  t.is(placeOf({ kind: 'watchClaim', value: { claim } }), 11);
});

test('a commit goes to the partition of its last change', (t) => {
  const commitOf = (...changes: readonly ChangeInit[]): number =>
    placeOf({ kind: 'commit', value: { transaction: { changes } } });
  const place = placeOf({ kind: 'write', value: { items: [{ tuple }] } });
  const complete = toComplete({ id: idOf11, token: 9 });
  const fields = ['job', 7, 'x'];
  for (const change of [
    ...toWrites([fields]),
    toPut(fields),
    toDelete('job', 7),
    toIncrement(fields, 1, 1),
  ])
    t.is(commitOf(complete, change), place, change.kind?.kind);
  t.is(commitOf(complete), 11);
  t.is(commitOf(), 0);
});

test('a template that is unpinned or not understood determines no partition', (t) => {
  t.is(placeOf({ kind: 'take', value: { template: open } }), 0);
  t.is(placeOf({ kind: 'take', value: { template: Uint8Array.of(0xff) } }), 0);
  t.is(placeOf({ kind: 'count', value: { template: null } }), 0);
  t.is(placeOf({ kind: 'write', value: { items: [] } }), 0);
});
