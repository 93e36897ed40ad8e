/**
 * Finds the tuples in the target that a mirror can keep when it starts. Takes return the oldest tuple
 * first, so it only keeps those that are in the same order as their originals.
 */
import { formatValue } from '../language/language.ts';
import { createHash } from 'node:crypto';
import { metaOf, type TupleMeta, templateBytes, type Writable } from '@tuplet/client';

interface EarlierCopy {
  readonly id: number;
  readonly partition: number;
  readonly state: string;
}

export class EarlierCopies {
  /** By `identityOf`, the oldest first. `next` is the first that was not used or passed. */
  readonly #copies = new Map<string, { readonly all: EarlierCopy[]; next: number }>();
  /** The newest copy that is kept, by the partition of its original and its own partition, or its tag. */
  readonly #newest = new Map<string, number>();
  /** Partitions of the source from which a tuple was written anew. Their later ones must follow it. */
  readonly #diverged = new Set<number>();
  #unused: number[] = [];

  /** Adds a tuple of the target. Add the oldest of each partition first. */
  add(tuple: readonly unknown[]): void {
    const meta = metaOf(tuple) as TupleMeta;
    const copy = { id: meta.id, partition: meta.partition, state: stateHash(meta) };
    const content = identityOf(tuple, meta);
    const equal = this.#copies.get(content);
    if (equal === undefined) this.#copies.set(content, { all: [copy], next: 0 });
    else equal.all.push(copy);
  }

  /**
   * Returns the copy to keep for a tuple of the source, if any. `isEqual`: it needs no update. Pass the
   * oldest tuple of each partition first. `source` is the partition that has it now.
   */
  match(
    tuple: readonly unknown[],
    original: TupleMeta,
    source: number,
  ): { readonly id: number; readonly isEqual: boolean } | undefined {
    if (this.#copies.size === 0) return undefined;
    const equal = this.#copies.get(identityOf(tuple, original));
    while (equal !== undefined && equal.next < equal.all.length) {
      const { id, partition, state } = equal.all[equal.next] as EarlierCopy;
      equal.next += 1;
      // Copies that different partitions have written can be in the same one, if their tag has split.
      const routes = [`${source}/${partition}`, `${source} ${formatValue(tuple[0] as Writable)}`];
      if (!this.#diverged.has(source) && routes.every((route) => id > (this.#newest.get(route) ?? 0))) {
        for (const route of routes) this.#newest.set(route, id);
        return { id, isEqual: state === stateHash(original) };
      }
      this.#unused.push(id);
      // Further equal copies must stay until their own originals are written.
      if (this.#diverged.has(source)) break;
    }
    this.#diverged.add(source);
    return undefined;
  }

  /** The ids of copies that can be removed. `isComplete`: all tuples of the source were passed. */
  takeUnused(isComplete: boolean): readonly number[] {
    const unused = this.#unused;
    this.#unused = [];
    if (!isComplete) return unused;
    for (const { all, next } of this.#copies.values())
      for (const { id } of all.slice(next)) unused.push(id);
    this.#copies.clear();
    return unused;
  }
}

/** The same text for a tuple and its copy. It includes the id, because the keys of steps depend on it. */
function identityOf(tuple: readonly unknown[], { id, originalId, writtenAt }: TupleMeta): string {
  return contentHash([...tuple, writtenAt, originalId ?? id]);
}

/** The same text for equal tuples only. */
function contentHash(tuple: readonly unknown[]): string {
  return hash(templateBytes(tuple as readonly Writable[]));
}

/** The same text for an original and its copy, if that is up to date. */
function stateHash({ state, deliveries, failures, leaseEnd, job }: TupleMeta): string {
  // A copy does not wait for tuples.
  const due = job?.wait?.template === undefined ? job?.due : undefined;
  const times = [leaseEnd, due, job?.failedAt].map((at) => at?.toMilliseconds());
  const steps = job?.steps.map(({ name, result = null }) => contentHash([name, result])) ?? [];
  const counts = [deliveries, failures, job?.crashes ?? 0];
  const begun = job?.begunSteps ?? [];
  const end = [state === 'dead', job?.ending, job?.replaced];
  return hash(JSON.stringify([counts, times, steps, begun, end]));
}

function hash(data: Uint8Array | string): string {
  return createHash('sha1').update(data).digest('base64');
}
