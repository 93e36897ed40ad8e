/** Spaces that operators create, look up and drop through any node, and the rules for them. */

import type { GroupId, SpaceId } from '../../src/base/ids.ts';
import type { MapOutcome } from '../../src/schema/gen/coordination.ts';
import type { Prng } from '../../test/prng.ts';
import type { ClusterNode } from '../partition/cluster-node.ts';
import type { RunRecord } from '../run-record.ts';
import type { MeshCluster } from './mesh-cluster.ts';

/**
 * Number of spaces at a time. Each has one operator, who waits for an answer before the next step.
 */
const spacesAtOnce = 3;
/** More than a run can create under one name. */
const tupleBytesMax = 1_024;

/** A name, and what its operator knows about it. */
interface SideSpace {
  readonly name: string;
  /** Undefined: the space does not exist. */
  id: SpaceId | undefined;
  isBusy: boolean;
}

/**
 * See the top of the file. A space with an unknown outcome is left alone, and another name replaces
 * it.
 */
export class SideSpaces {
  readonly #cluster: MeshCluster;
  readonly #record: RunRecord;
  readonly #random: Prng;
  readonly #known: SideSpace[] = [];
  /** The ids must be unique. */
  readonly #ids = new Set<SpaceId>();
  #names = 0;
  #requests = 0;

  constructor(cluster: MeshCluster, record: RunRecord, random: Prng) {
    this.#cluster = cluster;
    this.#record = record;
    this.#random = random;
  }

  /** Does one step with one of them. */
  change(): void {
    while (this.#known.length < spacesAtOnce) this.#add();
    const space = this.#random.pick(this.#known);
    const node = this.#cluster.pickAlive();
    if (space.isBusy || node === undefined) return;
    space.isBusy = true;
    if (this.#random.chance(1, 3)) this.#poll(space, node);
    else if (space.id === undefined) this.#create(space, node);
    else this.#drop(space, node);
  }

  /**
   * At rest, the map agrees with the answers to its operators, and has forgotten the dropped
   * spaces.
   */
  judge(): void {
    const map = this.#cluster.leaderOf(0 as GroupId)?.host?.map.cluster;
    if (map === undefined) return;
    for (const space of this.#known) if (!space.isBusy) this.#compare(space, map, 'at rest');
    const left = map.dropped();
    if (left.length > 0)
      this.#record.say('spaces', `spaces ${left} were dropped, but not forgotten`);
  }

  #add(): void {
    this.#names += 1;
    this.#known.push({ name: `side-${this.#names}`, id: undefined, isBusy: false });
  }

  #create(space: SideSpace, node: ClusterNode): void {
    const { name } = space;
    const settings = { like: undefined, tupleBytesMax };
    const command = { kind: 'create-space', name, settings, ...this.#requestId() } as const;
    this.#cluster.meshOf(node)?.change(command, (outcome) => {
      if (this.#isSure(space, outcome)) this.#created(space, node, outcome);
    });
  }

  #created(space: SideSpace, node: ClusterNode, outcome: MapOutcome): void {
    if (outcome.kind !== 'created') {
      this.#rejected(space, outcome, 'SPACE_EXISTS');
      return;
    }
    const { id } = outcome.space;
    if (this.#ids.has(id)) this.#record.say('spaces', `space id ${id} was used twice`);
    this.#ids.add(id);
    space.id = id;
    this.#record.count('a space was created');
    // The node waited a limited time for its map. A later lookup must find the space.
    if (node.host === undefined) space.isBusy = false;
    else this.#poll(space, node);
  }

  /** The node resends half of the changes if their answer is lost. */
  #requestId(): { readonly requestId?: string } {
    this.#requests += 1;
    if (this.#random.chance(1, 2)) return {};
    return { requestId: this.#requests.toString(16).padStart(8, '0') };
  }

  #drop(space: SideSpace, node: ClusterNode): void {
    const command = { kind: 'drop-space', name: space.name, ...this.#requestId() } as const;
    this.#cluster.meshOf(node)?.change(command, (outcome) => {
      if (this.#isSure(space, outcome)) this.#dropped(space, outcome);
    });
  }

  #dropped(space: SideSpace, outcome: MapOutcome): void {
    if (outcome.kind !== 'dropped') {
      this.#rejected(space, outcome, 'SPACE_NOT_FOUND');
      return;
    }
    if (outcome.space.id !== space.id)
      this.#record.say('spaces', `${space.name}: dropped ${outcome.space.id}, not ${space.id}`);
    space.id = undefined;
    space.isBusy = false;
    this.#record.count('a space was dropped');
  }

  #poll(space: SideSpace, node: ClusterNode): void {
    const cluster = node.host?.map.cluster;
    const mesh = this.#cluster.meshOf(node);
    mesh?.partitions().checkMap((isSure) => {
      space.isBusy = false;
      if (!isSure || cluster === undefined) return;
      this.#record.count('the map was looked up');
      this.#compare(space, cluster, `at node ${node.id}`);
    });
  }

  /** The node died or could not learn the outcome, so this name can no longer be checked. */
  #isSure(space: SideSpace, outcome: MapOutcome): boolean {
    this.#record.note(`${space.name} ${JSON.stringify(outcome).slice(0, 120)}`);
    if (outcome.kind !== 'rejected' || outcome.problem.reason !== 'OUTCOME_UNKNOWN') return true;
    this.#record.count('the outcome of a change of spaces was unknown');
    this.#known.splice(this.#known.indexOf(space), 1);
    return false;
  }

  /** The answer is wrong: the space has only one operator, so nothing can have changed. */
  #rejected(space: SideSpace, outcome: MapOutcome, never: string): void {
    space.isBusy = false;
    if (outcome.kind !== 'rejected') return;
    const { reason } = outcome.problem;
    if (reason === never) this.#record.say('spaces', `${space.name}: ${reason}`);
  }

  #compare(
    { name, id }: SideSpace,
    map: { space(name: string): { readonly id: SpaceId } | undefined },
    where: string,
  ): void {
    const seen = map.space(name)?.id;
    if (seen === id) return;
    this.#record.say('spaces', `${name} is ${seen} ${where}, but its operator was told ${id}`);
  }
}
