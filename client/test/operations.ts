import { encodeTemplate, encodeTuple, type MatcherSpec, type Value } from '@tuplet/proto';
import type { OperationName } from '../src/engine/calls.ts';
import {
  callKinds,
  type Decoded,
  Operation,
  type SpaceReference,
  type TupletError,
} from '../src/engine/index.ts';
import { nothingHanded } from '../src/engine/operation.ts';
import { fieldsOf, numberIn } from './exchange-codec.ts';

/** A space that never changes. */
export const testSpace: SpaceReference = {
  reference: { name: 'test' },
  refresh: (done) => done(undefined),
  partitionOf: () => 0,
};

/** The result that an operation reported. */
export type Told =
  | { readonly kind: 'waiting' }
  | { readonly kind: 'found'; readonly ids: readonly number[] }
  | { readonly kind: 'nothing' }
  | { readonly kind: 'written' }
  | { readonly kind: 'failed'; readonly error: TupletError };

/** An operation that remembers its result, and fails the test if it gets two. */
export class TestOperation extends Operation {
  told: Told = { kind: 'waiting' };
  /** Decodes the answer; throws if the test wants it to be unreadable. */
  decodes: (bytes: Uint8Array) => void = () => {};
  onTold: () => void = () => {};
  /** Received tuples that may be delivered again. */
  unconfirmedIds: readonly number[] = [];
  #ids: readonly number[] = [];

  override decode(bytes: Uint8Array, start: number, end: number): Decoded {
    const content = bytes.slice(start, end);
    this.decodes(content);
    const fields = fieldsOf(content);
    if (!this.kind.canWait) return nothingHanded;
    if (numberIn(fields, 1) === 3) return 'cancelled';
    this.#ids = (fields.get(2) ?? []).map((each) =>
      numberIn(fieldsOf(typeof each === 'number' ? new Uint8Array() : each), 2),
    );
    return this.kind.handsOver ? this.#ids : nothingHanded;
  }

  override succeed(): void {
    if (!this.kind.canWait) this.#tell({ kind: 'written' });
    else if (this.#ids.length === 0) this.#tell({ kind: 'nothing' });
    else this.#tell({ kind: 'found', ids: this.#ids });
  }

  override unconfirmed(tupleIds: readonly number[]): void {
    this.unconfirmedIds = [...tupleIds];
  }

  override fail(error: TupletError): void {
    this.#tell({ kind: 'failed', error });
  }

  #tell(told: Told): void {
    if (this.told.kind !== 'waiting') throw new Error(`told ${told.kind} after ${this.told.kind}`);
    this.told = told;
    this.onTold();
  }

  /** The reason of its failure. */
  get reason(): string | undefined {
    return this.told.kind === 'failed' ? this.told.error.reason : undefined;
  }
}

/** A write of a tuple. */
export function writing(fields: readonly Value[], timeoutMs: number = 30_000): TestOperation {
  return new TestOperation({
    kind: callKinds.write,
    space: testSpace,
    request: { kind: 'write', value: { tuple: encodeTuple(fields) } },
    waitMs: 0,
    timeoutMs,
  });
}

/** A read, take or claim of a tuple with this tag and any second field. */
export function asking(
  name: OperationName & ('read' | 'take' | 'claim'),
  tag: string,
  times: { readonly waitMs?: number; readonly timeoutMs?: number } = {},
  space: SpaceReference = testSpace,
): TestOperation {
  const matchers: MatcherSpec[] = [{ kind: 'actual', value: tag }, { kind: 'any' }];
  return new TestOperation({
    kind: callKinds[name],
    space,
    request: {
      kind: name === 'read' ? name : 'take',
      value: { template: encodeTemplate([{ matchers }]) },
    },
    waitMs: times.waitMs ?? Number.POSITIVE_INFINITY,
    timeoutMs: times.timeoutMs ?? Number.POSITIVE_INFINITY,
  });
}
