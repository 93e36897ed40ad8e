/** Backends with one bug each. The judge proves itself by finding them. */
import type { IQueueBackend } from 'bullmq';
import type { Store } from './stores.ts';

/** Returns the methods to replace. `real` has the original ones. */
type Mutant = (real: IQueueBackend) => Partial<IQueueBackend>;

export const mutants: Record<string, Mutant> = {
  'changePriority ignores lifo': (real) => ({
    changePriority: (id, priority) => real.changePriority(id, priority, false),
  }),
  'moveToDelayed ignores the token': (real) => ({
    moveToDelayed: (id, at, delay, _, options) => real.moveToDelayed(id, at, delay, '0', options),
  }),
  'clean is 1 ms late': (real) => ({
    cleanJobsByState: (state, at, limit) => real.cleanJobsByState(state, at - 1, limit),
  }),
  'one log line too many is kept': (real) => ({
    addLog: (id, line, keep) => real.addLog(id, line, keep && keep + 1),
  }),
  'the event retries-exhausted is lost': (real) => ({
    async readEvents(id, timeoutMs) {
      const streams = await real.readEvents(id, timeoutMs);
      return JSON.parse(JSON.stringify(streams).replaceAll('retries-exhausted', 'marker'));
    },
  }),
  'remove keeps the children': (real) => ({ remove: (id) => real.remove(id, false) }),
  'stalled jobs stay active': () => ({ moveStalledJobsToWait: async () => [] }),
  'large data is truncated': (real) => ({
    addJob: (job, ...rest) =>
      real.addJob({ ...job, data: job.data.replace(/(é\.){9}/, '') }, ...rest),
  }),
};

export function mutate(store: Store, mutant: Mutant): Store {
  return {
    ...store,
    async reset() {
      const factory = await store.reset();
      return (...args) => {
        const backend = factory(...args);
        const real = new Proxy(backend, {
          get: (_, name) => Reflect.get(Object.getPrototypeOf(backend), name).bind(backend),
        });
        return Object.assign(backend, mutant(real));
      };
    },
  };
}
