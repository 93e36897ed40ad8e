/**
 * Copies a space into another cluster, and follows its changes.
 *
 * The mark `['tuplet/mirror', time, origin]` in the target makes the space a copy. The process that has
 * claimed it does the work, and all its calls end with this claim. It knows the copy of each tuple by its id, so
 * a change is never repeated. No position is stored: a process that starts compares all tuples.
 */
import {
  type Claim,
  type Copy,
  type EventKind,
  type Job,
  metaOf,
  type Space,
  type Subscription,
  type SyncKind,
  Timestamp,
  type TupleEvent,
  type TupleMeta,
  t,
  type Writable,
} from '@tuplet/client';
import { damagedText, eventTag, scheduleTag } from '@tuplet/proto';
import { UsageError } from '../exit.ts';
import { DefinitionMirror } from './definition-mirror.ts';
import { EarlierCopies } from './earlier-copies.ts';

const tag = 'tuplet/mirror';
const marks = [tag, t.rest] as const;
const everything = [t.rest] as const;
const states = ['ready', 'handed', 'claimed', 'delayed', 'dead'] as const;
/** The copy becomes ready by itself, and is never claimed. */
const kinds = [
  ...(['written', 'taken', 'returned', 'replaced', 'changed', 'failed', 'dead'] as const),
  ...(['expired', 'cancelled', 'completed'] as const),
];
const removals: ReadonlySet<string> = new Set(['expired', 'cancelled', 'completed']);
/** The reason of a copy that is kept as a dead tuple, because it is the only one. */
const lostReason = 'the first cluster has lost this tuple to a damaged file';
/** The reader waits while so many events are not copied yet. */
const waitingMax = 2_000;
/** How often the mark is updated, in ms. */
const markMs = 5_000;
/** A call continues for so long while the target has no leader, in ms. */
const timeoutMs = 600_000;
/** How often the mirror checks whether the tuples that were taken are gone, in ms. */
const takenMs = 100;
/**
 * The copy of a completed job stays until the source was heard this much later, in ms. Its results can be in
 * other partitions, whose events come later.
 */
const resultsMs = 1_000;

/** How far a copy is. */
export interface MirrorProgress {
  /** Number of tuples. */
  readonly tuples: number;
  /** The copy has all changes up to this time, in Unix milliseconds. Undefined: it is not complete yet. */
  readonly completeMs: number | undefined;
}

/**
 * Tells which space of which cluster has sent a position of `notify`, which only servers can read.
 * Undefined: the position does not say it.
 */
export type OriginOf = (position: string) => string | undefined;

interface MirrorOptions {
  readonly source: Space;
  /** Of a client that only this mirror uses. */
  readonly target: Space;
  readonly signal: AbortSignal;
  readonly originOf: OriginOf;
  /** Called every 5 seconds. */
  readonly onProgress: (progress: MirrorProgress) => void;
  readonly onWarning?: (message: string) => void;
}

type Tuple = readonly Writable[];
type Event = Pick<TupleEvent<Tuple, EventKind | SyncKind>, 'kind' | 'tuple' | 'at'>;

/** What the events of a batch say about one tuple. */
interface Change {
  readonly id: number;
  /** Its last fields. Undefined if the events have none. */
  readonly tuple: Tuple | undefined;
  /** The kind of the last event. */
  readonly kind: Event['kind'];
}

/** A tuple of the source as its copy must be. */
interface Current {
  readonly id: number;
  /** Undefined if it is gone. */
  readonly tuple?: Tuple | undefined;
  /** Undefined if `tuple` has the metadata. */
  readonly original?: TupleMeta | undefined;
}

/**
 * Runs until the signal aborts, until the source no longer has the next events, or until it gets a unique
 * key. Rejects if a call fails, and with TUPLE_CANCELLED if the mark was removed. To continue, call it again
 * with a new client.
 */
