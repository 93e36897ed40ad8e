import { Fifo } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { WaitRequest } from '../../../schema/gen/log.ts';

/** Maximum number of unfinished searches for the waits of one space. */
const searchesMax = 4;

/** The waits of one space that must search. At least one list has a wait. */
interface Line {
  readonly due: Fifo<WaitRequest>;
  /** Waits from before this leadership, the newest last. They search only when `due` is empty. */
  readonly inherited: WaitRequest[];
}

/** Decides which wait searches next. Spaces take turns, so that the slow searches of one do not delay the others. */
export class WaitTurns {
  /** The waits whose searches need more turns. */
  readonly searching: SetMap<SpaceId, WaitRequest> = new SetMap();
  /** The space whose turn is next comes first. */
  readonly #lines = new Map<SpaceId, Line>();

  get hasNext(): boolean {
    return this.#nextLine() !== undefined;
  }

  add(wait: WaitRequest): void {
    this.#lineOf(wait.space).due.push(wait);
  }

  inherit(wait: WaitRequest): void {
    this.#lineOf(wait.space).inherited.push(wait);
  }

  isSearching(wait: WaitRequest): boolean {
    return this.searching.get(wait.space).has(wait);
  }

  next(): WaitRequest | undefined {
    const [space, line] = this.#nextLine() ?? [];
    if (space === undefined || line === undefined) return undefined;
    const wait = line.due.shift() ?? line.inherited.pop();
    this.#lines.delete(space);
    if (line.due.size + line.inherited.length > 0) this.#lines.set(space, line);
    return wait;
  }

  #nextLine(): [SpaceId, Line] | undefined {
    for (const entry of this.#lines)
      if (this.searching.get(entry[0]).size < searchesMax) return entry;
    return undefined;
  }

  #lineOf(space: SpaceId): Line {
    const line = this.#lines.get(space) ?? { due: new Fifo(), inherited: [] };
    this.#lines.set(space, line);
    return line;
  }
}
