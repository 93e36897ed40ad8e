/** The definitions that need a queue: those in the log, the one for the events of named readers, and old fair rules. */
import {
  eventTag,
  type FieldPath,
  initialPartitionOf,
  KeyedTags,
  parseFieldPath,
} from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Definition } from '../../../schema/gen/log.ts';
import { featureLevels } from '../../../schema/levels.ts';
import { keyHasher, needsQueue, plainDefinition } from '../../partition/definitions/definition.ts';
import type { Defined } from '../../partition/definitions/definitions.ts';
import { RecentTakes } from '../../partition/definitions/recent-takes.ts';
import { definitionsOfRules } from '../../partition/legacy/convert-rules.ts';
import { eventSlot } from '../event-tuples.ts';
import type { LeaderContext } from '../leader-context.ts';

/** Semantics 12.3: a reader handles the events of each slot in order. */
const eventDefinition: Definition = {
  ...plainDefinition([eventTag]),
  key: ['1', '5.slot'].map((text) => parseFieldPath(text) as FieldPath),
  isOrdered: true,
};

export class QueuedDefinitions {
  readonly #context: LeaderContext;
  #spaces = new Map<SpaceId, readonly Defined[]>();
  /** What `#spaces` was computed from. */
  #seen = { changes: -1, readers: -1, level: 0, quotas: undefined as unknown };

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  of(space: SpaceId): readonly Defined[] {
    return this.#spaces.get(space) ?? [];
  }

  /** The spaces whose definitions have changed since the last call. Cheap if there are none. */
  changedSpaces(): readonly SpaceId[] {
    const { state, ports } = this.#context;
    const { changes } = state.definitions;
    const { changes: readers } = state.readers;
    const { level } = state;
    const { quotas } = ports.map;
    const seen = this.#seen;
    if (
      changes === seen.changes &&
      readers === seen.readers &&
      level === seen.level &&
      quotas === seen.quotas
    )
      return unchanged;
    this.#seen = { changes, readers, level, quotas };
    const before = this.#spaces;
    const defined = state.definitions.all().map(({ space }) => space);
    const spaces = new Set([
      ...before.keys(),
      ...defined,
      ...state.readers.spaces.keys(),
      ...quotas.keys(),
    ]);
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
    const logged = state.definitions.ofSpace(space);
    const record = ports.map.spaceById(space);
    const isUpgraded = state.level >= featureLevels.definitions || logged.length > 0;
    const implied: Definition[] = [];
    if (record !== undefined && !isUpgraded)
      for (const { tags, key, isFair } of definitionsOfRules(record))
        if (isFair) implied.push({ ...plainDefinition(tags), key, isFair });
    // A node with an outdated map does not know the slot, and then keeps the queue in each partition.
    const hasEvents =
      record === undefined ||
      initialPartitionOf(eventSlot(record), ports.map.initialPartitions) === state.family.root;
    if (isUpgraded && hasEvents && state.readers.spaces.has(space)) implied.push(eventDefinition);
    const known = this.of(space);
    return [
      ...logged.filter(({ definition }) => needsQueue(definition)),
      ...implied.map(
        (definition) =>
          known.find((each) => each.definition === definition) ?? {
            space,
            definition,
            hashKey: keyHasher(space, definition),
            keyed: new KeyedTags(definition),
            keys: undefined,
            takes: new RecentTakes(),
          },
      ),
    ];
  }
}

const unchanged: readonly SpaceId[] = [];
