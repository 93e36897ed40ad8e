/**
 * Random schedules of the protocol: real leaders over real spaces, coordinators, clients, and a
 * network whose links break. Each seed is one schedule.
 */

import { fieldPaths, type Template, type Value } from '@tuplet/proto';
import {
  idIn,
  type PartitionId,
  partitionOf,
  type SessionId,
  type SpaceId,
  type TimestampMs,
} from '../../src/base/ids.ts';
import { plainDefinition } from '../../src/core/partition/grid/definition.ts';
import { incrementing } from '../../src/core/partition/test/testing-changes.ts';
import {
  any,
  newTuple,
  template,
  testSpace,
  transaction,
} from '../../src/core/partition-leader/test/testing-bed.ts';
import type { Change, Query } from '../../src/schema/gen/coordination.ts';
import type { Entry } from '../../src/schema/gen/log.ts';
import { levels } from '../../src/schema/levels.ts';
import { CoordinationClient, type SimOperation } from './client.ts';
import { CoordinationGateway } from './gateway.ts';
import { type Counts, Invariants, Violation } from './invariants.ts';
import { CoordinationWorld, SimGroup } from './world.ts';

/** The result of one schedule. */
export interface SimulationReport {
  readonly seed: number;
  readonly steps: number;
  /** Undefined: all invariants held. */
  readonly violation: string | undefined;
  readonly trace: readonly string[];
  readonly counts: Counts;
}

const matchAll: Template = template('job', any, any);
const matchEven: Template = template('job', any, 0);
const matchOdd: Template = template(any, any, 1);
const matchCounter: Template = template('counter', any);

/** The operations of a schedule, and the number of its faults and choices. */
interface Profile {
  readonly operations: readonly string[];
  readonly templates: readonly Template[];
  readonly partitionsMin: number;
  readonly partitionsMax: number;
  /** Percentage of steps that apply an entry in flight; with few, many entries are in flight. */
  readonly commitPercent: number;
  readonly budget: Readonly<Record<string, number>>;
}

const mixed: Profile = {
  operations: ['take', 'take', 'take', 'pinned', 'pinned', 'write', 'write', 'lock', 'count'],
  templates: [matchAll, matchAll, matchEven, matchOdd],
  partitionsMin: 1,
  partitionsMax: 3,
  commitPercent: 22,
  budget: {
    elect: 4,
    stepDown: 4,
    lose: 3,
    repeat: 3,
    kill: 2,
    retry: 4,
    time: 3,
    waitEnd: 3,
    cancel: 2,
    giveUp: 2,
    relink: 2,
    gone: 1,
    resend: 2,
  },
};

/** Unpinned takes that compete for few tuples, while offers expire and cross each other. */
const contended: Profile = {
  operations: ['take', 'take', 'take', 'write'],
  templates: [matchAll],
  partitionsMin: 2,
  partitionsMax: 3,
  commitPercent: 22,
  budget: {
    elect: 4,
    lose: 3,
    repeat: 4,
    time: 5,
    waitEnd: 3,
    relink: 6,
    retry: 2,
    cancel: 1,
    resend: 1,
  },
};

/** Operations on one partition, resent repeatedly while leaders change. */
const pinned: Profile = {
  operations: ['pinned', 'pinned', 'write', 'count', 'lock'],
  templates: [matchAll],
  partitionsMin: 1,
  partitionsMax: 3,
  commitPercent: 22,
  budget: {
    elect: 6,
    lose: 2,
    repeat: 12,
    retry: 6,
    waitEnd: 4,
    cancel: 3,
    relink: 6,
    giveUp: 1,
    resend: 2,
  },
};

/** Writes of unique keys that depend on each other, after writes that are resent. */
const keyed: Profile = {
  operations: ['lock', 'lock', 'write'],
  templates: [matchAll],
  partitionsMin: 1,
  partitionsMax: 1,
  commitPercent: 4,
  budget: { repeat: 6, retry: 20 },
};

