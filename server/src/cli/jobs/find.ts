/** Finds jobs: some that match, one by its id, or all with a certain failure or age. */
import {
  type Client,
  metaOf,
  type ReadOptions,
  type Space,
  type Template,
  type TupleMeta,
  type TupleState,
  TupletError,
  t,
} from '@tuplet/client';
import type { OrderOptions } from '@tuplet/client/internal';
import { manyMax } from '@tuplet/proto';
import { defined } from '../../base/defined.ts';
import { type Tuple, tupleStates } from '../language/output.ts';

interface Some {
  readonly tuples: readonly Tuple[];
  /** Whether there are no others. */
  readonly isAll: boolean;
}

/** Reads up to 1,000 tuples. Reads fewer if they are too large for one response. */
export function readSome(
  space: Space,
  template: Template,
  ...states: readonly TupleState[]
): Promise<Some> {
  return readSomeWith(space, template, { states });
}

/** Like `readSome`, with all options. */
export async function readSomeWith(
  space: Space,
  template: Template,
  options: ReadOptions & OrderOptions & { readonly limit?: number },
): Promise<Some> {
  for (let max = Math.min(manyMax, options.limit ?? manyMax); ; max = Math.ceil(max / 10)) {
    try {
      const tuples = (await space.readMany(template, {
        ...options,
        limit: max,
      })) as readonly Tuple[];
      return { tuples, isAll: tuples.length < max };
    } catch (error) {
      const isTooLarge = error instanceof TupletError && error.reason === 'REQUEST_TOO_LARGE';
      if (!isTooLarge || max === 1) throw error;
    }
  }
}

/** All matches. A few are found by an index, while a list makes the servers read the whole space. */
export async function* readAll(
  space: Space,
  template: Template,
  states: readonly TupleState[],
  failed = false,
): AsyncGenerator<Tuple> {
  const options = { states, ...(failed && { failed }) };
  const { tuples, isAll } = await readSomeWith(space, template, options);
  yield* isAll ? tuples : (space.readEach(template, options) as AsyncIterable<Tuple>);
}

/** The tuple with this id, in any state. */
export async function readById(space: Space, id: number): Promise<Tuple | undefined> {
  return (await space.readIfExists([t.rest], { id, states: tupleStates })) as Tuple | undefined;
}

/** Returns the names of the clients that have claimed these tuples, by session. */
export async function clientsOf(
  client: Pick<Client, 'admin'>,
  claims: readonly Tuple[],
): Promise<ReadonlyMap<number, string>> {
  const asked = new Set(claims.flatMap((tuple) => metaOf(tuple)?.job?.session ?? []));
  if (asked.size === 0) return new Map();
  try {
    const { sessions } = await client.admin.describeCluster({ sessions: [...asked] });
    return new Map(sessions.map(({ sessionId, name }) => [sessionId, name]));
  } catch (error) {
    // Reading the names needs the right to observe.
    if (error instanceof TupletError && error.definite) return new Map();
    throw error;
  }
}

/** When a tuple was written, in Unix ms. */
export function writtenMsOf(tuple: Tuple): number {
  return metaOf(tuple)?.writtenAt?.toMilliseconds() ?? 0;
}

/** A tuple in the version that was read. */
export type Version = Pick<TupleMeta, 'id' | 'revision' | 'state'>;

export type Action = 'redrive' | 'cancel' | 'delete';

/** False if the job is already ending, and no other run follows. */
export function isCancellable(job: TupleMeta['job']): boolean {
  return job?.ending === undefined || job.restartsAt !== undefined;
}

/** Retries, cancels or deletes these tuples, and returns how many. A tuple that has changed is not retried. */
export async function changeEach(
  space: Space,
  action: Action,
  tuples: readonly Version[],
  options: { readonly reason?: string; readonly retryInMs?: number },
): Promise<number> {
  const { reason, retryInMs } = options;
  let changed = 0;
  for (let at = 0; at < tuples.length; at += manyMax) {
    const changes = tuples.slice(at, at + manyMax).map(async (one) => {
      if (action === 'redrive') return space.jobs.redrive(one, defined({ retryInMs }));
      return space[action]({ id: one.id }, defined({ reason }));
    });
    changed += (await Promise.all(changes)).filter((count) => count > 0).length;
  }
  return changed;
}

/** Counts the matches in each state, or all tuples without a template. */
export async function countsOf(
  space: Space,
  template: Template | undefined,
): Promise<Readonly<Record<TupleState, number>>> {
  const counts = tupleStates.map(async (state) => {
    return [state, await space.count(template, { states: [state] })] as const;
  });
  return Object.fromEntries(await Promise.all(counts)) as Record<TupleState, number>;
}

/** A user can have the right to read, but not to notify or to observe. */
export function ifDenied<Instead>(instead: Instead): (error: unknown) => Instead {
  return (error) => {
    if (error instanceof TupletError && error.reason === 'PERMISSION_DENIED') return instead;
    throw error;
  };
}
