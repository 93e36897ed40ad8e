import { Durations } from '../../base/duration-histogram.ts';
import type { Request } from '../../node/calls/router/requests/request.ts';
import type { CallDurations } from '../../schema/gen/coordination.ts';

/** Upper bounds in seconds. Each is twice the one before, so that reports need no list of them. */
const bounds = Array.from({ length: 16 }, (_, at) => 0.000_25 * 2 ** at);

/** The name of each kind of call in reports. Calls without a name are not measured. */
const names: Partial<Readonly<Record<Request['kind'], string>>> = {
  write: 'write',
  commit: 'commit',
  get: 'read',
  take: 'take',
  read: 'read',
  count: 'read',
  settle: 'settle',
};

/**
 * Measures how long calls take, by kind, for `tuplet top`. Every node does this, with or without
 * metrics.
 */
export class CallLatencies {
  readonly #byName = new Map(
    Object.values(names).map((name) => [name, new Durations(bounds)] as const),
  );

  add(kind: Request['kind'], tookMs: number): void {
    const name = names[kind];
    if (name !== undefined) this.#byName.get(name)?.add(tookMs);
  }

  all(): readonly CallDurations[] {
    return [...this.#byName].map(([kind, { counts }]) => ({ kind, counts: [...counts] }));
  }
}
