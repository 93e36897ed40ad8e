/** `Space.view`: a local copy of all matching tuples that follows the changes of the space. */
import { isDeepStrictEqual } from 'node:util';
import { identityOfValue } from '@tuplet/proto';
import { type Checks, callChecks, checkedFunction } from '../base/options.ts';
import { clientClosed } from '../engine/client-errors.ts';
import { metaOf } from '../tuples/answers.ts';
import { mismatchOf } from '../tuples/named-fields.ts';
import { toStored, type Writable } from '../tuples/value.ts';
import type { EventKind, SyncKind } from './event.ts';
import type { Subscription } from './notify.ts';

/** Options of `view`. */
export interface ViewOptions<Tuple, Key> {
  /** Returns the key of a tuple, for `get`. Default: the id of the tuple. */
  readonly key?: (tuple: Tuple) => Key;
  /**
   * Called after each change. `tuple` is undefined if it was removed, and `old` if it is new. If this
   * function throws, the view ends.
   */
  readonly onChange?: (tuple: Tuple | undefined, old: Tuple | undefined) => void;
  /** Ends the view when it aborts. */
  readonly signal?: AbortSignal;
}

export const viewChecks: Checks<ViewOptions<never, unknown>> = {
  key: checkedFunction,
  onChange: checkedFunction,
  signal: callChecks.signal,
};

/**
 * A local copy of all matching tuples. Like `read`, it includes claimed, delayed, waiting and dead
 * tuples. Iterate over it with `for … of`.
 */
export interface View<Tuple, Key = number> extends Iterable<Tuple>, AsyncDisposable {
  /** The number of tuples. */
  readonly size: number;
  /** Returns the oldest tuple with this key. Lists, records, bytes and dates are compared by their contents. */
  get(key: Key): Tuple | undefined;
  /** Returns all tuples with this key, the oldest first. */
  getAll(key: Key): readonly Tuple[];
  /**
   * How old the copy can be, in ms: the time since the last message of a server. Up to 5,000 while the
   * client is connected and nothing changes.
   */
  readonly ageMs: number;
  /**
   * Resolves when the view has ended. Rejects if it cannot continue, for example because its space was
   * dropped. If your program does not handle the rejection, the process crashes.
   */
  readonly done: Promise<void>;
  /** Ends the view. It keeps its tuples, but they no longer change. */
  close(): Promise<void>;
}

/** After these events, the tuple is not in the space. */
const removals: ReadonlySet<string> = new Set([
  'taken',
  'expired',
  'cancelled',
  'deleted',
  'completed',
]);

/** Resolves with a view of these events when it is complete. */
export function followedView<Tuple, Key>(
  events: Subscription<Tuple, EventKind | SyncKind>,
  { key: keyOf = (tuple) => idOf(tuple) as Key, onChange }: ViewOptions<Tuple, Key>,
): Promise<View<Tuple, Key>> {
  const byId = new Map<number, Tuple>();
  /** The oldest tuple first. */
  const byKey = new Map<unknown, Tuple[]>();
  let isComplete = false;

  /** Stores the tuple with this id, or removes it. */
  function set(id: number, tuple: Tuple | undefined): void {
    const old = byId.get(id);
    if (old !== undefined) {
      const key = identityOf(keyOf(old));
      const others = byKey.get(key)?.filter((other) => other !== old) ?? [];
      if (others.length === 0) byKey.delete(key);
      else byKey.set(key, others);
      byId.delete(id);
    }
    if (tuple !== undefined) {
      const key = identityOf(keyOf(tuple));
      const tuples = byKey.get(key) ?? [];
      tuples.splice(tuples.findLastIndex((other) => idOf(other) < id) + 1, 0, tuple);
      byKey.set(key, tuples);
      byId.set(id, tuple);
    }
    // Compare contents: a claim changes only the revision.
    if (isComplete && onChange && !isSame(tuple, old)) onChange(tuple, old);
  }

  async function follow(onComplete: () => void): Promise<void> {
    /** After a restart: the tuples that did not come again. */
    let missing = new Set<number>();
    for await (const event of events) {
      if (event.kind === 'restarted') missing = new Set(byId.keys());
      else if (event.kind === 'synced') {
        for (const id of missing) set(id, undefined);
        missing.clear();
        isComplete = true;
        onComplete();
      } else {
        const id = idOf(event.tuple);
        const isGone = event.kind === 'replaced' ? !event.matches : removals.has(event.kind);
        missing.delete(id);
        set(id, isGone ? undefined : (event.tuple as Tuple));
      }
    }
    if (!isComplete) throw clientClosed(true);
  }

  return new Promise((resolve, reject) => {
    const close = () => events[Symbol.asyncDispose]();
    const view: View<Tuple, Key> = {
      get size() {
        return byId.size;
      },
      get ageMs() {
        return events.silentMs;
      },
      get: (key) => byKey.get(identityOf(key))?.[0],
      getAll: (key) => [...(byKey.get(identityOf(key)) ?? [])],
      done: follow(() => resolve(view)).catch((error) => {
        if (isComplete) throw error;
        reject(error);
      }),
      close,
      [Symbol.asyncDispose]: close,
      [Symbol.iterator]: () => byId.values(),
    };
  });
}

/** A field that does not fit its schema throws when it is compared. */
function isSame(one: unknown, other: unknown): boolean {
  return !mismatchOf(one) && !mismatchOf(other) && isDeepStrictEqual(one, other);
}

function idOf(tuple: unknown): number {
  return metaOf(tuple as unknown[])?.id ?? 0;
}

/** A Map compares objects by reference, so encode them as strings. Real strings get a quote as a prefix. */
function identityOf(key: unknown): unknown {
  if (typeof key === 'string') return `"${key}`;
  return typeof key === 'object' ? identityOfValue(toStored(key as Writable)) : key;
}
