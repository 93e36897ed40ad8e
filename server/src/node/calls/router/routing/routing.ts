/**
 * Finds the space of a call, validates its tuples and templates, and computes their slots and
 * partitions. This needs only the request and the cluster map.
 */

import {
  CompiledCut,
  canonicalTuple,
  durationMsMax,
  ELEMENT_TAG,
  eventTag,
  FieldOffsets,
  isProblem,
  type Layout,
  type Problem,
  type Routing,
  reservedTagOf,
  scheduleTag,
  type Template,
  type Value,
  Writer,
} from '@tuplet/proto';
import type { Cancel } from '../../../../base/environment.ts';
import {
  originOf,
  type PartitionId,
  partitionOf,
  type Slot,
  type SpaceId,
  type TupleId,
} from '../../../../base/ids.ts';
import type { Lineage } from '../../../../core/cluster/lineage.ts';
import { layoutOf, spaceNameProblem } from '../../../../core/cluster/space-checks.ts';
import {
  type Failure,
  invalid,
  isFailure,
  noMapLeader,
  noSpace,
} from '../../../../schema/failure.ts';
import { templates } from '../../../../schema/fields.ts';
import type { ClaimKey, NewTuple, ReadId } from '../../../../schema/gen/log.ts';
import type { Cut, SpaceRecord } from '../../../../schema/gen/map.ts';
import type { MapView } from '../../../network/leader-access.ts';
import { scheduleProblem } from '../../schedules/schedule.ts';
import type { RequestedTuple, SpaceRef } from '../requests/request.ts';

/** The partitions that can contain matches of a template. */
export interface Target {
  readonly template: Template;
  /** Sorted by number, at least one. */
  readonly partitions: readonly PartitionId[];
}

/** A tuple and its partition. */
export interface PlacedTuple {
  readonly partition: PartitionId;
  readonly tuple: NewTuple;
}

/** From this size, compiling a template again costs much more than remembering it, in bytes. */
const largeTemplateBytes = 16_384;

/** A space in one layout of the partitions, with its compiled routing. */
export class RoutedSpace {
  readonly clusterId: string;
  readonly id: SpaceId;
  readonly record: SpaceRecord;
  readonly lineage: Lineage;
  readonly #routing: Routing;
  readonly #layout: Layout;
  readonly #offsets: FieldOffsets = new FieldOffsets();
  /** Those of templates with several partitions. Finding them costs more than the rest of a take. */
  readonly #multiPartitionTargets = new WeakMap<Template, Target>();
  /** Those of large templates, by the bytes in their request. Several steps of a call ask for them. */
  readonly #largeTargets = new WeakMap<Uint8Array, { target: Target; lasts: boolean }>();

  constructor(record: SpaceRecord, map: Pick<MapView, 'clusterId' | 'lineage'>) {
    this.clusterId = map.clusterId;
    this.id = record.id;
    this.record = record;
    this.lineage = map.lineage;
    this.#layout = layoutOf(record, map.lineage);
    this.#routing = this.#layout.routing;
  }

  /** What messages say about this layout (protocol Y4). Undefined for the initial one. */
  get layout(): number | undefined {
    return this.lineage.layout || undefined;
  }

  /**
   * Returns the tuple in canonical form with its partition, or why it is invalid. `field` names the
   * argument in the error.
   */
  place(tuple: RequestedTuple, field: string): PlacedTuple | Failure {
    const { tupleBytesMax } = this.record.settings;
    const bytes = canonicalTuple(tuple.bytes, { tupleBytesMax });
    if (isProblem(bytes)) {
      const isTooLarge = bytes.reason === 'TUPLE_TOO_LARGE';
      const fix = isTooLarge
        ? '; store large data elsewhere, or create a space with a higher tupleBytesMax'
        : '';
      return rejectedArgument({ ...bytes, message: bytes.message + fix }, field);
    }
    const { leaseMs, delayMs, schedule, trace, original } = tuple;
    const mistimed =
      leaseMs === undefined && delayMs === undefined ? undefined : timesProblem(tuple);
    if (mistimed !== undefined) return mistimed;
    const offsets = this.#offsets.scan(bytes);
    const reserved = reservedTagOf(bytes, offsets);
    if (reserved !== undefined) {
      if (reserved !== scheduleTag || tuple.isSchedule !== true)
        return invalid('REQUEST_INVALID', field, reservedTags[reserved]);
      const problem = scheduleProblem(bytes);
      if (problem !== undefined) return invalid('REQUEST_INVALID', problem.field, problem.message);
    }
    const slot = this.#routing.slotOfTuple(bytes, offsets) as Slot;
    const partition = this.#layout.partitionOfTuple(slot, bytes, offsets) as PartitionId;
    return { partition, tuple: { slot, bytes, leaseMs, delayMs, schedule, trace, original } };
  }

