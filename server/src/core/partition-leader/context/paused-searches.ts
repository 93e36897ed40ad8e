/**
 * Keeps long searches up to date while their calls wait for an intent (protocol T4), or for the next attempt of the
 * router (T8). The call then needs no time to search again, so writers wait for it only briefly.
 */
import { rowBytes } from '../search/comparison-costs.ts';
import type { Search } from '../search/search.ts';
import type { LeaderBasics } from './leader-basics.ts';

/** Each search learns of every change, and needs some memory for each tuple of the partition. */
const searchesMax = 8;
/** A router has given up on the attempt by then, in ms. */
const keptMsMax = 10_000;

export class PausedSearches {
  readonly #context: LeaderBasics;
  /** By router and call, the oldest first. */
  readonly #all = new Map<string, { readonly search: Search; readonly endMs: number }>();

  constructor(context: LeaderBasics) {
    this.#context = context;
  }

  get count(): number {
    return this.#all.size;
  }

  get(key: string): Search | undefined {
    return this.#all.get(key)?.search;
  }

  /** Call it in the turn in which the search has ended. */
  add(key: string, search: Search): void {
    const [oldest] = this.#all.keys();
    if (oldest !== undefined && this.#all.size >= searchesMax) this.drop(oldest);
    this.drop(key);
    this.#all.set(key, { search, endMs: this.#context.nowMs + keptMsMax });
    this.#context.state.tuples.observers.add(search);
  }

  tick(): void {
    const { nowMs, limits } = this.#context;
    for (const [key, { search, endMs }] of this.#all) {
      if (endMs <= nowMs) this.drop(key);
      else search.resume(limits.searchSliceRows * rowBytes);
    }
  }

  /** Returns the search, which is up to date only until the next change. */
  drop(key: string): Search | undefined {
    const search = this.get(key);
    if (search !== undefined) this.#context.state.tuples.observers.delete(search);
    this.#all.delete(key);
    return search;
  }
}
