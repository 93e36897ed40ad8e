/**
 * Writes the tuples of a load, with a journal that can undo them. Until the load is complete, the table can change, and
 * these tuples would then overwrite its rows.
 */
import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import {
  metaOf,
  type Named,
  type Pattern,
  type Space,
  type Transaction,
  type TupleType,
  TupletError,
  t,
  type Writable,
} from '@tuplet/client';
import {
  type Column,
  journalMarker,
  type Loaded,
  lastLoad,
  loadMarker,
  type NamedType,
  rowOf,
} from './columns.ts';
import { misuse, type Row } from './database.ts';
import { jsonOf } from './values.ts';

/** A change of one tuple. `filled` has the fields that were null, or is null if the tuple is new. */
interface Change {
  readonly key: Writable;
  readonly filled: Row | null;
}

/** After this many conflicts, a transaction for several tuples is divided. */
const conflictsMax = 2;
/** Thrown by such a transaction. Busy workers would never leave all its tuples alone at once. */
const contended = new Error('workers use these tuples');

/**
 * One attempt to load a table. The lock in the database can be lost while a transaction is on its way. So the attempt
 * also has a fencing token in the space, which each of its transactions checks.
 */
export class LoadedTuples {
  readonly #id: string = randomUUID();
  readonly #space: Space;
  readonly #type: NamedType;
  readonly #key: readonly Column[];
  /**
   * Followed by the id of an attempt, this is its token. Followed by changes too, it is an entry of its journal.
   * Followed by `true`, it shows that `undo` has left nulls in fields that tuples may have lacked before.
   */
  readonly #journal: readonly string[];
  readonly #loaded: readonly string[];

  constructor(space: Space, type: NamedType, key: readonly Column[], table: string) {
    this.#space = space;
    this.#type = type;
    this.#key = key;
    this.#journal = journalMarker(type, table);
    this.#loaded = loadMarker(type, table);
  }