  /**
   * Compiles a template and finds the partitions that can contain matches. `lasts`: for waiting calls and reads of
   * transactions. The result then does not keep the request's buffer in memory, and calls with the same template share
   * the compiled one.
   */
  target(template: Uint8Array, field: string, lasts = false): Target | Failure {
    if (template.length < largeTemplateBytes) return this.#findTarget(template, field, lasts);
    const known = this.#largeTargets.get(template);
    if (known !== undefined && (known.lasts || !lasts)) return known.target;
    const target = this.#findTarget(template, field, lasts);
    if (!isFailure(target)) this.#largeTargets.set(template, { target, lasts });
    return target;
  }

  #findTarget(template: Uint8Array, field: string, lasts: boolean): Target | Failure {
    const compiled = templates.compiled(
      { bytes: template, start: 0, end: template.length },
      lasts ? 'shared' : 'view',
    );
    if (isProblem(compiled)) return rejectedArgument(compiled, field);
    const known = this.#multiPartitionTargets.get(compiled);
    if (known !== undefined) return known;
    const partitions = this.#layout.partitionsOfTemplate(compiled) ?? this.lineage.partitions;
    const target = { template: compiled, partitions } as Target;
    if (lasts && partitions.length > 1) this.#multiPartitionTargets.set(compiled, target);
    return target;
  }

  /** The slots in which a template can match. Undefined: all. */
  slotsOf(template: Template | undefined): readonly Slot[] | undefined {
    return template && (this.#routing.slotsOfTemplate(template) as readonly Slot[] | undefined);
  }

  /** Whether a cut can move matches of a template, or without one, tuples of this space. */
  mayMove(cut: Cut, template: Template | undefined): boolean {
    const compiled = CompiledCut.of(cut);
    if (compiled.space === undefined)
      return this.slotsOf(template)?.some((slot) => slot >= cut.slot) ?? true;
    return compiled.space === this.id && (!template || compiled.mayMoveMatch(template));
  }

  /** The canonical tuple of two encoded values, or why one of them is invalid. */
  canonical(tag: Uint8Array, key: Uint8Array): Uint8Array | Failure {
    const writer = new Writer(tag.length + key.length + 16);
    for (const value of [tag, key]) {
      writer.byte(ELEMENT_TAG);
      writer.lengthDelimited(value);
    }
    const tuple = canonicalTuple(writer.view(), this.record.settings);
    return isProblem(tuple) ? rejectedArgument({ ...tuple, field: '' }, 'tag or key') : tuple;
  }

  /** The partition of the canonical tuple `[tag, key]`. */
  partitionOfKey(tagAndKey: Uint8Array): PartitionId {
    const offsets = this.#offsets.scan(tagAndKey);
    const tag = tagAndKey.subarray(offsets.start(0), offsets.end(0));
    const key = tagAndKey.subarray(offsets.start(1));
    return this.#layout.partitionOfKey(tag, key) as PartitionId;
  }

  /** See `Layout.partitionsOfTag`. */
  partitionsOfTag(tag: Value): readonly PartitionId[] {
    return this.#layout.partitionsOfTag(tag) as readonly PartitionId[];
  }

  /** See `Layout.partsOfTag`. */
  partsOfTag(tag: Value): ReturnType<Layout['partsOfTag']> {
    return this.#layout.partsOfTag(tag);
  }

  /** Y5: the partitions that can have a tuple, or why there are none. `field` names the id in the error. */
  holdersOfTuple(tuple: TupleId, field: string): readonly PartitionId[] | Failure {
    return this.lineage.holdersOfTuple(tuple) ?? noSuchId(field, tuple);
  }

  /** The same for a claim. Usually there is only one. */
  holdersOfClaim(claim: ClaimKey, field: string): readonly PartitionId[] | Failure {
    if (!this.lineage.knows(partitionOf(claim.tuple))) return noSuchId(field, claim.tuple);
    const holders = this.lineage.holdersOfClaim(claim);
    if (holders !== undefined) return holders;
    const message = `no claim of tuple ${claim.tuple} can have the revision ${claim.revision}`;
    return { ...invalid('REQUEST_INVALID', field, message), unknownPartition: originOf(claim) };
  }

  /** Returns an error if one of these reads names no partition. */
  rejectionOfReads(reads: readonly ReadId[], field: string): Failure | undefined {
    const { partition } = reads.find((read) => !this.lineage.knows(read.partition)) ?? {};
    if (partition === undefined) return undefined;
    const message = `a check names partition ${partition}, which does not exist; pass the checks of this cluster unchanged`;
    return { ...invalid('REQUEST_INVALID', field, message), unknownPartition: partition };
  }

  /** Whether the read's partition has split since the read. That invalidates the read, but the new child cannot detect it. */
  hasSplitSince({ partition, leadership }: ReadId): boolean {
    return this.lineage.splits.some(
      ({ parent, revision }) => parent === partition && revision >= leadership,
    );
  }

  /**
   * M6: addresses the reads of partitions that have merged to their heirs. They are no longer valid there, but a
   * repeated commit finds its result.
   */
  atHeirs(reads: readonly ReadId[]): readonly ReadId[] {
    const { lineage } = this;
    if (lineage.merges.length === 0) return reads;
    return reads.map((read) => ({ ...read, partition: lineage.heirOf(read.partition) }));
  }

  /** Whether a cut has moved a tuple of this space, if its partition had the tuple then. */
  moves(cut: Cut, tuple: Uint8Array): boolean {
    const offsets = this.#offsets.scan(tuple);
    const slot = this.#routing.slotOfTuple(tuple, offsets);
    return CompiledCut.of(cut).moves(this.id, slot, tuple, offsets);
  }

  /** All partitions. */
  everywhere(): readonly PartitionId[] {
    return this.lineage.partitions;
  }
}

