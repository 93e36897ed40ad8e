import { encodeTemplate, encodeTuple, type MatcherSpec, type Value } from '@tuplet/proto';
import { Operation, type SpaceReference, type TupletError } from '../src/engine/index.ts';
import type { CallName, Responses } from '../src/engine/operation.ts';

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
  decodes: () => void = () => {};
  onTold: () => void = () => {};
  /** Received tuples that may be delivered again. */
  unconfirmedIds: readonly number[] = [];
  #ids: readonly number[] = [];

  override read(response: Responses[CallName]): undefined {
    this.decodes();
    if (this.effect === 'writes') return;
    this.#ids = (response as Responses['take']).found.map(({ tupleId }) => tupleId);
  }

  override succeed(): void {
    if (this.effect === 'writes') this.#tell({ kind: 'written' });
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
    name: 'write',
    space: testSpace,
    request: { items: [{ tuple: encodeTuple(fields) }] },
    waitMs: 0,
    timeoutMs,
  });
}

/** A read, take or claim of a tuple with this tag and any second field. */
export function asking(
  name: 'read' | 'take' | 'claim',
  tag: string,
  times: { readonly waitMs?: number; readonly timeoutMs?: number } = {},
  space: SpaceReference = testSpace,
): TestOperation {
  const matchers: MatcherSpec[] = [{ kind: 'actual', value: tag }, { kind: 'any' }];
  return new TestOperation({
    name: name === 'read' ? name : 'take',
    space,
    request: {
      template: encodeTemplate([{ matchers }]),
      claimOptions: name === 'claim' ? {} : null,
    },
    waitMs: times.waitMs ?? Number.POSITIVE_INFINITY,
    timeoutMs: times.timeoutMs ?? Number.POSITIVE_INFINITY,
  });
}
