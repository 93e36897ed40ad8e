/** `Space.view`: a local copy of all matching tuples that follows the changes of the space. */
import { isDeepStrictEqual } from 'node:util';
import { type Checks, callChecks, checkedFunction } from '../calls/options.ts';
import { clientClosed } from '../engine/reasons.ts';
import { metaOf, type TupleMeta } from '../tuples/answers.ts';
import type { EventKind, SyncKind, TupleEvent } from './event.ts';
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
 * A local copy of all matching tuples. It has the same tuples as `read`, so one that a worker or a
 * transaction has stays until the work is done. `for … of` returns them.
 */
export interface View<Tuple, Key = number> extends Iterable<Tuple>, AsyncDisposable {
  /** The number of tuples. */
  readonly size: number;
  /** Returns the oldest tuple with this key. Keys are compared as in a Map. */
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
   * dropped. If your program does not handle the rejection, Node.js ends the process.
   */
  readonly done: Promise<void>;
  /** Ends the view. It keeps its tuples, but they no longer change. */
  close(): Promise<void>;
}

type Event<Tuple> = TupleEvent<Tuple, EventKind | SyncKind>;

/** After these events, the tuple is not in the space. */
const removals: ReadonlySet<string> = new Set(['taken', 'expired', 'cancelled', 'completed']);

/** Resolves with a view of these events when it is complete. */
export async function followedView<Tuple, Key>(
  events: Subscription<Tuple, EventKind | SyncKind>,
  options: ViewOptions<Tuple, Key>,
): Promise<View<Tuple, Key>> {
  const view = new FollowedView(events, options);
  await view.begin();
  return view;
}

class FollowedView<Tuple, Key> implements View<Tuple, Key> {
  readonly #events: Subscription<Tuple, EventKind | SyncKind>;
  readonly #keyOf: (tuple: Tuple) => Key;
  readonly #onChange: ViewOptions<Tuple, Key>['onChange'];
  readonly #byId = new Map<number, Tuple>();
  readonly #byKey = new Map<Key, Tuple[]>();
  /** After a restart: the tuples that did not come again. */
  #old = new Set<number>();
  #isReady = false;
  done: Promise<void> = Promise.resolve();

  constructor(
    events: Subscription<Tuple, EventKind | SyncKind>,
    { key, onChange }: ViewOptions<Tuple, Key>,
  ) {
    this.#events = events;
    this.#keyOf = key ?? ((tuple) => idOf(tuple) as Key);
    this.#onChange = onChange;
  }

  async begin(): Promise<void> {
    while (!this.#isReady) {
      const { done, value } = await this.#events.next();
      if (done === true) throw clientClosed(true);
      this.#see(value);
    }
    this.done = this.#follow();
  }

  get size(): number {
    return this.#byId.size;
  }

  get ageMs(): number {
    return this.#events.silentMs;
  }

  get(key: Key): Tuple | undefined {
    return this.#byKey.get(key)?.[0];
  }

  getAll(key: Key): readonly Tuple[] {
    return [...(this.#byKey.get(key) ?? [])];
  }

  [Symbol.iterator](): Iterator<Tuple> {
    return this.#byId.values();
  }

  async close(): Promise<void> {
    await this.#events.return();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #follow(): Promise<void> {
    for await (const event of this.#events) this.#see(event);
  }

  #see(event: Event<Tuple>): void {
    const { kind, tuple } = event;
    if (kind === 'restarted') {
      this.#old = new Set(this.#byId.keys());
      return;
    }
    if (tuple === undefined) {
      for (const id of this.#old) this.#set(id, undefined);
      this.#old.clear();
      this.#isReady = true;
      return;
    }
    const { id = 0, state } = metaIn(tuple) ?? {};
    this.#old.delete(id);
    const isVisible = state === 'ready' || state === 'claimed';
    const isThere = isVisible && !removals.has(kind) && !('matches' in event && !event.matches);
    this.#set(id, isThere ? (tuple as Tuple) : undefined);
  }

  /** Stores the tuple with this id, or removes it. */
  #set(id: number, tuple: Tuple | undefined): void {
    const old = this.#byId.get(id);
    if (old !== undefined) this.#remove(old);
    if (tuple !== undefined) this.#add(tuple);
    // Compare contents: a claim changes only the revision, and `claim.save` only the content.
    if (this.#isReady && this.#onChange !== undefined && !isDeepStrictEqual(tuple, old))
      this.#onChange(tuple, old);
  }

  #add(tuple: Tuple): void {
    this.#byId.set(idOf(tuple), tuple);
    const key = this.#keyOf(tuple);
    const others = this.#byKey.get(key);
    if (others === undefined) this.#byKey.set(key, [tuple]);
    else {
      const next = others.findIndex((other) => idOf(other) > idOf(tuple));
      others.splice(next < 0 ? others.length : next, 0, tuple);
    }
  }

  #remove(tuple: Tuple): void {
    this.#byId.delete(idOf(tuple));
    const key = this.#keyOf(tuple);
    const others = this.#byKey.get(key)?.filter((other) => other !== tuple) ?? [];
    if (others.length === 0) this.#byKey.delete(key);
    else this.#byKey.set(key, others);
  }
}

function metaIn(tuple: unknown): TupleMeta | undefined {
  return metaOf(tuple as readonly unknown[] | undefined);
}

function idOf(tuple: unknown): number {
  return metaIn(tuple)?.id ?? 0;
}
