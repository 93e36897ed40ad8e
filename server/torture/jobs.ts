/** The jobs that workers do in a round, and the check of their results at its end. */
import type { FoundJson, History, Violation } from '../sim/check/history.ts';
import {
  type FieldJson,
  type TemplateJson,
  type TupleJson,
  uniqueOf,
} from '../sim/check/values.ts';
import { type SimSpace, jobSpace as simulated } from '../sim/workload.ts';

/**
 * Tasks are ordered by key. The number of failures is unlimited, since workers are
 * killed often.
 */
export const jobSpace: SimSpace = { ...simulated, failuresMax: 0 };

/**
 * A job is `[kind, key, unique, results, failures]`: it fails `failures` times before it writes its
 * results.
 */
export const jobKinds = ['task', 'chore'] as const;

/** The template that the workers of a kind use. */
export function jobsOf(kind: (typeof jobKinds)[number]): TemplateJson {
  const int = { formal: 'int' } as const;
  return [{ matchers: [{ actual: kind }, int, { formal: 'string' }, int, int], rest: false }];
}

/** A result names the job and the claim that wrote it. */
export function resultOf(place: readonly [string, number, string], job: FoundJson): TupleJson {
  return [...place, uniqueOf(job.tuple) ?? '', job.revision];
}

/**
 * At the end every job was done exactly once: all results of one claim exist, and none of another.
 */
export function checkJobs({ operations, quietAt }: History): readonly Violation[] {
  const violations: Violation[] = [];
  const own = operations.filter((each) => each.arguments.space === jobSpace.name);
  const left = new Map<string, FoundJson>();
  /** By job: the claims named by its results. */
  const results = new Map<string, FieldJson[]>();
  for (const found of own.flatMap(({ operation, result }) =>
    operation === 'survey' ? (result.found ?? []) : [],
  )) {
    const [, , unique, job, claim = null] = found.tuple;
    if (typeof job !== 'string') left.set(String(unique), found);
    else results.set(job, [...(results.get(job) ?? []), claim]);
  }
  for (const { id, operation, arguments: asked, outcome } of own) {
    if (operation !== 'write' || quietAt === undefined) continue;
    const [, , unique, count] = asked.tuple ?? [];
    const job = String(unique);
    const claims = results.get(job) ?? [];
    const isDone = claims.length === count && new Set(claims).size === 1;
    const isAbsent = claims.length === 0 && outcome !== 'ok';
    const state = left.get(job)?.state;
    if (state === undefined && (isDone || isAbsent)) continue;
    const message = `job ${job} is ${state ?? 'gone'}, with ${claims.length} of ${count} results, from claims ${[...new Set(claims)]}`;
    violations.push({ checker: 'jobs', message, operations: [id] });
  }
  return violations;
}