const profiles: readonly Profile[] = [mixed, contended, pinned, keyed];

/** Faults that happen when a message is delivered. */
const onTheWay: ReadonlySet<string> = new Set(['lose', 'repeat']);

class Simulation {
  readonly #world: CoordinationWorld;
  readonly #invariants: Invariants;
  readonly #gateways: CoordinationGateway[] = [];
  readonly #clients: CoordinationClient[] = [];
  readonly #profile: Profile;
  readonly #budget: Record<string, number>;
  #steps = 0;
  #contents = 0;

  constructor(seed: number) {
    this.#world = new CoordinationWorld(seed);
    this.#profile = this.#world.prng.pick(profiles);
    this.#budget = { ...this.#profile.budget };
    this.#invariants = new Invariants(this.#world);
    this.#world.watcher = this.#invariants;
    this.#build();
  }

  run(): Omit<SimulationReport, 'seed'> {
    let violation: string | undefined;
    try {
      const stepsMax = this.#world.prng.between(50, 400);
      while (this.#steps < stepsMax) this.#step();
      this.#rest();
      this.#invariants.atRest();
      for (const { present } of this.#world.groups.values()) present.leader.verify();
      this.#checkCounter();
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      violation = error instanceof Violation ? error.message : String(error.stack);
    }
    const { trace } = this.#world;
    return { steps: this.#steps, trace, violation, counts: this.#invariants.counts };
  }

  #build(): void {
    const { prng } = this.#world;
    const partitions = prng.between(this.#profile.partitionsMin, this.#profile.partitionsMax);
    const clients = prng.between(1, 4);
    const homes = Array.from({ length: clients }, () => prng.between(1, partitions));
    for (let p = 1; p <= partitions; p += 1) {
      const entries = homes.filter((home) => home === p).map(() => openEntry());
      if (p === 1) entries.push(defineEntry(), this.#writeEntry(['counter', 0]));
      for (let n = prng.below(3); n > 0; n -= 1) entries.push(this.#writeEntry(this.#content()));
      if (prng.chance(1, 4)) entries.push(this.#writeEntry(this.#content('leased'), 500));
      new SimGroup(this.#world, p as PartitionId, entries);
    }
    for (let id = 1; id <= 3; id += 1)
      this.#gateways.push(new CoordinationGateway(this.#world, id));
    const opened = new Map<number, number>();
    homes.forEach((home, i) => {
      const counter = (opened.get(home) ?? 0) + 1;
      opened.set(home, counter);
      const session = idIn(home as PartitionId, counter) as SessionId;
      const operations = this.#operations(partitions);
      this.#clients.push(
        new CoordinationClient({
          id: 100 + i,
          session,
          operations,
          world: this.#world,
          watcher: this.#invariants,
        }),
      );
    });
    this.#invariants.clients = this.#clients;
    this.#world.deliver = (to, message) => {
      this.#gateways.find(({ id }) => id === to)?.receive(message);
      this.#clients.find(({ id }) => id === to)?.receive(message);
    };
    this.#world.relink = (to, partition) => {
      this.#gateways.find(({ id }) => id === to)?.relink(partition);
      const client = this.#clients.find(({ id }) => id === to);
      for (const operation of client?.operations ?? []) client?.acknowledge(operation);
      client?.giveBack();
    };
  }

  #content(mark = 'tuple'): Value[] {
    this.#contents += 1;
    return ['job', `${mark} ${this.#contents}`, this.#world.prng.below(2)];
  }

  #writeEntry(fields: readonly Value[], leaseMs?: number): Entry {
    const tuple = { ...newTuple(...fields), leaseMs };
    return {
      level: levels.levelMax,
      timestampMs: this.#world.nowMs as TimestampMs,
      command: {
        kind: 'write',
        operation: undefined,
        space: testSpace,
        tuples: [tuple],
        handOvers: [],
      },
    };
  }

  #operations(partitions: number): SimOperation[] {
    const { prng } = this.#world;
    return Array.from({ length: prng.between(1, 4) }, () => {
      const kind = prng.pick(this.#profile.operations);
      const all = Array.from({ length: partitions }, (__, p) => (p + 1) as PartitionId);
      const change = this.#change(kind);
      const one = kind === 'lock' || kind === 'count' ? (1 as PartitionId) : prng.pick(all);
      const query: Query = {
        space: testSpace as SpaceId,
        template: prng.pick(this.#profile.templates),
        max: 1,
        min: 1,
      };
      return {
        sequences: [],
        partitions: kind === 'take' ? all : [one],
        query,
        change,
        calls: 0,
        state: 'idle',
        isWaitEnded: change === undefined && prng.chance(1, 4),
        isCancelled: false,
        gateway: undefined,
        answer: undefined,
        tuple: undefined,
        emptySeen: new Set(),
      };
    });
  }

  #change(kind: string): Change | undefined {
    if (kind === 'write')
      return { kind: 'write', space: testSpace, tuples: [newTuple(...this.#content())] };
    if (kind === 'lock')
      return {
        kind: 'write',
        space: testSpace,
        tuples: [newTuple('lock', this.#world.prng.below(3))],
      };
    return kind === 'count' ? transaction(incrementing(matchCounter, 1, 1)) : undefined;
  }

  #step(): void {
    this.#steps += 1;
    const { prng, bag } = this.#world;
    const choice = prng.below(100);
    if (choice < 10) this.#begin();
    else if (choice < 20) this.#fault();
    else if (choice < 20 + this.#profile.commitPercent) this.#commit();
    else if (bag.length > 0) this.#deliver();
  }

  #deliver(): void {
    const { prng, bag } = this.#world;
    const event = this.#world.next();
    if (event.canRepeat && prng.chance(1, 12) && this.#spend('repeat')) {
      this.#world.note(`twice: ${event.name}`);
      bag.push(event);
      event.run();
      return;
    }
    if (event.lost !== undefined && prng.chance(1, 20) && this.#spend('lose')) {
      this.#world.note(`lost: ${event.name}`);
      event.lost();
      return;
    }
    this.#world.note(event.name);
    event.run();
  }

  #commit(): void {
    const { prng } = this.#world;
    const group = prng.pick([...this.#world.groups.values()]);
    if (group.pending.length === 0) return;
    const count = prng.between(1, group.pending.length);
    const kinds = group.pending.slice(0, count).map(({ command }) => command.kind);
    this.#world.note(`p${group.partition} commits ${kinds.join()}`);
    group.commit(count);
  }

  #begin(): void {
    const { prng } = this.#world;
    const client = prng.pick(this.#clients);
    const operation = client.operations.find(({ state }) => state === 'idle');
    const gateway = this.#living();
    if (operation !== undefined && gateway !== undefined) client.send(operation, gateway);
  }

  #living(): CoordinationGateway | undefined {
    const living = this.#gateways.filter(({ isDead }) => !isDead);
    return living.length === 0 ? undefined : this.#world.prng.pick(living);
  }

  #spend(what: string): boolean {
    const left = this.#budget[what] ?? 0;
    if (left === 0) return false;
    this.#budget[what] = left - 1;
    return true;
  }

  #openTake():
    | { readonly client: CoordinationClient; readonly operation: SimOperation }
    | undefined {
    const open = this.#clients.flatMap((client) =>
      client.operations
        .filter(({ state, change }) => state === 'open' && change === undefined)
        .map((operation) => ({ client, operation })),
    );
    return open.length === 0 ? undefined : this.#world.prng.pick(open);
  }

  #fault(): void {
    const { prng } = this.#world;
    const what = prng.pick(Object.keys(this.#budget).filter((each) => !onTheWay.has(each)));
    if (!this.#spend(what)) return;
    const group = prng.pick([...this.#world.groups.values()]);
    const gateway = prng.pick(this.#gateways);
    const client = prng.pick(this.#clients);
    const open = this.#openTake();
    switch (what) {
      case 'elect':
        this.#elect(group);
        return;
      case 'stepDown':
        group.stepDown();
        return;
      case 'kill':
        if (this.#gateways.filter(({ isDead }) => !isDead).length < 2) return;
        this.#world.note(`gateway ${gateway.id} dies`);
        gateway.isDead = true;
        return;
      case 'gone':
        if (gateway.isDead) group.present.leader.routerGone(gateway.id);
        return;
      case 'retry':
        this.#retry();
        return;
      case 'time':
        this.#pass(prng.pick([50, 210, 600]));
        return;
      case 'giveUp':
        this.#world.note(`client ${client.id} gives up`);
        client.giveUp();
        if (prng.chance(1, 2)) client.close();
        return;
      case 'relink':
        this.#world.note(`link ${gateway.id} to p${group.partition} breaks`);
        this.#world.breakLink(gateway.id, group.partition, gateway.epochOf(group.partition));
        return;
      case 'resend':
        for (const operation of client.operations) client.acknowledge(operation);
        client.giveBack();
        return;
      default:
        if (open !== undefined) this.#endTake(what, open.client, open.operation);
    }
  }

  #elect(group: SimGroup): void {
    const kept = this.#world.prng.between(0, group.pending.length);
    this.#world.note(
      `p${group.partition} elects e${group.epoch + 1}, ${kept} of ${group.pending.length} kept`,
    );
    group.elect(kept);
    const { partition, epoch } = group;
    for (const gateway of this.#gateways) {
      this.#world.bag.push({
        name: `gateway ${gateway.id} learns of p${partition} e${epoch}`,
        run: () => gateway.leadership(partition, epoch),
        canRepeat: true,
      });
    }
  }

  #retry(): void {
    const { prng } = this.#world;
    const client = prng.pick(this.#clients);
    const open = client.operations.filter(({ state }) => state === 'open');
    const gateway = this.#living();
    if (open.length > 0 && gateway !== undefined) client.send(prng.pick(open), gateway);
  }

  #endTake(what: string, client: CoordinationClient, operation: SimOperation): void {
    const { gateway } = operation;
    const identity = client.identity(operation);
    this.#world.note(`client ${client.id} op ${identity.sequence}: ${what}`);
    if (what === 'waitEnd') {
      operation.isWaitEnded = true;
      gateway?.waitEnded(identity);
    } else if (what === 'cancel') {
      operation.isCancelled = true;
      gateway?.cancel(identity);
    }
  }

  #pass(ms: number): void {
    this.#world.note(`${ms} ms pass`);
    this.#world.nowMs += ms;
    for (const group of this.#world.groups.values()) group.tick();
    for (const gateway of this.#gateways) gateway.tick();
  }

  /** Stops all faults, and delivers, applies, retries and ends everything until nothing is left. */
  #rest(): void {
    this.#world.note('rest');
    const groups = [...this.#world.groups.values()];
    for (const group of groups) group.stepDown();
    for (const client of this.#clients) {
      for (const operation of client.operations) {
        const gateway = this.#living();
        if (operation.state === 'idle' && gateway !== undefined) client.send(operation, gateway);
      }
    }
    for (let round = 0; round < 40; round += 1) {
      this.#drain();
      if (round > 3 && this.#isStill()) return;
      this.#pass(250);
      this.#moveClients();
    }
    throw new Violation(`no rest: ${this.#open()}`);
  }

  #drain(): void {
    const { prng, bag } = this.#world;
    for (let steps = 0; ; steps += 1) {
      if (steps > 20_000) throw new Violation('no rest: messages beget messages');
      const groups = [...this.#world.groups.values()].filter(({ pending }) => pending.length > 0);
      if (bag.length === 0 && groups.length === 0) {
        if ([...this.#world.groups.values()].some((group) => group.resume())) continue;
        return;
      }
      this.#steps += 1;
      if (groups.length > 0 && (bag.length === 0 || prng.chance(1, 4))) this.#commitAll(groups);
      else {
        const event = this.#world.next();
        this.#world.note(event.name);
        event.run();
      }
    }
  }

  #commitAll(groups: readonly SimGroup[]): void {
    const group = this.#world.prng.pick(groups);
    const kinds = group.pending.map(({ command }) => command.kind);
    this.#world.note(`p${group.partition} commits ${kinds.join()}`);
    group.commit(group.pending.length);
  }

  #moveClients(): void {
    for (const client of this.#clients) {
      if (client.isGivenUp) {
        const home = partitionOf(client.session);
        if (this.#world.group(home).state.sessions.home(client.session)?.state === 'open')
          client.close();
        continue;
      }
      client.giveBack();
      for (const operation of client.operations) {
        client.acknowledge(operation);
        const gateway = this.#living();
        const isHeld = this.#isHeld(client, operation);
        const isWaiting = operation.state === 'idle' || operation.state === 'open';
        if (isWaiting && !isHeld && gateway !== undefined) client.send(operation, gateway);
      }
    }
  }

  /** Whether a living gateway is running the operation. */
  #isHeld(client: CoordinationClient, operation: SimOperation): boolean {
    const { gateway } = operation;
    const { sequence } = client.identity(operation);
    if (gateway === undefined || gateway.isDead) return false;
    for (const { operation: held } of gateway.open()) {
      if (held.session === client.session && held.sequence === sequence) return true;
    }
    return false;
  }

  /** The unfinished work, for an error message. */
  #open(): string {
    const open = this.#clients.flatMap(({ id, isGivenUp, operations }) =>
      operations
        .filter(({ state }) => state !== 'closed')
        .map(({ sequences, state, isWaitEnded, isCancelled, change }) => {
          const flags = `${isWaitEnded ? ' ended' : ''}${isCancelled ? ' cancelled' : ''}`;
          return `${id}${isGivenUp ? ' (gave up)' : ''} op ${sequences.at(-1)} ${change?.kind ?? 'take'} ${state}${flags}`;
        }),
    );
    return open.join('; ');
  }

  #isStill(): boolean {
    return this.#clients.every((client) => {
      if (client.isGivenUp) {
        const home = partitionOf(client.session);
        return this.#world.group(home).state.sessions.home(client.session) === undefined;
      }
      if (client.returning.size > 0) return false;
      return client.operations.every((operation) => {
        const { state, change, isWaitEnded, isCancelled } = operation;
        if (state === 'closed') return true;
        const mustEnd =
          state === 'receipting' ||
          state === 'returning' ||
          change !== undefined ||
          isWaitEnded ||
          isCancelled;
        return !mustEnd && this.#isHeld(client, operation);
      });
    });
  }

  /** The counter contains each answered increment exactly once, and nothing else. */
  #checkCounter(): void {
    const { incrementsApplied, counts } = this.#invariants;
    if (counts.incremented > incrementsApplied)
      throw new Violation('an answered increment is lost');
    const unsure = this.#clients
      .filter(({ isGivenUp }) => isGivenUp)
      .flatMap(({ operations }) => operations);
    const mayBe = unsure.filter(({ change }) => change?.kind === 'commit').length;
    if (incrementsApplied > counts.incremented + mayBe)
      throw new Violation('an increment acted twice');
  }
}

/** Each lock has a unique key. */
function defineEntry(): Entry {
  const definition = {
    ...plainDefinition(['lock'], 1),
    key: fieldPaths.slice(1, 2),
    isUnique: true,
  };
  return {
    ...openEntry(),
    command: { kind: 'define', space: testSpace, definition, isPreparation: false },
  };
}

function openEntry(): Entry {
  return {
    level: levels.levelMax,
    timestampMs: 1 as TimestampMs,
    command: { kind: 'open-session', leaseMs: 1_000_000_000, name: '' },
  };
}

/** Runs the schedule of one seed. */
export function simulate(seed: number): SimulationReport {
  return { seed, ...new Simulation(seed).run() };
}
