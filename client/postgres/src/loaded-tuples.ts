/**
 * Writes the tuples of a load. Until the load is complete, the table can change, and these tuples would then overwrite
 * its rows. So each transaction also writes a journal entry, with which this load or the next one can undo it.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  metaOf,
  type Named,
  type Pattern,
  type PutOptions,
  type Space,
  type Timestamp,
  TupletError,
  t,
  type Writable,
} from '@tuplet/client';
import { type Column, journalMarker, type NamedType, rowOf } from './columns.ts';
import { misuse, type Row } from './database.ts';
import { jsonOf } from './rows.ts';

/** A change of one tuple. `filled` has the fields that were null, or is null if the tuple is new. */
interface Change {
  readonly key: Writable;
  readonly filled: Row | null;
}

export class LoadedTuples {
  readonly #space: Space;
  readonly #type: NamedType;
  readonly #key: readonly Column[];
  readonly #marker: readonly string[];

  constructor(space: Space, type: NamedType, key: readonly Column[], table: string) {
    this.#space = space;
    this.#type = type;
    this.#key = key;
    this.#marker = journalMarker(type, table);
  }

  /** Fills the nulls of present tuples, and with `canAdd` writes missing ones. If they are too large or invalid, tries fewer. */
  async write(id: string, tuples: readonly Row[], canAdd: boolean): Promise<void> {
    try {
      await this.#writeAtOnce(id, tuples, canAdd);
    } catch (error) {
      if (!(error instanceof TupletError) || error.code !== 'INVALID_ARGUMENT') throw error;
      const half = tuples.length / 2;
      if (half < 1) throw this.#rejected(tuples[0] ?? {}, error.message);
      await this.write(id, tuples.slice(0, half), canAdd);
      await this.write(id, tuples.slice(half), canAdd);
    }
  }

  #writeAtOnce(id: string, tuples: readonly Row[], canAdd: boolean): Promise<void> {
    const parts = tuples.map((tuple) => this.#key.map(({ name }) => tuple[name] as Writable));
    const keys = this.#key.length > 1 ? parts : parts.flat();
    return this.#space.transact(async (tx) => {
      const present = (await tx.getMany(this.#type, keys)) as (Row | undefined)[];
      const changes: Change[] = [];
      for (const [at, tuple] of tuples.entries()) {
        const [old, key] = [present[at], keys[at] as Writable];
        const filled = old === undefined ? null : filledIn(old, tuple);
        if (filled === null ? !canAdd : Object.keys(filled).length === 0) continue;
        if (old !== undefined && hasBegun(old)) throw this.#rejected(old, begunJob);
        tx.put(this.#type({ ...(old ?? tuple), ...filled } as never) as Named, timesOf(old));
        changes.push({ key, filled });
      }
      if (changes.length > 0) tx.write([...this.#marker, id, changes as unknown as Writable]);
    });
  }

  /** Keeps the changes of a complete load. */
  async keep(id: string): Promise<void> {
    await this.#space.cancel([...this.#marker, id, t.any] as Pattern);
  }

  /** Undoes all other changes. */
  async undo(): Promise<void> {
    while (await this.#undoOne());
  }

  /** Returns false if the journal is empty. */
  #undoOne(): Promise<boolean> {
    return this.#space.transact(async (tx) => {
      const entry = await tx.takeIfExists([...this.#marker, t.string, t.any] as Pattern);
      if (entry === undefined) return false;
      const changes = entry.at(-1) as Change[];
      const keys = changes.map(({ key }) => key);
      const present = (await tx.getMany(this.#type, keys)) as (Row | undefined)[];
      for (const [at, { key, filled }] of changes.entries()) {
        const old = present[at];
        if (filled === null) tx.delete(this.#type, key);
        if (filled === null || old === undefined || hasBegun(old)) continue;
        // A value that a program has changed since then stays.
        const nulls = Object.keys(filled)
          .filter((name) => isDeepStrictEqual(old[name], filled[name]))
          .map((name) => [name, null]);
        tx.put(
          this.#type({ ...old, ...Object.fromEntries(nulls) } as never) as Named,
          timesOf(old),
        );
      }
      return true;
    });
  }

  #rejected(tuple: Row, reason: string): Error {
    return misuse(`cannot load the row ${jsonOf(rowOf(this.#key, tuple))}: ${reason}`);
  }
}

const begunJob =
  'its tuple is a job that has failed, waits or was stopped, and filling its nulls would restart it; let it end, or put it with these fields yourself';

/** Whether a put would make a job start over, or forget its failures. A put waits for a claim to end. */
function hasBegun(tuple: Row): boolean {
  const { state, failures = 0, job } = metaOf(tuple as never) ?? {};
  if (state === 'claimed') return false;
  const hasProgress = job !== undefined && (job.steps.length > 0 || job.wait !== undefined);
  return state === 'dead' || failures > 0 || job?.ending !== undefined || hasProgress;
}

/** The rest of a tuple's lease and delay, which a put would remove. */
function timesOf(old: Row | undefined): PutOptions {
  const { leaseEnd, state, job } = (old && metaOf(old as never)) ?? {};
  const msUntil = (end: Timestamp): number => Math.max(1, end.toMilliseconds() - Date.now());
  return {
    ...(leaseEnd && { leaseMs: msUntil(leaseEnd) }),
    ...(state === 'delayed' && job?.due && { delayMs: msUntil(job.due) }),
  };
}

/** The fields that replace the nulls of a tuple, which would erase their columns. */
function filledIn(old: Row, fields: Row): Row {
  return Object.fromEntries(
    Object.entries(fields).filter(([name, value]) => old[name] === null && value !== null),
  );
}
