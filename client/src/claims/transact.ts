/**
 * `Space.transact`: claims several tuples, in an order that avoids deadlocks, replaces them in one
 * step, and gives up if it has to wait too long.
 */

import { ReadRequest } from '@tuplet/proto/contract';
import { busyMsMax, rejectOption, type WaitOptions } from '../calls/options.ts';
import { checked } from '../calls/request-fields.ts';
import { timeLeft } from '../calls/time-left.ts';
import { TupletError } from '../error.ts';
import { ignoreTraceOf } from '../tracing/traces.ts';
import { metaOf } from '../tuples/answers.ts';
import { type Template, templateBytes } from '../tuples/template.ts';
import type { Found, ResultFor, TemplateFor } from '../tuples/typed.ts';
import type { ClaimCalls } from './claim-calls.ts';
import { encoded, noneJoined } from './joined-tuples.ts';

/** The server accepts so many tuples that join a claim, and the claim itself has one. */
const templatesMax = 101;

/**
 * Gets the tuples of a transaction. Returns what each of them becomes, in the same order: a tuple,
 * or null to remove it. Extra tuples are written.
 */
export type Change<
  Tuple extends readonly unknown[],
  Templates extends readonly TemplateFor<Tuple>[],
> = (
  tuples: {
    readonly [At in keyof Templates]: Found<Tuple, Templates[At]>;
  },
) => Changed<Tuple, Templates> | Promise<Changed<Tuple, Templates>>;

type Changed<Tuple, Templates extends readonly unknown[]> = readonly [
  ...{ [At in keyof Templates]: ResultFor<Tuple> | null },
  ...ResultFor<Tuple>[],
];

/**
 * See `Space.transact`. The first tuple is claimed, and the others join this claim. All transactions
 * take their tuples in the order of the encoded templates, so that they do not wait for each other.
 */
export async function transact<Result>(
  calls: ClaimCalls,
  templates: readonly unknown[],
  change: (tuples: readonly unknown[]) => readonly Result[] | Promise<readonly Result[]>,
  options: WaitOptions = {},
): Promise<readonly Result[]> {
  if (!Array.isArray(templates) || templates.length < 1 || templates.length > templatesMax)
    rejectOption('templates', templates, `a list of 1 to ${templatesMax} templates`);
  const { waitMs = busyMsMax, ...callOptions } = options;
  const left = timeLeft(callOptions);
  const endMs = performance.now() + waitMs;
  const [first = 0, ...others] = checked(() => lockingOrder(templates));
  const claim = await calls.claim(templates[first], { ...left(), waitMs, maxErrors: 0 });
  if (claim === undefined)
    throw noneJoined(templates[first], await calls.exists(templates[first], left()), waitMs);
  ignoreTraceOf(claim);
  const { joinedTuples } = claim;
  try {
    const tuples: unknown[][] = [];
    const ids: number[] = [];
    tuples[first] = claim.tuple;
    ids[first] = claim.id;
    for (const at of others) {
      const waiting = { ...left(), waitMs: Math.max(0, endMs - performance.now()) };
      const tuple = (await claim.take(templates[at], waiting)) as unknown[] | undefined;
      if (tuple === undefined) throw await joinedTuples.explainMiss(templates[at], waitMs, left());
      tuples[at] = tuple;
      ids[at] = metaOf(tuple)?.id ?? 0;
    }
    const old = tuples.map(encoded);
    const results = await change(tuples);
    const isComplete = Array.isArray(results) && results.length >= tuples.length;
    if (!isComplete)
      rejectOption('change', results, `a function that returns ${tuples.length} tuples or nulls`);
    for (const [at, bytes] of old.entries()) {
      const result = results[at];
      if (result === null) continue;
      const expected = 'a function that returns tuples or nulls';
      joinedTuples.keep(ids[at] as number, bytes, tuples[at] as unknown[], result, expected);
    }
    const added = results.slice(tuples.length);
    await claim.complete(added, left());
    return results;
  } catch (error) {
    // Fails if the claim is lost. Then the tuples return in any case.
    const released = claim.isSettled ? undefined : claim.release().catch(() => undefined);
    // After a timeout or an abort, do not wait for the release: the server may be unreachable.
    const { reason } = TupletError.from(error);
    if (reason !== 'DEADLINE' && reason !== 'CANCELLED') await released;
    throw error;
  }
}

/** All SDKs sort by these bytes. Otherwise their transactions could wait for each other. */
function lockingOrder(templates: readonly unknown[]): number[] {
  const keys = templates.map((template) =>
    ReadRequest.encode({ template: templateBytes(template as Template) }),
  );
  return [...keys.keys()].sort((a, b) =>
    Buffer.compare(keys[a] as Uint8Array, keys[b] as Uint8Array),
  );
}
