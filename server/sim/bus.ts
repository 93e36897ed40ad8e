/**
 * Carries messages between a router and the leaders. On one node these are passed within the main
 * loop. Between nodes they travel and can be delayed, but stay in order. The bus delays them even on
 * one node.
 */

import type { Cancel } from '../src/base/environment.ts';
import type { PartitionId, RouterId } from '../src/base/ids.ts';
import type { Partitions } from '../src/node/network/leader-access.ts';
import type { PartitionHost } from '../src/node/replicas/partition-host.ts';
import type { FromLeader, ToLeader } from '../src/schema/gen/coordination.ts';
import type { Prng } from '../test/prng.ts';
import type { SimProcess } from './scheduler.ts';

/** How often the bus interferes: with one message in this many. 0: never. */
export interface BusOptions {
  readonly lateOneIn: number;
  readonly lateMsMax: number;
}

/** Observes the messages, for the table of rare paths. */
export interface BusWatch {
  toLeader(to: PartitionId, from: RouterId, message: ToLeader): void;
  fromLeader(to: RouterId, message: FromLeader): void;
  fault(name: 'message delayed'): void;
}

/** The partitions as one router sees them. */
export function busFor(
  process: SimProcess,
  host: PartitionHost,
  random: Prng,
  options: BusOptions,
  watch: BusWatch,
): Partitions {
  let attached = true;
  /** Returns one direction of a link. Messages wait behind a delayed one. */
  const lane = (): ((arrive: () => void) => void) => {
    const waiting: (() => void)[] = [];
    return (arrive) => {
      const isLate = options.lateOneIn > 0 && random.chance(1, options.lateOneIn);
      if (waiting.length === 0 && !isLate) {
        arrive();
        return;
      }
      waiting.push(arrive);
      if (waiting.length > 1) return;
      watch.fault('message delayed');
      process.after(random.between(1, options.lateMsMax * 1000), () => {
        // A closed link carries nothing more.
        for (const run of waiting.splice(0)) if (attached) run();
      });
    };
  };
  const [there, back] = [lane(), lane()];
  return {
    map: host.map.cluster,
    epochOf: (partition) => host.epochOf(partition),
    ready: (partition) => host.dispatcher.ready(partition),
    onMapChange: (run) => host.map.onChange(run),
    checkMap: (run) => run(true),
    send: (to, from, message) => {
      there(() => {
        watch.toLeader(to, from, message);
        host.dispatcher.send(to, from, message);
      });
    },
    attach: (router): Cancel => {
      const detach = host.dispatcher.attach({
        id: router.id,
        finishesSteps: router.finishesSteps,
        leadership: (partition, epoch) => back(() => router.leadership(partition, epoch)),
        deliver: (messages) => {
          for (const message of messages) watch.fromLeader(router.id, message);
          back(() => router.deliver(messages));
        },
      });
      return () => {
        attached = false;
        detach();
      };
    },
  };
}
