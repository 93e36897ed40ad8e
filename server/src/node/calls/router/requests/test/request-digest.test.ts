import { encodeTemplate, encodeTuple, type MatcherSpec } from '@tuplet/proto';
import test from 'ava';
import { digestOf } from '../request-digest.ts';

const write = (...fields: readonly (string | number)[]) => ({ tuple: encodeTuple(fields) });

/** The same bytes with the entries `a` and `b` exchanged, as Go's encoder may send them. */
function exchanged(encoded: Uint8Array): Uint8Array {
  // An entry begins with its tag and length, and the tag and length of its key.
  const [a = 0, b = 0] = ['a', 'b'].map((key) => encoded.indexOf(key.charCodeAt(0)) - 4);
  const parts = [encoded.subarray(0, a), encoded.subarray(b), encoded.subarray(a, b)];
  return Uint8Array.from(Buffer.concat(parts));
}

test('the digest of a request is fixed, because retries cross upgrades', (t) => {
  t.is(digestOf({ kind: 'write', value: { items: [write('job', 1)] } }), 1_513_334_894_327_210);
});

test('the wait, the trace, the name of the space and unset fields do not count', (t) => {
  const changes = [write('job', 1)];
  const retry = {
    space: 'jobs',
    wait: { seconds: 3 },
    transaction: { id: 7, conflicts: 1, changes, checks: [], trace: { traceparent: '00' } },
    awaitConflict: false,
  };
  t.is(digestOf(retry), digestOf({ transaction: { changes } }));
});

test('each other difference counts', (t) => {
  const requests = [
    { items: [write('job', 1)] },
    { items: [write('job', 2)] },
    { items: [write('job', 1), write('job', 2)] },
    { items: [write('job', 2), write('job', 1)] },
    { items: [{ ...write('job', 1), lease: { seconds: 1 } }] },
    { items: [{ ...write('job', 1), delay: { seconds: 1 } }] },
    { items: [{ ...write('job', 1), delay: { seconds: 0 } }] },
    { items: [{ ...write('job', 1), delay: { seconds: 0 } }], checks: [Uint8Array.of(1)] },
  ];
  t.is(new Set(requests.map(digestOf)).size, requests.length);
});

test('the order in which a record is encoded does not count', (t) => {
  const tuple = encodeTuple(['x', new Map(Object.entries({ a: 1, b: 2 }))]);
  t.notDeepEqual(exchanged(tuple), tuple);
  t.is(digestOf({ tuple: exchanged(tuple) }), digestOf({ tuple }));

  const templateWith = (b: number): Uint8Array => {
    const actual = (value: number): MatcherSpec => ({ kind: 'actual', value });
    const entries = new Map(Object.entries({ a: actual(1), b: actual(b) }));
    return encodeTemplate([{ matchers: [{ kind: 'record', entries }] }]);
  };
  const digest = digestOf({ template: templateWith(2) });
  t.is(digestOf({ template: exchanged(templateWith(2)) }), digest);
  t.not(digestOf({ template: templateWith(3) }), digest);
});