/** The spaces of the cluster map. A space is compiled on first use. */
export class SpaceDirectory {
  readonly #map: MapView;
  /** Calls `run` with true when this node has the newest map, or with false if it cannot get it. */
  readonly checkMap: (run: (isSeen: boolean) => void) => void;
  readonly #routed: Map<SpaceId, RoutedSpace> = new Map();
  readonly #observers: Set<() => void> = new Set();

  constructor(map: MapView, checkMap: (run: (isSeen: boolean) => void) => void) {
    this.#map = map;
    this.checkMap = checkMap;
  }

  get lineage(): Lineage {
    return this.#map.lineage;
  }

  /** Finds a space in this node's map, which can be outdated: see `mayLag`. */
  resolve(ref: SpaceRef): RoutedSpace | Failure {
    const isNamed = 'name' in ref;
    if (!isNamed && ref.mapEpoch !== this.#map.epoch)
      return staleMap(ref.mapEpoch, this.#map.epoch);
    const record = isNamed ? this.#map.space(ref.name) : this.#map.spaceById(ref.id as SpaceId);
    if (record !== undefined) {
      const routed = this.#routed.get(record.id);
      // The map has a new record when the quotas or the history have changed.
      const isCurrent = routed?.record === record && routed.lineage === this.#map.lineage;
      return isCurrent ? routed : this.#prepare(record);
    }
    if (!isNamed) return invalid('SPACE_NOT_FOUND', 'space_id', `no space has the id ${ref.id}`);
    return ref.name === ''
      ? invalid('REQUEST_INVALID', 'space', 'missing; set the name of a space')
      : noSpace(ref.name, 'space');
  }

  /**
   * Whether a newer map may contain a space that `resolve` did not find. If so, read the cluster's
   * current map before you reject the call (semantics 6.12).
   */
  mayLag(ref: SpaceRef): boolean {
    if ('name' in ref) return spaceNameProblem(ref.name, '') === undefined;
    return ref.mapEpoch >= this.#map.epoch;
  }

  /**
   * Calls `run` when it is certain whether the space exists. If this node's map contains the space,
   * that is now. Otherwise reads the cluster's current map first, and passes a failure if that is
   * not possible.
   */
  settle(ref: SpaceRef, run: (failure: Failure | undefined) => void): void {
    if (!isFailure(this.resolve(ref)) || !this.mayLag(ref)) run(undefined);
    else this.checkMap((isSeen) => run(isSeen ? undefined : noMapLeader));
  }

  /** A reference that is valid in this node's present map, unless the space was dropped. */
  refTo(id: number): SpaceRef {
    return { id, mapEpoch: this.#map.epoch };
  }

  /** Calls `run` when this node's map has a layout, or a newer one. That can be now. */
  afterLayout(layout: number, run: () => void): void {
    if (this.lineage.layout >= layout) run();
    else {
      const cancel = this.onChange(() => {
        if (this.lineage.layout < layout) return;
        cancel();
        run();
      });
    }
  }

  /** Returns an error if the space was dropped, or undefined. A dropped space never returns. */
  dropped(id: SpaceId): Failure | undefined {
    if (this.#map.spaceById(id) !== undefined) return undefined;
    return { reason: 'SPACE_NOT_FOUND', message: `space ${id} was dropped` };
  }

  /** Calls `run` after map changes. */
  onChange(run: () => void): Cancel {
    // Wrap the function, so that the same `run` can be registered twice.
    const observer = (): void => run();
    this.#observers.add(observer);
    return () => void this.#observers.delete(observer);
  }

  /** Called by the router when the map has changed. */
  changed(): void {
    for (const observer of [...this.#observers]) observer();
  }

  #prepare(record: SpaceRecord): RoutedSpace {
    // Dropped spaces stay in the cache. That is safe because ids are never reused, but the size
    // needs a limit.
    if (this.#routed.size > routedSpacesMax) this.#routed.clear();
    const routed = new RoutedSpace(record, this.#map);
    this.#routed.set(record.id, routed);
    return routed;
  }
}

/**
 * Checks the lease and the delay of a tuple. The gateway has already checked those of clients, but not what
 * the node itself writes.
 */
function timesProblem({ leaseMs, delayMs }: RequestedTuple): Failure | undefined {
  for (const [field, ms = 1] of Object.entries({ lease: leaseMs, delay: delayMs }))
    if (!Number.isInteger(ms) || ms < 1 || ms > durationMsMax) {
      const message = `must be a whole number of ms, from 1 to ${durationMsMax} (100 years), got ${ms}`;
      return invalid('REQUEST_INVALID', field, message, durationMsMax);
    }
  if (delayMs === undefined || leaseMs === undefined || delayMs < leaseMs) return undefined;
  const message = `the delay of ${delayMs} ms must be shorter than the lease of ${leaseMs} ms`;
  return invalid('REQUEST_INVALID', 'delay', message);
}

/** Data from others, such as the results of a worker, must not start endless work, or forge an event. */
const reservedTags = {
  [scheduleTag]: `the tag ${scheduleTag} belongs to schedules; create one with space.schedules.set, or with \`tuplet schedule create\``,
  [eventTag]: `the tag ${eventTag} belongs to the events of named readers, which only the servers write; use another tag`,
};

/** Maximum number of cached spaces. Each needs a few kilobytes and is rebuilt when needed. */
const routedSpacesMax = 4_096;

function staleMap(asked: number, present: number): Failure {
  return {
    reason: 'STALE_MAP',
    field: 'map_epoch',
    message: `the call was routed with version ${asked} of the cluster map, but the current version is ${present}`,
  };
}

/** Converts an error of a codec into a failure that names the argument. */
export function rejectedArgument(problem: Problem, field: string): Failure {
  const at = [field, problem.field].filter((part) => part !== '').join('.');
  return invalid(problem.reason, at, problem.message, problem.limit);
}

export function noSuchId(field: string, tuple: TupleId): Failure {
  const failure = invalid('REQUEST_INVALID', field, `no tuple can have the id ${tuple}`);
  return { ...failure, unknownPartition: partitionOf(tuple) };
}
