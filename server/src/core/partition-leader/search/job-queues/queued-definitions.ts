/** The definitions that need a queue: those in the log, and the one for the events of named readers. */

import { eventTag, type FieldPath, initialPartitionOf, parseFieldPath } from '@tuplet/proto';
import type { Slot, SpaceId } from '../../../../base/ids.ts';
import type { Definition } from '../../../../schema/gen/log.ts';
import type { SpaceRecord } from '../../../../schema/gen/map.ts';
import { routingOf } from '../../../cluster/space-checks.ts';
import { needsQueue, plainDefinition } from '../../../partition/grid/definition.ts';
import { type Defined, newDefined } from '../../../partition/grid/definition-table.ts';
import { RecentTakes } from '../../../partition/grid/recent-takes.ts';
import type { PartitionState } from '../../../partition/partition-state.ts';

/** Semantics 12.3: a reader handles the events of each slot in order. */
const eventDefinition: Definition = {
  ...plainDefinition([eventTag]),
  key: ['1', '5.slot'].map((text) => parseFieldPath(text) as FieldPath),
  isOrdered: true,
};

/** The slot of the tuples that the events of named readers become. */
export function eventSlot(space: SpaceRecord): Slot {
  return routingOf(space).slotOfTag(eventTag) as Slot;
}

/** What the definitions of queues are derived from. */
export interface DefinitionSource {
  readonly state: PartitionState;
  readonly ports: {
    readonly map: {
      readonly lineage: { readonly initialPartitions: number };
      spaceById(id: SpaceId): SpaceRecord | undefined;
    };
  };
}

export class QueuedDefinitions {
  readonly #context: DefinitionSource;
  #spaces = new Map<SpaceId, readonly Defined[]>();
  /** What `#spaces` was computed from. */
  #seen = { changes: -1, readers: -1 };

  constructor(context: DefinitionSource) {
    this.#context = context;
  }

  of(space: SpaceId): readonly Defined[] {
    return this.#spaces.get(space) ?? [];
  }

  /** The spaces whose definitions have changed since the last call. Cheap if there are none. */
  changedSpaces(): readonly SpaceId[] {
    const { state } = this.#context;
    const { changes } = state.definitions;
    const { changes: readers } = state.readers;
    const seen = this.#seen;
    if (changes === seen.changes && readers === seen.readers) return unchanged;
    this.#seen = { changes, readers };
    const before = this.#spaces;
    const defined = state.definitions.all().map(({ space }) => space);
    const spaces = new Set([...before.keys(), ...defined, ...state.readers.spaces.keys()]);
    this.#spaces = new Map(
      [...spaces]
        .map((space) => [space, this.#current(space)] as const)
        .filter(([, all]) => all.length > 0),
    );
    return [...spaces].filter((space) => {
      const [old = [], now] = [before.get(space), this.of(space)];
      return old.length !== now.length || old.some((each, at) => each !== now[at]);
    });
  }

  #current(space: SpaceId): readonly Defined[] {
    const { state, ports } = this.#context;
    const queued = state.definitions
      .ofSpace(space)
      .filter(({ definition }) => needsQueue(definition));
    const record = ports.map.spaceById(space);
    // A node with an outdated map does not know the slot, and then keeps the queue in each partition.
    const hasEvents =
      record === undefined ||
      initialPartitionOf(eventSlot(record), ports.map.lineage.initialPartitions) ===
        state.family.root;
    if (!hasEvents || !state.readers.spaces.has(space)) return queued;
    const events =
      this.of(space).find(({ definition }) => definition === eventDefinition) ??
      newDefined(
        space,
        eventDefinition,
        undefined,
        new RecentTakes(),
        this.#context.state.tuples.comparisons,
      );
    return [...queued, events];
  }
}

const unchanged: readonly SpaceId[] = [];
