import { blockCount, equalBytes, limits } from '@tuplet/proto';
import { assert, present } from '../../base/assert.ts';
import type {
  GroupId,
  LogIndex,
  NodeId,
  PartitionId,
  SpaceId,
  Term,
  TimestampMs,
} from '../../base/ids.ts';
import { replicasMax, spacesMax, splitPartitionsMax } from '../../base/limits.ts';
import { isNodeKey } from '../../schema/checks.ts';
import type { MapOutcome, MapProblem } from '../../schema/gen/coordination.ts';
import type {
  AddNodeCommand,
  BeginMergeCommand,
  BeginMoveCommand,
  BeginPairCommand,
  BeginSplitCommand,
  BootstrapCommand,
  ClusterMapState,
  CreateSpaceCommand,
  DropMapSpaceCommand,
  DroppedSpace,
  EndChangeCommand,
  GroupPlacement,
  MapEntry,
  NodeDescription,
  NodeRecord,
  PendingChange,
  RemovePartitionCommand,
  SetAccessCommand,
  SetLevelCommand,
  SetNodeCommand,
  SetQuotasCommand,
  SpaceQuotas,
  SpaceRecord,
} from '../../schema/gen/map.ts';
import { levels, levelsText, supports } from '../../schema/levels.ts';
import { placeInitialReplicas } from './initial-placement.ts';
import { Lineage } from './lineage.ts';
import { bootstrapLearners } from './machines.ts';
import { MapResults } from './map-results.ts';
import { mergeQuotas } from './merge-quotas.ts';
import { isPresent, type NodeOutcome, Nodes, nodeProblem } from './nodes.ts';
import { partitionIds } from './partition-ids.ts';
import { childReplicaNodes, isMoving, mapGroup, Placements } from './placement-table.ts';
import {
  historyProblem,
  readerBytesProblem,
  spaceNameProblem,
  spaceSettingsProblem,
  withHistoryOf,
} from './space-checks.ts';

/** The replicas of a removed partition can hold a few more elections, until their nodes have deleted them. */
const termsSkipped = 1_000;

const defaultSpaceName = 'default';

/** The part of the contents that changes only as a whole. */
type Plain = {
  -readonly [K in keyof Omit<
    ClusterMapState,
    | 'spaces'
    | 'dropped'
    | 'nodes'
    | 'placements'
    | 'results'
    | 'splits'
    | 'merges'
    | 'layout'
    | 'pendingChange'
  >]: ClusterMapState[K];
};

/**
 * The cluster map, and which changes it accepts: the cluster's id, partitions, spaces, nodes,
 * access rights and the location of replicas. It is the state machine of group 0, so it is
 * deterministic and changes only through `apply`.
 */
