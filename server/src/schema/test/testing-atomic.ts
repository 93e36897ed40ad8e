import { encodeTuple, encodeValue, type Value } from '@tuplet/proto';
import type { Slot, SpaceId } from '../../base/ids.ts';
import type { AtomicChange, Statement } from '../gen/log.ts';

/** A statement without options, apart from `more`. */
export function statement(
  action: Statement['action'],
  fields: readonly Value[],
  more: Partial<Statement> = {},
): Statement {
  const lists = { computed: [], set: [], ifAny: [], ifNone: [] };
  const unset = { range: undefined, leaseMs: undefined, revision: undefined, expectsAny: false };
  return { action, tuple: encodeTuple(fields), ...lists, ...unset, fields: 0, ...more };
}

const put: Statement = {
  action: 'put',
  tuple: encodeTuple(['job', 1, null]),
  computed: [{ field: 2, source: 'timestamp', value: undefined, statement: 0, copiedField: 0 }],
  range: undefined,
  set: [],
  leaseMs: 9,
  ifAny: [],
  ifNone: [],
  revision: 0,
  expectsAny: false,
  fields: 0,
};

const update: Statement = {
  action: 'update',
  tuple: encodeTuple(['job']),
  computed: [],
  range: { from: encodeValue(1), to: encodeValue('z'), isDescending: true, skip: 3, limit: 2 },
  set: [{ field: 2, source: 'copy', value: encodeValue(1), statement: 0, copiedField: 2 }],
  leaseMs: undefined,
  ifAny: [0],
  ifNone: [0],
  revision: undefined,
  expectsAny: true,
  fields: 3,
};

/** A change that uses each field of its messages, for the tests of codecs. */
export const atomicChange: AtomicChange = {
  kind: 'atomic',
  space: 1 as SpaceId,
  slot: 7 as Slot,
  statements: [put, update],
  tupleBytesMax: 1_024,
  isWork: true,
  growthMax: { tuples: 1, bytes: 20 },
  resultBytesMax: 99,
};
