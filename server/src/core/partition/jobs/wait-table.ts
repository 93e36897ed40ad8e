import { compileTemplate, isProblem, type Template } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { fromByteString } from '../../../schema/fields.ts';
import type { ClaimKey, Need, WaitRequest } from '../../../schema/gen/log.ts';

/** Approximate memory of a need without its template, with its waiter at a leader, in bytes. */
const needBytes = 1_024;
const readBytes = 96;
const incrementBytes = 96;
/** Each alternative of a template has an entry in the index of a leader, or one for each value of a short `any_of`. */
const indexEntryBytes = 256;
const indexEntriesMax = 16;

/** Compiles the template of a need or a step. A million compiled ones would need too much memory. */
export function templateOf({ template }: Pick<Need, 'template'>): Template {
  const compiled = compileTemplate(fromByteString(template));
  assert(!isProblem(compiled), 'the template of a wait must be checked before it is logged');
  return compiled;
}

/** What a waiter lacks now, and the needs at which it keeps its turn. */
export function allNeeds({ need, kept = [] }: Pick<WaitRequest, 'need' | 'kept'>): readonly Need[] {
  return need === undefined ? kept : [need, ...kept];
}

/** Whether two needs ask for the same, also if the definition has changed between them. */
export function isSameNeed(one: Need | undefined, other: Need | undefined): boolean {
  if (one === undefined || other === undefined) return false;
  return one.template === other.template && one.takes === other.takes;
}

/** The size of their templates, in bytes. */
export function bytesOfNeeds(wait: Pick<WaitRequest, 'need' | 'kept'>): number {
  return allNeeds(wait).reduce((sum, { template }) => sum + template.length, 0);
}

function memoryOf(need: Need): number {
  const { template, amount } = need;
  let entries = 0;
  for (const { matchers } of templateOf(need).alternatives) {
    const counts = matchers.map((each) => (each.kind === 'any-of' ? each.keys.length : 1));
    entries += Math.min(Math.max(1, ...counts), indexEntriesMax);
  }
  const increments = amount?.earlier?.length ?? 0;
  return needBytes + 2 * template.length + entries * indexEntryBytes + increments * incrementBytes;
}

/** The jobs of all partitions that wait for tuples of this one. Its leader enters them in its wait queue. */
export class WaitTable {
  /** For the leader. Called when a job has got another wait here, or has lost its wait. */
  onChanged: ((job: TupleId, space: SpaceId) => void) | undefined;
  /** By their jobs, the oldest first. */
  readonly #waits = new Map<TupleId, WaitRequest>();
  readonly #bytesBySpace = new Map<SpaceId, number>();
  #bytes = 0;

  get count(): number {
    return this.#waits.size;
  }

  /** Approximate memory, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The same for one space. 0 if it has no waits. */
  heldFor(space: SpaceId): number {
    return this.#bytesBySpace.get(space) ?? 0;
  }

  ofJob(job: TupleId): WaitRequest | undefined {
    return this.#waits.get(job);
  }

  get({ tuple, revision }: ClaimKey): WaitRequest | undefined {
    const wait = this.#waits.get(tuple);
    return wait?.job.revision === revision ? wait : undefined;
  }

  /** All waits, the oldest first. */
  all(): WaitRequest[] {
    return [...this.#waits.values()];
  }

  /** The same without a copy. The iterator stays valid while waits come and go. */
  values(): Iterator<WaitRequest, undefined> {
    return this.#waits.values();
  }

  /** Replaces any earlier wait of the same job. */
  add(wait: WaitRequest): void {
    const last = this.#waits.get(wait.job.tuple);
    if (last !== undefined) this.#count(last, -1);
    this.#waits.set(wait.job.tuple, wait);
    this.#count(wait, 1);
    this.onChanged?.(wait.job.tuple, wait.space);
  }

  delete(job: ClaimKey): void {
    const wait = this.get(job);
    if (wait === undefined) return;
    this.#waits.delete(job.tuple);
    this.#count(wait, -1);
    this.onChanged?.(job.tuple, wait.space);
  }

  /** Removes the waits of a space. */
  drop(space: SpaceId): void {
    if (this.heldFor(space) === 0) return;
    for (const wait of this.#waits.values()) if (wait.space === space) this.delete(wait.job);
  }

  #count(wait: WaitRequest, by: 1 | -1): void {
    const bytes = allNeeds(wait).reduce(
      (sum, need) => sum + memoryOf(need),
      wait.reads?.length ? needBytes + wait.reads.length * readBytes : 0,
    );
    const total = this.heldFor(wait.space) + by * bytes;
    this.#bytes += by * bytes;
    if (total > 0) this.#bytesBySpace.set(wait.space, total);
    else this.#bytesBySpace.delete(wait.space);
  }
}