export async function mirrorSpace(options: MirrorOptions): Promise<void> {
  const { source, target, signal } = options;
  // Only an operator writes the mark. A mirror that is started again after the copy has taken over
  // would otherwise bring back old tuples as soon as the space is empty.
  const count = await target.count(marks, { states });
  if (count !== 1)
    throw new UsageError(
      count === 0
        ? `the space ${target.name} of the second cluster is not a copy. To make it one, run \`tuplet write tuplet/mirror,null\` for it. The mirror then removes its other tuples`
        : `the space ${target.name} of the second cluster has ${count} tuples with the tag tuplet/mirror: remove all but one`,
    );
  const claim = await target.claim(marks, { maxErrors: 0, signal });
  try {
    // If both are one space, or copies of each other, each tuple would be copied again and again.
    if ((await source.count(marks, { states })) > 0)
      throw new UsageError(
        `the space ${source.name} of the first cluster is a copy itself: use the original. If it is none, remove the mark there with \`tuplet cancel 'tuplet/mirror,...'\``,
      );
    await new SpaceMirror(options, claim).run();
    await claim.release();
  } catch (error) {
    throw claim.signal.aborted ? claim.signal.reason : error;
  }
}

class SpaceMirror {
  readonly #options: MirrorOptions;
  readonly #claim: Claim;
  readonly #definitions: DefinitionMirror;
  /** The copied space, or null if the server does not say it. */
  #origin: Writable = null;
  /** The copy of each tuple of the source, by its id there. */
  readonly #copies = new Map<number, number>();
  readonly #earlier = new EarlierCopies();
  /** The ids of the copies that an earlier run has kept with `lostReason`. */
  readonly #rescued = new Set<number>();
  /**
   * Tuples that were taken, but not acknowledged yet. Their copies stay, because such a tuple can return
   * to its old place. No event tells of the acknowledgement.
   */
  readonly #taken = new Map<number, Tuple>();
  /** The copies of completed jobs, with the time when the mirror learned of their end. The oldest first. */
  readonly #completed = new Map<number, number>();
  #isSynced = false;

  constructor(options: MirrorOptions, claim: Claim) {
    this.#options = options;
    this.#claim = claim;
    const calls = { timeoutMs, signal: claim.signal };
    this.#definitions = new DefinitionMirror(options.source, options.target, calls);
  }