export class ClusterMap {
  /** The contents, without those that have a structure of their own below. */
  #now: Plain = {
    level: levels.levelMin,
    levelHeld: false,
    appliedIndex: 0 as LogIndex,
    timestampMs: 0 as TimestampMs,
    clusterId: '',
    partitions: 0,
    epoch: 0,
    nextSpaceId: 1 as SpaceId,
    replicaCount: 0,
    bootstrap: { replicaCount: 0, initialMembers: [], backup: '' },
    access: undefined,
    accessRevision: 0,
  };
  // Invariant: each existing space is in #byName under its name and in #byId under its id. Dropped
  // spaces are in neither.
  readonly #byName = new Map<string, SpaceRecord>();
  readonly #byId = new Map<SpaceId, SpaceRecord>();
  /** Dropped spaces that some partition has not confirmed. Their names stay reserved. */
  readonly #dropped = new Map<SpaceId, DroppedSpace>();
  #nodes = new Nodes();
  #placements = new Placements();
  #results = new MapResults();
  #lineage = new Lineage(0);
  #pendingChange: PendingChange | undefined;
  /** Computed when first needed. Never changes. */
  #initialPlaces: readonly (readonly NodeId[])[] | undefined;
  #placementVersion = 0;
  /** Computed when needed. */
  #quotas: ReadonlyMap<SpaceId, SpaceQuotas> | undefined;

  /**
   * Creates the map from a snapshot. Without one, creates the map of a cluster that does not exist
   * yet.
   */
  constructor(state?: ClusterMapState) {
    if (state !== undefined) this.restore(state);
  }

  /** Replaces the contents with a snapshot from the leader. References to the map stay valid. */
  restore(state: ClusterMapState): void {
    const { spaces, dropped, nodes, placements, results, pendingChange, ...rest } = state;
    const { splits = [], merges = [], layout = 0, ...plain } = rest;
    this.#lineage = new Lineage(plain.partitions, { splits, merges, layout });
    this.#pendingChange = pendingChange;
    this.#now = { ...plain, access: plain.access };
    for (const each of [this.#byName, this.#byId, this.#dropped]) each.clear();
    this.#quotas = undefined;
    for (const space of spaces) this.#add(space);
    for (const space of dropped) this.#dropped.set(space.id, space);
    this.#nodes = new Nodes(nodes);
    this.#placements = new Placements(placements);
    this.#placementVersion += 1;
    this.#results = new MapResults(results);
  }

  get appliedIndex(): LogIndex {
    return this.#now.appliedIndex;
  }

  get timestampMs(): TimestampMs {
    return this.#now.timestampMs;
  }

  /**
   * The level of the cluster (schema/levels.ts). Until this node knows it, the lowest one that it
   * supports, because a node that joins must not write what the others cannot read.
   */
  get level(): number {
    // A node can learn of a level that it does not support, if it has just gone back to an older
    // version. It then cannot read new entries, but must not write any that it cannot read itself.
    return Math.min(this.#now.level, levels.levelMax);
  }

  /** Whether the level must not rise by itself. */
  get isLevelHeld(): boolean {
    return this.#now.levelHeld;
  }

  /** Whether the cluster exists. */
  get bootstrapped(): boolean {
    return this.#now.partitions > 0;
  }

  /** 32 hex digits. Empty until the cluster is created. */
  get clusterId(): string {
    return this.#now.clusterId;
  }

  /** The partitions, with their published splits and merges. The same object until they change. */
  get lineage(): Lineage {
    return this.#lineage;
  }

  /** The split or merge that has begun, but is not published. */
  get pendingChange(): PendingChange | undefined {
    return this.#pendingChange;
  }

  /** Planned number of replicas per partition. */
  get replicaCount(): number {
    return this.#now.replicaCount;
  }

  /**
   * Id of the backup that the cluster was restored from, as in `RestoredMap`. Empty if there is
   * none.
   */
  get backup(): string {
    return this.#now.bootstrap.backup;
  }

  /** As in `RestoredMap`. 0 if the cluster was not restored. */
  get idsSkipped(): number {
    return this.#now.bootstrap.idsSkipped ?? 0;
  }

  /**
   * The roles and users of clients, as an encoded tuplet.v1.Access. Undefined if there are none.
   */
  get access(): Uint8Array | undefined {
    return this.#now.access;
  }

  /** Increases whenever `access` changes. */
  get accessRevision(): number {
    return this.#now.accessRevision;
  }

  /** Increases whenever nodes or placements change. Each process has its own count. */
  get placementVersion(): number {
    return this.#placementVersion;
  }

  /** All nodes, sorted by id. Includes removed ones, until a full map forgets them. */
  nodes(): readonly NodeRecord[] {
    return this.#nodes.all();
  }

  node(id: NodeId): NodeRecord | undefined {
    return this.#nodes.get(id);
  }

  /** Whether a node was removed, even if the map has forgotten it. */
  wasRemoved(id: NodeId): boolean {
    return this.#nodes.wasRemoved(id);
  }

  /** The replicas of a group and their nodes. Undefined until the cluster is created. */
  placement(group: GroupId): GroupPlacement | undefined {
    return this.#placements.get(group);
  }

  /** The placements of all groups, sorted by group. */
  placements(): readonly GroupPlacement[] {
    return this.#placements.all();
  }

  /** The node of a replica. Undefined if the map does not contain the replica. */
  nodeOf(group: GroupId, replica: number): NodeId | undefined {
    return this.#placements.nodeOf(group, replica) ?? this.#unbornNodeOf(group, replica);
  }

  /** Y1: the child of the pending split has no placement yet, but its replicas are on the nodes of its parent. */
  #unbornNodeOf(group: GroupId, replica: number): NodeId | undefined {
    const pending = this.#pendingChange;
    const parent = pending?.cut && group === pending.child && this.placement(pending.parent);
    if (!parent) return undefined;
    return childReplicaNodes(parent, this.#lineage.mergeOf(group)?.removal).get(replica);
  }

  /**
   * The nodes with a group's first replicas, sorted. For group 0 these are all initial members. The
   * result never changes, even after replicas move.
   */
  initialMembersOf(group: GroupId): readonly NodeId[] {
    if (group === mapGroup) return this.#now.bootstrap.initialMembers.map(({ id }) => id);
    const { initialMembers, replicaCount, restoredChildren = [] } = this.#now.bootstrap;
    const { partitions } = this.#now;
    // The child of a split begins on the nodes of its parent, and without a bootstrap.
    if (group > partitions && !restoredChildren.includes(group as PartitionId)) return [];
    const count = Math.max(partitions, ...restoredChildren);
    this.#initialPlaces ??= placeInitialReplicas(initialMembers, count, replicaCount);
    return this.#initialPlaces[group - 1] ?? [];
  }

  /** Increases by one whenever a space is created or dropped, or the partitions may have changed. */
  get epoch(): number {
    return this.#now.epoch;
  }

  space(name: string): SpaceRecord | undefined {
    return this.#byName.get(name);
  }

  spaceById(id: SpaceId): SpaceRecord | undefined {
    return this.#byId.get(id);
  }

  /** Whether a space with this id was dropped. Ids are never reused. */
  wasDropped(id: SpaceId): boolean {
    return id < this.#now.nextSpaceId && !this.#byId.has(id);
  }

  /** All existing spaces, sorted by id. */
  spaces(): readonly SpaceRecord[] {
    return [...this.#byId.values()];
  }

  /** The quotas of all spaces that have any. The same object until a space or its quotas change. */
  get quotas(): ReadonlyMap<SpaceId, SpaceQuotas> {
    this.#quotas ??= new Map(
      this.spaces().flatMap(({ id, settings: { quotas } }) =>
        quotas === undefined ? [] : [[id, quotas] as const],
      ),
    );
    return this.#quotas;
  }

  /** Dropped spaces whose tuples may still be on some partition. */
  dropped(): readonly SpaceId[] {
    return [...this.#dropped.keys()];
  }

  /**
   * Whether the name is still reserved by a dropped space. Nodes with an older map may use the
   * dropped space under this name until the partitions have confirmed the drop. If a new space had
   * the same name, it would not get their writes.
   */
  isDropping(name: string): boolean {
    for (const space of this.#dropped.values()) if (space.name === name) return true;
    return false;
  }

  /** Returns the whole contents, for a snapshot. */
  state(): ClusterMapState {
    return {
      ...this.#now,
      spaces: this.spaces(),
      dropped: [...this.#dropped.values()],
      nodes: this.nodes(),
      placements: this.placements(),
      results: this.#results.all(),
      splits: this.#lineage.splits,
      merges: this.#lineage.merges,
      layout: this.#lineage.layout || undefined,
      pendingChange: this.#pendingChange,
    };
  }

  /** Skips an entry that does not change the map: the start of a term, or a change of replicas. */
  pass(index: LogIndex): void {
    assert(index === this.#now.appliedIndex + 1, 'entries must be applied in order');
    this.#now.appliedIndex = index;
  }

  /**
   * Applies the next entry. A rejected command changes only the applied index and the timestamp.
   */
  apply(index: LogIndex, entry: MapEntry): MapOutcome {
    assert(index === this.#now.appliedIndex + 1, 'entries must be applied in order');
    this.#now.appliedIndex = index;
    if (entry.timestampMs > this.#now.timestampMs) this.#now.timestampMs = entry.timestampMs;
    this.#results.forget(this.#now.timestampMs);
    const { command } = entry;
    switch (command.kind) {
      case 'lead':
        return { kind: 'done' };
      case 'bootstrap':
        return this.#bootstrap(command, entry.level);
      case 'create-space':
      case 'drop-space':
        return this.#resultOf(command) ?? this.#change(command);
      case 'forget-space':
        this.#dropped.delete(command.space);
        return { kind: 'done' };
      default:
        assert(this.bootstrapped, 'the cluster must exist before its nodes change');
    }
    switch (command.kind) {
      case 'begin-move':
      case 'begin-pair':
        return this.#begun(this.#beginMove(command));
      case 'begin-split':
        return this.#begun(this.#beginSplit(command));
      case 'end-change':
        this.#endChange(command);
        return { kind: 'done' };
      case 'begin-merge':
        return this.#begun(this.#beginMerge(command));
      case 'remove-partition':
        this.#removePartition(command);
        return { kind: 'done' };
      case 'placed': {
        const isRemoved = (node: NodeId): boolean => this.node(node)?.state === 'removed';
        if (this.#placements.placed(command, isRemoved)) this.#placementVersion += 1;
        return { kind: 'done' };
      }
      case 'add-node':
        return this.#addNode(withoutEmptyMachine(command));
      case 'describe-node': {
        const described = withoutEmptyMachine(command);
        return this.#changed(nodeProblem(described) ?? this.#nodes.describe(described));
      }
      case 'set-node':
        return this.#changed(this.#emptyProblem(command) ?? this.#nodes.set(command));
      case 'set-access':
        return this.#setAccess(command);
      case 'set-quotas':
        return this.#setQuotas(command);
      case 'set-level':
        return this.#setLevel(command);
      case 'set-replicas':
        assert(
          command.count >= 1 && command.count <= replicasMax,
          'the number of replicas must be 1 to 7',
        );
        this.#now.replicaCount = command.count;
        this.#placementVersion += 1;
        return { kind: 'done' };
    }
  }

  #addNode(command: AddNodeCommand): MapOutcome {
    assert(isNodeKey(command.key), 'a key must have 32 hex digits');
    const { lastId } = this.#nodes;
    const placed = this.placement(mapGroup)?.replicas.map(({ node }) => node) ?? [];
    const outcome = this.#changed(nodeProblem(command) ?? this.#nodes.add(command, placed));
    if (outcome.kind === 'node' && outcome.node.id > lastId)
      this.#placements.addLearner(outcome.node.id);
    return outcome;
  }

  #beginMove(command: BeginMoveCommand | BeginPairCommand): MapProblem | undefined {
    const { group } = command;
    const recordOf = (node: NodeId): NodeRecord | undefined => this.node(node);
    if (group === this.#pendingChange?.parent && this.#pendingChange.cut !== undefined)
      return busy(`partition ${group} is splitting`);
    return command.kind === 'begin-move'
      ? this.#placements.begin(command, recordOf)
      : this.#placements.beginPair(command, recordOf);
  }

  /** Y1: reserves a number for the child. */
  #beginSplit({ parent, cut, requestId }: BeginSplitCommand): MapProblem | undefined {
    const { splits, merges, partitions, groups } = this.#lineage;
    const begun = [...splits, ...merges.map(({ split }) => split), this.#pendingChange];
    if (requestId && begun.some((split) => split?.requestId === requestId)) return undefined;
    const placement = this.placement(parent);
    if (this.#pendingChange !== undefined) return stillChanging(this.#pendingChange);
    if (placement === undefined || !partitions.includes(parent))
      return busy(`partition ${parent} has merged`);
    // The cut may have been planned before another split, or by a node whose map lags.
    if (!this.#lineage.hasTuplesOf(parent, cut))
      return busy(`the tuples to split off are no longer in partition ${parent}`);
    if (isMoving(placement)) return busy(`replicas of partition ${parent} are moving`);
    const child = partitionIds(splitPartitionsMax).find((each) => !groups.includes(each));
    if (child === undefined) {
      const message = `the cluster already has ${groups.length} partitions, which is the limit; drop spaces that you no longer need, so that theirs can merge`;
      return { reason: 'CANNOT_SPLIT', field: '', message, limit: splitPartitionsMax };
    }
    this.#pendingChange = { attempt: this.#now.appliedIndex, parent, child, cut, requestId };
    return undefined;
  }

  /** M1: begins to undo the split of a child. */
  #beginMerge({ child }: BeginMergeCommand): MapProblem | undefined {
    if (this.#pendingChange !== undefined) return stillChanging(this.#pendingChange);
    const split = this.#lineage.splits.find((each) => each.child === child);
    if (split === undefined || !this.#lineage.canUndo(split))
      return busy(`other partitions must merge before partition ${child}`);
    const { appliedIndex: attempt } = this.#now;
    this.#pendingChange = { attempt, parent: split.parent, child, cut: undefined };
    return undefined;
  }

  #endChange({ attempt, split, merge }: EndChangeCommand): void {
    if (attempt !== this.#pendingChange?.attempt) return;
    const { requestId, child } = this.#pendingChange;
    const { splits, merges } = this.#lineage;
    this.#pendingChange = undefined;
    this.#placementVersion += 1;
    this.#now.epoch += 1;
    if (split !== undefined) {
      const published = { ...split, requestId };
      this.#placements.addChild(split.parent, child, this.#lineage.mergeOf(child)?.removal);
      this.#lineage = this.#lineage.with({ layout: split.layout, splits: [...splits, published] });
    } else if (merge !== undefined) {
      const undone = present(
        splits.find((each) => each.child === child),
        'a merge must undo a split',
      );
      this.#lineage = this.#lineage.with({
        layout: merge.layout,
        splits: splits.filter((each) => each !== undone),
        merges: [
          ...merges.filter((each) => each.split.child !== child),
          { ...merge, split: undone },
        ],
      });
    }
  }

  /** M8: frees the number of a closed partition. */
  #removePartition({ partition, layout, term }: RemovePartitionCommand): void {
    const merge = this.#lineage.mergeOf(partition);
    if (merge?.layout !== layout || merge.removal !== undefined) return;
    const { nextReplica } = this.#placements.remove(partition);
    const removal = { nextReplica, nextTerm: (term + termsSkipped) as Term };
    const merges = this.#lineage.merges.map((each) =>
      each === merge ? { ...each, removal } : each,
    );
    this.#lineage = this.#lineage.with({ merges });
    this.#placementVersion += 1;
    this.#now.epoch += 1;
  }

  /** The stored result of a repeated request, if any, with all quotas of its space. */
  #resultOf(command: CreateSpaceCommand | DropMapSpaceCommand): MapOutcome | undefined {
    const result = this.#results.of(command);
    const space = this.#byId.get(result?.space.id as SpaceId);
    return result === undefined || space === undefined ? result : { ...result, space };
  }

  #change(command: CreateSpaceCommand | DropMapSpaceCommand): MapOutcome {
    const outcome =
      command.kind === 'create-space' ? this.#create(command) : this.#drop(command.name);
    const { requestId } = command;
    if (requestId !== undefined && (outcome.kind === 'created' || outcome.kind === 'dropped'))
      this.#results.keep({ ...outcome, requestId, timestampMs: this.#now.timestampMs });
    return outcome;
  }

  #setAccess({ access, revision }: SetAccessCommand): MapOutcome {
    // The client repeats a request whose answer was lost.
    if (isSame(access, this.#now.access)) return { kind: 'done' };
    if (revision !== this.#now.accessRevision) {
      const message = `the roles and users have changed: they have revision ${this.#now.accessRevision} now`;
      return {
        kind: 'rejected',
        problem: { reason: 'REVISION_CHANGED', field: 'revision', message },
      };
    }
    // Copy the bytes, because they are part of a larger buffer.
    this.#now.access = access?.slice();
    this.#now.accessRevision += 1;
    return { kind: 'done' };
  }

  #setQuotas(command: SetQuotasCommand): MapOutcome {
    const { name } = command;
    const space = this.#byName.get(name);
    if (space === undefined) return noSpace(name);
    const merged = mergeQuotas(space.settings.quotas, command);
    const quotas = withHistoryOf(space.settings.quotas, merged);
    const changed = { ...space, settings: { ...space.settings, quotas } };
    const problem = quotasProblem(quotas, 'quotas');
    if (problem !== undefined) return { kind: 'rejected', problem };
    this.#quotas = undefined;
    this.#byName.set(name, changed);
    this.#byId.set(space.id, changed);
    return { kind: 'done' };
  }

  #setLevel({ level, held }: SetLevelCommand): MapOutcome {
    const unfit = this.nodes().filter((node) => isPresent(node) && !supports(node, level));
    if (unfit.length === 0) {
      this.#now.level = level;
      this.#now.levelHeld = held;
      this.#placementVersion += 1;
      return { kind: 'done' };
    }
    const each = unfit.map((node) => `${node.name} supports ${levelsText(node)}`);
    const message = `not every node supports level ${level}: ${each.join(', ')}`;
    return { kind: 'rejected', problem: { reason: 'LEVEL_UNSUPPORTED', field: 'level', message } };
  }

  #begun(problem: MapProblem | undefined): MapOutcome {
    if (problem !== undefined) return { kind: 'rejected', problem };
    this.#placementVersion += 1;
    return { kind: 'done' };
  }

  #changed(outcome: NodeOutcome): MapOutcome {
    if ('reason' in outcome) return { kind: 'rejected', problem: outcome };
    this.#placementVersion += 1;
    return { kind: 'node', node: outcome };
  }

  /** Returns why a node cannot be removed yet: it still has replicas or a vote. */
  #emptyProblem({ node, state }: SetNodeCommand): MapProblem | undefined {
    if (state !== 'removed') return undefined;
    const replicas = this.#placements.countOn(node);
    const votes = this.placement(mapGroup)?.replicas.find((place) => place.node === node);
    if (replicas === 0 && (votes === undefined || votes.role === 'learner')) return undefined;
    const what =
      replicas === 0 ? 'a vote in the cluster map' : `replicas of ${replicas} partitions`;
    const message = `node ${node} has ${what}: drain it, or replace it if it is lost, and wait`;
    return { reason: 'NODE_NOT_EMPTY', field: 'node', message };
  }

  #bootstrap(command: BootstrapCommand, level: number): MapOutcome {
    const { clusterId, partitions, replicaCount, restored } = command;
    // A new leader may propose this entry again, because it does not know the first one. Only the
    // first one counts.
    if (this.bootstrapped) return { kind: 'done' };
    assert(partitions >= 1 && partitions <= blockCount, 'each partition must have a block');
    this.#now.level = level;
    const initialMembers = command.initialMembers.map(withoutEmptyMachine);
    this.#now.clusterId = clusterId;
    this.#now.partitions = partitions;
    this.#now.replicaCount = replicaCount;
    const { splits = [], merges = [], layout = 0 } = restored ?? {};
    this.#lineage = new Lineage(partitions, { splits, merges, layout });
    this.#now.bootstrap = {
      replicaCount,
      initialMembers: initialMembers.map(({ id, zone, machine }) => ({ id, zone, machine })),
      backup: restored?.backup ?? '',
      restoredChildren: this.#lineage.groups.slice(partitions),
      idsSkipped: restored?.idsSkipped,
      spreads: command.spreads,
    };
    for (const initialMember of initialMembers)
      this.#nodes.put({ ...initialMember, key: '', state: 'member' });
    this.#placements.found(
      mapGroup,
      this.initialMembersOf(mapGroup),
      bootstrapLearners(initialMembers),
    );
    for (const group of this.#lineage.groups)
      this.#placements.found(group, this.initialMembersOf(group));
    this.#placementVersion += 1;
    if (restored !== undefined) {
      for (const space of restored.spaces) this.#add(space);
      this.#now.nextSpaceId = restored.nextSpaceId;
      this.#now.epoch = restored.epoch;
      this.#now.access = restored.access?.slice();
      // The epoch has skipped ahead, so no client knows this revision.
      this.#now.accessRevision = restored.epoch;
      return { kind: 'done' };
    }
    const tupleBytesMax = limits.tupleBytesDefault;
    const settings = { like: undefined, tupleBytesMax, failuresMax: undefined, quotas: undefined };
    return this.#create({ kind: 'create-space', name: defaultSpaceName, settings });
  }

  #create({ name, settings }: CreateSpaceCommand): MapOutcome {
    assert(this.bootstrapped, 'the cluster must exist before its spaces');
    const problem = this.#createProblem({ kind: 'create-space', name, settings });
    if (problem !== undefined) return { kind: 'rejected', problem };
    const model = settings.like === undefined ? undefined : this.#byName.get(settings.like);
    const { isSpread = this.#now.bootstrap.spreads ?? false } = model?.settings ?? settings;
    const space: SpaceRecord = {
      id: this.#now.nextSpaceId,
      name,
      settings: { ...settings, isSpread },
      // Copy the routing name of the other space. That space can then be dropped.
      routingName: model === undefined ? name : model.routingName,
      createdAtMs: this.#now.timestampMs,
    };
    this.#now.nextSpaceId = (this.#now.nextSpaceId + 1) as SpaceId;
    this.#now.epoch += 1;
    this.#add(space);
    return { kind: 'created', space, epoch: this.#now.epoch };
  }

  #createProblem({ name, settings }: CreateSpaceCommand): MapProblem | undefined {
    const problem = spaceNameProblem(name, 'name') ?? spaceSettingsProblem(settings);
    if (problem !== undefined) return problem;
    if (this.#byName.has(name)) {
      return { reason: 'SPACE_EXISTS', field: 'name', message: `space ${name} already exists` };
    }
    if (this.isDropping(name)) {
      const message = `space ${name} is being dropped: not every partition has confirmed it yet`;
      return { reason: 'SPACE_DROPPING', field: 'name', message };
    }
    const { like } = settings;
    if (like !== undefined && !this.#byName.has(like)) {
      const message = `cannot create a space like ${like}: it does not exist`;
      return { reason: 'SPACE_LIKE_NOT_FOUND', field: 'settings.like', message };
    }
    // Count dropped spaces as well, because they use memory until every partition has removed their
    // tuples.
    if (this.#byId.size + this.#dropped.size >= spacesMax) {
      const message = `the cluster has reached its limit of ${spacesMax} spaces, including those that are being dropped`;
      return { reason: 'SPACES_EXHAUSTED', field: 'name', message, limit: spacesMax };
    }
    return quotasProblem(settings.quotas, 'settings.quotas');
  }

  #drop(name: string): MapOutcome {
    const space = this.#byName.get(name);
    if (space === undefined) return noSpace(name);
    this.#byName.delete(name);
    this.#byId.delete(space.id);
    this.#quotas = undefined;
    this.#dropped.set(space.id, { id: space.id, name });
    this.#now.epoch += 1;
    return { kind: 'dropped', space, epoch: this.#now.epoch };
  }

  #add(space: SpaceRecord): void {
    assert(!this.#byName.has(space.name), 'the name of a space must be unique');
    this.#byName.set(space.name, space);
    this.#byId.set(space.id, space);
    this.#quotas = undefined;
  }
}

function quotasProblem(quotas: SpaceQuotas | undefined, field: string): MapProblem | undefined {
  return readerBytesProblem(quotas, field) ?? historyProblem(quotas, field);
}

function stillChanging({ parent, child, cut }: PendingChange): MapProblem {
  return busy(cut ? `partition ${parent} is splitting` : `partition ${child} is merging`);
}

function busy(why: string): MapProblem {
  return { reason: 'MOVE_IN_PROGRESS', field: '', message: `${why}; try again` };
}

function noSpace(name: string): MapOutcome {
  const message = `there is no space ${name}`;
  return { kind: 'rejected', problem: { reason: 'SPACE_NOT_FOUND', field: 'name', message } };
}

function isSame(one: Uint8Array | undefined, other: Uint8Array | undefined): boolean {
  if (one === undefined || other === undefined) return one === other;
  return equalBytes(one, 0, one.length, other, 0, other.length);
}

function withoutEmptyMachine<Node extends NodeDescription>(node: Node): Node {
  return { ...node, machine: node.machine === '' ? undefined : node.machine };
}
