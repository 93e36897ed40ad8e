/** Increments happen exactly once. Uses only the answers of clients. */
import type { Checker, FoundJson, Operation, Violation } from './history.ts';
import { uniqueOf } from './values.ts';

/** The unique field that the template of an increment names. */
export function counterOf({ arguments: { template } }: Operation): string | undefined {
  const matchers = template?.[0]?.matchers ?? [];
  return uniqueOf(matchers.map((matcher) => ('actual' in matcher ? matcher.actual : null)));
}

/** A counter begins at 0, and each call adds a positive number. */
function checkCounter(calls: readonly Operation[], final: FoundJson | undefined): Violation[] {
  const violations: Violation[] = [];
  const deltaOf = (call: Operation): number => Number(call.arguments.delta ?? 0);
  const sumOf = (call: Operation): number => call.result.sum ?? 0;
  const say = (message: string, call: Operation): void => {
    const what = `${counterOf(call)}: ${message}`;
    violations.push({ checker: 'increments', message: what, operations: [call.id] });
  };
  const done = calls.filter(({ outcome }) => outcome === 'ok').sort((a, b) => sumOf(a) - sumOf(b));
  const last = done.at(-1);
  if (last === undefined) return violations;
  let value = 0;
  for (const call of done) {
    if (sumOf(call) < value + deltaOf(call))
      say(`${value} became ${sumOf(call)}: an increment was lost`, call);
    value = sumOf(call);
  }
  const end = Number(final?.tuple[last.arguments.field ?? 0] ?? value);
  if (end < value) say(`the counter ends at ${end}, after ${value}`, last);
  const most = calls
    .filter(({ outcome }) => outcome === 'ok' || outcome === 'unknown')
    .reduce((sum, call) => sum + deltaOf(call), 0);
  if (end > most) say(`the counter has reached ${end}, but its calls add at most ${most}`, last);
  return violations;
}

/**
 * The counter contains every acknowledged increment once, and no others except those with an
 * unknown outcome.
 */
export const increments: Checker = {
  name: 'increments',
  check({ operations }) {
    const finals = operations.flatMap(({ operation, result }) =>
      operation === 'survey' ? (result.found ?? []) : [],
    );
    const calls = operations.filter(({ operation }) => operation === 'increment');
    return [...Map.groupBy(calls, counterOf)].flatMap(([unique, own]) =>
      checkCounter(
        own,
        finals.find(({ tuple }) => uniqueOf(tuple) === unique),
      ),
    );
  },
};