  async run(): Promise<void> {
    const { source, target, signal, onProgress, onWarning } = this.#options;
    const stop = AbortSignal.any([signal, this.#claim.signal]);
    const definitions = this.#definitions;
    await definitions.read();
    for await (const tuple of target.readEach(everything, { states, signal: stop })) {
      if (isMirrored(tuple)) this.#earlier.add(tuple);
      const { id, job } = metaOf(tuple) as TupleMeta;
      if (job?.reasons.at(-1) === lostReason) this.#rescued.add(id);
    }
    await using events = source.notify(undefined, { from: 'all', kinds }) as Subscription<
      readonly Writable[],
      EventKind | SyncKind
    >;
    const end = (): unknown => events.return();
    stop.addEventListener('abort', end);
    if (stop.aborted) end();
    await events.ready;
    this.#checkOrigin(events.position);
    let waiting: Event[] = [];
    let oldest: Event | undefined;
    let failure: { readonly error: unknown } | undefined;
    let copying: Promise<void> | undefined;
    const copy = async (): Promise<void> => {
      try {
        do {
          const batch = waiting;
          waiting = [];
          [oldest] = batch;
          const heardMs = Date.now() - events.silentMs;
          if (!(await definitions.follow())) return void (await end());
          await this.#copy(batch);
          await this.#removeCompleted(heardMs);
        } while (waiting.length > 0);
        copying = undefined;
      } catch (error) {
        failure = { error };
        await end();
      }
    };
    const mark = async (): Promise<void> => {
      const heardMs = Date.now() - events.silentMs;
      const ms = copying === undefined ? heardMs : (oldest?.at?.toMilliseconds() ?? heardMs);
      const [endMs = ms] = this.#completed.values();
      const completeMs = this.#isSynced ? Math.floor(Math.min(ms, endMs)) : undefined;
      onProgress({ tuples: this.#copies.size, completeMs });
      // Until then, the time of an earlier run is right.
      if (completeMs === undefined) return;
      if (definitions.problem !== undefined) onWarning?.(definitions.problem);
      const time = Timestamp.fromMilliseconds(completeMs);
      // If this fails, the next mark follows, or the claim is lost.
      await this.#claim.save([tag, time, this.#origin]).catch(() => undefined);
    };
    const checkTaken = (): void => {
      const at = Timestamp.fromMilliseconds(Date.now());
      if (copying !== undefined) return;
      for (const tuple of this.#taken.values()) waiting.push({ kind: 'taken', tuple, at });
      if (waiting.length + this.#completed.size > 0 || definitions.isDue) copying = copy();
    };
    const timers = [setInterval(mark, markMs), setInterval(checkTaken, takenMs)];
    try {
      for await (const event of events) {
        // The source no longer has the next events. The next run compares all tuples.
        if (event.kind === 'restarted') return;
        waiting.push(event);
        copying ??= copy();
        if (waiting.length >= waitingMax) await copying;
      }
    } finally {
      for (const timer of timers) clearInterval(timer);
      await copying;
    }
    if (failure !== undefined) throw failure.error;
    await mark();
  }

  /** A first cluster that was lost and bootstrapped again would otherwise empty the copy. */
  #checkOrigin(position = ''): void {
    const { name } = this.#options.target;
    const [, , known = null] = this.#claim.tuple;
    this.#origin = this.#options.originOf(position) ?? (known as Writable);
    if (known === null || known === this.#origin) return;
    throw new UsageError(
      `the space ${name} of the second cluster is the copy of another space, perhaps of one that was lost. To replace its content, remove this mark with \`tuplet cancel 'tuplet/mirror,...'\`, and write a new one with \`tuplet write tuplet/mirror,null\``,
    );
  }

  /** Copies changes. New tuples come first, so that a failure in between repeats work and loses none. */
  async #copy(events: readonly Event[]): Promise<void> {
    const { target } = this.#options;
    const calls = { timeoutMs, signal: this.#claim.signal };
    const changes = await Promise.all(changesOf(events).map((change) => this.#current(change)));
    const ends = events.filter(({ kind }) => kind === 'completed');
    const completed = new Set(ends.map(({ tuple }) => metaOf(tuple)?.id));
    const partitions = new Map(events.map(({ tuple, place }) => [metaOf(tuple)?.id, place?.partition]));
    const gone: number[] = [];
    const copies: (Copy & { readonly id: number })[] = [];
    for (const change of changes.filter((each) => each !== undefined)) {
      const { id, tuple, original = metaOf(tuple) } = change;
      let replaces = this.#copies.get(id);
      const wasTaken = this.#taken.delete(id);
      if (tuple === undefined || original === undefined) {
        this.#copies.delete(id);
        if (replaces === undefined) continue;
        if (completed.has(id)) this.#completed.set(replaces, Date.now());
        else gone.push(replaces);
        continue;
      }
      if (original.state === 'handed') this.#taken.set(id, tuple);
      // Each check would write it again.
      if (wasTaken && original.state === 'handed') continue;
      // It would take the place of the newer tuple with its key.
      if (original.job?.replaced && this.#definitions.isUnique(tuple[0] ?? null)) continue;
      const partition = partitions.get(id) ?? original.partition;
      const earlier = replaces === undefined ? this.#earlier.match(tuple, original, partition) : undefined;
      replaces ??= earlier?.id;
      if (earlier?.isEqual === true) this.#copies.set(id, earlier.id);
      else copies.push({ id, tuple, original, replaces });
    }
    for (const [at, outcome] of (await target.copies.write(copies, calls)).entries()) {
      if (outcome.kind === 'failed') throw outcome.error;
      const { id, replaces } = copies[at] as (typeof copies)[number];
      this.#copies.set(id, outcome.written.id);
      if (replaces !== undefined && replaces !== outcome.written.id) gone.push(replaces);
    }
    const isComplete = events.some(({ kind }) => kind === 'synced');
    const unused = this.#earlier.takeUnused(isComplete);
    await this.#remove(gone.concat(unused.filter((id) => !this.#rescued.has(id))));
    this.#isSynced ||= isComplete;
  }

  /** Call it when the events up to `heardMs` are copied. */
  async #removeCompleted(heardMs: number): Promise<void> {
    const due: number[] = [];
    for (const [copy, endMs] of this.#completed) {
      if (endMs + resultsMs > heardMs) break;
      due.push(copy);
    }
    await this.#remove(due);
    for (const copy of due) this.#completed.delete(copy);
  }

  async #remove(copies: readonly number[]): Promise<void> {
    const { target } = this.#options;
    const calls = { timeoutMs, signal: this.#claim.signal };
    for (let at = 0; at < copies.length; at += waitingMax)
      await Promise.all(
        copies.slice(at, at + waitingMax).map((id) => target.copies.delete(id, calls)),
      );
  }

  /**
   * Reads the failures, steps, stop and trace of a tuple, because its events do not have them. Undefined if
   * its copy must stay as it is.
   */
  async #current({ id, kind, tuple }: Change): Promise<Current | undefined> {
    // A worker can complete a job whose file was damaged after the claim.
    if (removals.has(kind))
      return kind !== 'completed' && isDamaged(tuple) ? await this.#rescue(id) : { id };
    // The event has no fields, so it can also be that of a schedule.
    if (tuple === undefined && !this.#copies.has(id)) return undefined;
    if (kind === 'present') return { id, tuple };
    const options = { id, states, waitMs: 0, timeoutMs, signal: this.#claim.signal };
    const found = (await this.#options.source.read(everything, options)) as Tuple | undefined;
    if (isDamaged(found) && this.#copies.has(id)) return undefined;
    // Newer fields could be the result of a transaction whose other results are not copied yet.
    if (found !== undefined) return { id, tuple: tuple ?? found, original: metaOf(found) };
    if (kind === 'taken') return { id };
    // It has ended meanwhile. The copy must have it until this event comes, together with its results.
    return this.#copies.has(id) ? undefined : { id, tuple };
  }

  /** Keeps the copy of a lost tuple. It is dead, because an operator may write the original again. */
  async #rescue(id: number): Promise<Current> {
    const { target, onWarning } = this.#options;
    const copy = this.#copies.get(id);
    if (copy === undefined) return { id };
    const options = { id: copy, states, waitMs: 0, timeoutMs, signal: this.#claim.signal };
    const tuple = (await target.read(everything, options)) as Tuple | undefined;
    // An operator can have written the text itself.
    if (tuple === undefined || isDamaged(tuple)) return { id };
    onWarning?.(
      `the first cluster has lost tuple ${id} to a damaged file. The second one keeps its copy as the dead tuple ${copy}: write it to the first cluster again, and cancel it in the second`,
    );
    const meta = metaOf(tuple) as TupleMeta;
    const job = { ...meta.job, reasons: [...(meta.job?.reasons ?? []), lostReason] } as Job;
    return { id, tuple, original: { ...meta, state: 'dead', job } };
  }
}

function isDamaged(tuple: Tuple | undefined): boolean {
  return tuple?.includes(damagedText) === true;
}

/** Each cluster has its own mark, schedules and named readers. */
function isMirrored([first]: readonly unknown[]): boolean {
  return first !== tag && first !== scheduleTag && first !== eventTag;
}

/** One change for each tuple, in the order of their first events. */
function changesOf(events: readonly Event[]): readonly Change[] {
  const changes = new Map<number, Change>();
  for (const { kind, tuple } of events) {
    const id = metaOf(tuple)?.id;
    if (id === undefined || !isMirrored(tuple ?? [])) continue;
    const fields = kind === 'changed' ? changes.get(id)?.tuple : (tuple as Tuple);
    changes.set(id, { id, kind, tuple: fields });
  }
  return [...changes.values()];
}