  /** Ends all other attempts, and undoes their changes. Rejects if one has completed since `last`. */
  async begin(last: Loaded | undefined): Promise<void> {
    await this.#space.transact(async (tx) => {
      if ((await lastLoad(tx, this.#loaded))?.journal !== last?.journal) throw overtaken();
      await tx.takeMany([...this.#journal, t.string] as Pattern);
      tx.write([...this.#journal, this.#id]);
    });
    await this.undo();
  }

  /** Fills the nulls of present tuples, and with `canAdd` writes missing ones. If they are too large, invalid or in use, tries fewer. */
  async write(tuples: readonly Row[], canAdd: boolean): Promise<void> {
    try {
      await this.#writeAtOnce(tuples, canAdd);
    } catch (error) {
      const isInvalid = error instanceof TupletError && error.code === 'INVALID_ARGUMENT';
      if (!isInvalid && error !== contended) throw error;
      const half = tuples.length / 2;
      if (half < 1) throw this.#rejected(tuples[0] ?? {}, (error as Error).message);
      const halves = [tuples.slice(0, half), tuples.slice(half)];
      // Workers take the oldest tuples first. In the same order, the load would wait for each of them.
      for (const some of isInvalid ? halves : halves.reverse()) await this.write(some, canAdd);
    }
  }

  #writeAtOnce(tuples: readonly Row[], canAdd: boolean): Promise<void> {
    const parts = tuples.map((tuple) => this.#key.map(({ name }) => tuple[name] as Writable));
    const keys = this.#key.length > 1 ? parts : parts.flat();
    let conflicts = 0;
    return this.#fenced(async (tx) => {
      const present = (await tx.getMany(this.#type, keys)) as (Row | undefined)[];
      const isClaimed = present.some((old) => old && metaOf(old as never)?.state === 'claimed');
      if (tuples.length > 1 && (isClaimed || conflicts === conflictsMax)) throw contended;
      conflicts += 1;
      const changes: Change[] = [];
      for (const [at, tuple] of tuples.entries()) {
        const [old, key] = [present[at], keys[at] as Writable];
        const filled = old === undefined ? null : filledIn(old, tuple);
        if (filled === null ? !canAdd : Object.keys(filled).length === 0) continue;
        // From a list, so that a schema keeps the entries of a JSON column that it does not know.
        const values = this.#type.fields.map(({ name }) => tuple[name] ?? null);
        const loaded = this.#type([this.#type.tag, ...values] as never) as Named & Row;
        if (filled === null) tx.put(loaded);
        else
          this.#update(
            tx,
            tuple,
            Object.fromEntries(Object.keys(filled).map((name) => [name, loaded[name]])),
          );
        changes.push({ key, filled });
      }
      if (changes.length > 0)
        tx.write([...this.#journal, this.#id, changes as unknown as Writable]);
    });
  }

  /** Records that the table is loaded. From then on, the changes stay. */
  async complete(loaded: Omit<Loaded, 'journal'>): Promise<void> {
    const journal = this.#id;
    await this.#fenced(async (tx) => {
      await tx.takeMany([...this.#journal, journal] as Pattern);
      await tx.takeMany([...this.#journal, true] as Pattern);
      await tx.takeMany([...this.#loaded, t.any] as Pattern);
      tx.write([...this.#loaded, { ...loaded, journal }]);
    });
    await this.removeJournal({ journal });
  }

  /** Removes the journal of a complete load. */
  async removeJournal({ journal }: Pick<Loaded, 'journal'>): Promise<void> {
    await this.#space.delete([...this.#journal, journal, t.any] as Pattern);
  }

  /** Undoes the changes in all journals. */
  async undo(): Promise<void> {
    while (await this.#undoOne());
  }

  #fenced<Result>(run: (tx: Transaction) => Promise<Result>): Promise<Result> {
    return this.#space.transact(async (tx) => {
      if (!(await tx.readIfExists([...this.#journal, this.#id] as Pattern))) throw overtaken();
      return await run(tx);
    });
  }

  /** Returns false if the journal is empty. */
  #undoOne(): Promise<boolean> {
    return this.#fenced(async (tx) => {
      const entry = await tx.takeIfExists([...this.#journal, t.string, t.any] as Pattern);
      if (entry === undefined) return false;
      const changes = entry.at(-1) as Change[];
      const hasNulls = [...this.#journal, true];
      if (changes.some(({ filled }) => filled !== null) && !(await tx.readIfExists(hasNulls)))
        tx.write(hasNulls);
      const keys = changes.map(({ key }) => key);
      const present = (await tx.getMany(this.#type, keys)) as (Row | undefined)[];
      for (const [at, { key, filled }] of changes.entries()) {
        const old = present[at];
        if (filled === null) tx.delete(this.#type, key);
        if (filled === null || old === undefined) continue;
        // A value that a program has changed since then stays.
        const nulls = Object.keys(filled)
          .filter((name) => isDeepStrictEqual(old[name], filled[name]))
          .map((name) => [name, null]);
        if (nulls.length > 0) this.#update(tx, old, Object.fromEntries(nulls));
      }
      return true;
    });
  }

  /** Unlike a put, an update does not wait for a job that is ending. */
  #update(tx: Transaction, tuple: Row, values: Row): void {
    const key = Object.fromEntries(this.#key.map(({ name }) => [name, tuple[name]]));
    // A load only fills columns, so jobs continue as they were.
    const options = { keepLease: true, keepSteps: true };
    tx.update((this.#type as TupleType<Row>).where(key), values as never, options);
  }

  #rejected(tuple: Row, reason: string): Error {
    return misuse(`cannot load the row ${jsonOf(rowOf(this.#key, tuple))}: ${reason}`);
  }
}

/** The load is then retried. */
function overtaken(): Error {
  return new Error('another process has begun to load the table');
}

/** The fields that replace the nulls of a tuple, which would erase their columns. */
function filledIn(old: Row, fields: Row): Row {
  return Object.fromEntries(
    Object.entries(fields).filter(([name, value]) => old[name] === null && value !== null),
  );
}
