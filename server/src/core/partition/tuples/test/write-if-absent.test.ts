import {
  compileTemplate,
  encodeTemplate,
  encodeTuple,
  isProblem,
  type MatcherSpec,
  type Value,
} from '@tuplet/proto';
import test from 'ava';
import { assert } from '../../../../base/assert.ts';
import { addressOf } from '../../../../base/file-address.ts';
import type { Slot } from '../../../../base/ids.ts';
import type { NewTuple } from '../../../../schema/gen/log.ts';
import { Driver, home } from '../../test/testing-driver.ts';

const any: MatcherSpec = { kind: 'any' };

function actual(value: Value): MatcherSpec {
  return { kind: 'actual', value };
}

function each(matcher: MatcherSpec): MatcherSpec {
  return { kind: 'list-of', matcher };
}

/**
 * Writes a tuple unless one of `count` equal tuples matches, which the leader has not compared. With
 * `onRead`, they are in files.
 */
function writeIfAbsent(
  alternatives: readonly (readonly MatcherSpec[])[],
  count: number,
  fields: readonly Value[],
  onRead?: () => void,
): string {
  const template = compileTemplate(encodeTemplate(alternatives.map((matchers) => ({ matchers }))));
  assert(!isProblem(template), 'the template is valid');
  const d = new Driver({ entryWorkMax: Number.POSITIVE_INFINITY });
  const write = { kind: 'write', operation: undefined, space: home, handOvers: [] } as const;
  const tuple: NewTuple = { slot: 0 as Slot, bytes: encodeTuple(fields), leaseMs: undefined };
  d.do({ ...write, tuples: new Array<NewTuple>(count).fill(tuple), absence: undefined });
  if (onRead !== undefined) {
    const { tuples, files } = d.state;
    const address = addressOf({ file: 1, offset: 0, length: 10, checksum: 0 });
    for (let counter = 1; counter <= count; counter += 1)
      tuples.moveOut(tuples.rowOfCounter(counter), address);
    const read = (): Uint8Array => {
      onRead();
      return tuple.bytes;
    };
    Object.assign(files, { read });
  }
  const absence = { template, since: 0, changing: [] };
  const outcome = d.do({ ...write, tuples: [tuple], absence });
  return outcome.kind === 'result' ? outcome.result.kind : outcome.kind;
}

test('a write-if-absent has no effect if it would have to compare more than 4 MiB', (t) => {
  const file = ['a', 'x'.repeat(300_000)];
  const prefix: MatcherSpec = { kind: 'prefix', prefix: 'y' };
  t.is(writeIfAbsent([[actual('a'), prefix]], 13, file), 'written');
  t.is(writeIfAbsent([[actual('a'), prefix]], 14, file), 'miss');
  t.is(
    writeIfAbsent([[actual('b'), any]], 14, file),
    'written',
    'the large field can have any value',
  );
  const list = ['a', new Array<number>(1_000).fill(1)];
  t.is(writeIfAbsent([[actual('a'), each(actual(2))]], 130, list), 'written');
  t.is(writeIfAbsent([[actual('a'), each(actual(2))]], 140, list), 'miss', 'a list costs more');
  const alternatives = new Array<MatcherSpec[]>(8).fill([actual('b')]);
  t.is(writeIfAbsent(alternatives, 48_000, ['a']), 'miss', 'each comparison costs something');
});

test('large tuples with another tag do not keep a write-if-absent from writing', (t) => {
  const file = ['file', new Map([['text', 'x'.repeat(1_000_000)]])];
  t.is(writeIfAbsent([[actual('lock'), actual('report')]], 5, file), 'written');
});

test('a write-if-absent reads tuples from files only if it must compare their large fields', (t) => {
  const file = ['a', 'x'.repeat(300_000)];
  const prefix: MatcherSpec = { kind: 'prefix', prefix: 'y' };
  let reads = 0;
  const inFiles = (...matchers: MatcherSpec[]): string =>
    writeIfAbsent([matchers], 14, file, () => {
      reads += 1;
    });
  t.is(inFiles(actual('b'), prefix), 'written');
  t.is(inFiles(actual('a'), any), 'unchanged');
  t.is(reads, 0);
  t.is(inFiles(actual('a'), prefix), 'miss', 'as if they were in memory');
});
