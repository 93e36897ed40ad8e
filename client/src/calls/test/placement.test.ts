import { Layout, Routing } from '@tuplet/proto';
import type { CallRequestInit } from '@tuplet/proto/contract';
import test from 'ava';
import { t as formal, PreparedTemplate } from '../../tuples/template.ts';
import { Placement } from '../placement.ts';
import { tupleBytes } from '../request-fields.ts';

const placement = new Placement(new Layout({ id: 1, routing: new Routing('jobs') }, 16, []));
const pinned = new PreparedTemplate(['job', 7, formal.any]).encode();
const open = new PreparedTemplate([formal.any, formal.any, formal.any]).encode();
const tuple = tupleBytes(['job', 7, 'x']);
const other = tupleBytes(['other', 8, 'x']);
const idOf11 = 11 * 2 ** 44 + 5;

const placeOf = (request: CallRequestInit): number => placement.partitionOf(request);

test('a tuple, a pinned template and an id each determine one partition, in every call', (t) => {
  const place = placeOf({ kind: 'write', value: { tuple } });
  t.true(place >= 1 && place <= 16);
  t.not(
    placeOf({ kind: 'write', value: { tuple: other } }),
    place,
    'the two tuples need different places for this test',
  );
  for (const kind of ['take', 'read', 'takeMany', 'readMany', 'count', 'increment'] as const)
    t.is(placeOf({ kind, value: { template: pinned } }), place);
  t.is(placeOf({ kind: 'replace', value: { target: { kind: 'template', value: pinned } } }), place);
  t.is(placeOf({ kind: 'writeIfAbsent', value: { tuple, absent: pinned } }), place);
  const items = [{ tuple }, { tuple: other }];
  t.is(placeOf({ kind: 'writeMany', value: { items } }), place, 'the first tuple decides');
  for (const kind of ['renew', 'cancel'] as const)
    t.is(placeOf({ kind, value: { tupleId: idOf11 } }), 11);
  const claim = { tupleId: idOf11, revision: 9 };
  t.is(placeOf({ kind: 'settleMany', value: { items: [{ claim }] } }), 11);
  t.is(placeOf({ kind: 'watchClaim', value: { claim } }), 11);
  t.is(placeOf({ kind: 'replace', value: { target: { kind: 'version', value: claim } } }), 11);
});

test('a template that is unpinned or not understood determines no partition', (t) => {
  t.is(placeOf({ kind: 'take', value: { template: open } }), 0);
  t.is(placeOf({ kind: 'take', value: { template: Uint8Array.of(0xff) } }), 0);
  t.is(placeOf({ kind: 'count', value: { template: null } }), 0);
  t.is(placeOf({ kind: 'writeMany', value: { items: [] } }), 0);
});
