/** Protocol I1 to I9, checked at every applied entry and at every answer. */

import { decodeTuple, FieldOffsets, matchTuple } from '@tuplet/proto';
import { type LogIndex, type PartitionId, partitionOf, type TupleId } from '../../src/base/ids.ts';
import type { Outcome } from '../../src/core/partition/outcome.ts';
import type { PartitionState } from '../../src/core/partition/partition-state.ts';
import { resultIn } from '../../src/core/partition/test/testing-driver.ts';
import type { Command, SessionOperation } from '../../src/schema/gen/log.ts';
import type { Result, StoredTuple } from '../../src/schema/gen/results.ts';
import {
  type ClientWatcher,
  type CoordinationClient,
  hasTuple,
  type SimOperation,
} from './client.ts';
import type { Answer } from './gateway.ts';
import type { ApplyWatcher, CoordinationWorld } from './world.ts';

const offsets = new FieldOffsets();

/** A violated invariant. */
export class Violation extends Error {
  override readonly name = 'Violation';
}

function check(holds: boolean, what: string): void {
  if (!holds) throw new Violation(what);
}

/** Number of answers by kind. */
export interface Counts {
  taken: number;
  nothing: number;
  cancelled: number;
  written: number;
  unchanged: number;
  incremented: number;
  /** Entries of writes whose unique key was not free. */
  presentWhenApplied: number;
}

/** Checks the log and the clients. */
export class Invariants implements ApplyWatcher, ClientWatcher {
  readonly #world: CoordinationWorld;
  clients: readonly CoordinationClient[] = [];
  /** I1: the clients that received a tuple, in order. */
  readonly #receivers = new Map<TupleId, CoordinationClient[]>();
  /** I2: the tuples that a receipt removed, by operation. */
  readonly #gone = new Map<string, Set<TupleId>>();
  /** I6, and that no tuple is lost or duplicated: how often each content was written. */
  readonly written: Map<string, TupleId[]> = new Map();
  /** Increments applied in the log. */
  incrementsApplied = 0;
  #handedBefore = new Set<string>();
  #presentBefore: TupleId[] = [];
  /** Results acknowledged to clients. */
  readonly counts: Counts = {
    taken: 0,
    nothing: 0,
    cancelled: 0,
    written: 0,
    unchanged: 0,
    incremented: 0,
    presentWhenApplied: 0,
  };

  constructor(world: CoordinationWorld) {
    this.#world = world;
  }

  before(state: PartitionState, command: Command): void {
    this.#handedBefore = new Set();
    for (const to of receiversOf(command)) {
      if (resultIn(state, to)?.kind === 'handed') this.#handedBefore.add(nameOf(to));
    }
    if (command.kind === 'receipt') {
      const tuples = command.receipts.map(({ tuple }) => tuple);
      this.#presentBefore = tuples.filter((tuple) => state.tuples.rowOf(tuple) >= 0);
    }
  }

  after(state: PartitionState, command: Command, outcome: Outcome, index: LogIndex): void {
    this.#world.note(`  p${state.partition} applies ${index} ${command.kind}: ${outcome.kind}`);
    for (const to of receiversOf(command)) {
      if (resultIn(state, to)?.kind === 'handed' && !this.#handedBefore.has(nameOf(to))) {
        this.#handedTo(to);
      }
    }
    if (command.kind === 'receipt') this.#received(state, command);
    if (outcome.kind === 'result') this.#effect(state, command, outcome.result, index);
    this.#checkForEmpty(state);
    for (const client of this.clients) this.#checkOneTuple(client);
  }

  began(_client: CoordinationClient, operation: SimOperation): void {
    operation.emptySeen.clear();
    for (const partition of operation.partitions) this.#noteIfEmpty(operation, partition);
  }

  /** I1. */
  got(client: CoordinationClient, _operation: SimOperation, { id }: StoredTuple): void {
    const receivers = this.#receivers.get(id) ?? [];
    for (const earlier of receivers) {
      const home = partitionOf(earlier.session);
      const isOpen = this.#world.group(home).state.sessions.home(earlier.session)?.state === 'open';
      check(!isOpen, 'I1: a tuple was handed out again while its receiver lives');
    }
    this.#receivers.set(id, [...receivers, client]);
    this.counts.taken += 1;
  }

  told(_client: CoordinationClient, operation: SimOperation, answer: Answer): void {
    if (answer.kind === 'nothing') {
      this.counts.nothing += 1;
      for (const partition of operation.partitions) {
        check(
          operation.emptySeen.has(partition),
          'I5: "nothing" was said of a partition with a match',
        );
      }
    } else if (answer.kind === 'cancelled') this.counts.cancelled += 1;
    else if (answer.kind === 'result' && answer.result.kind === 'unchanged')
      this.counts.unchanged += 1;
    else if (answer.kind === 'result' && answer.result.kind === 'written') this.counts.written += 1;
    else if (answer.kind === 'result') this.counts.incremented += 1;
    // Only faults outside of this simulation reject or end the latest call of a living client.
    else
      check(false, `I9: the latest call of a living client ended with ${JSON.stringify(answer)}`);
  }

  /** At the end: I7 to I9, and that nothing was lost. */
  atRest(): void {
    for (const { state } of this.#world.groups.values()) {
      check(state.tuples.counts().handed === 0, 'I7: a tuple stays handed over');
    }
    for (const [content, ids] of this.written) {
      for (const id of ids) {
        const { state } = this.#world.group(partitionOf(id));
        if (state.tuples.rowOf(id) >= 0) continue;
        const had = this.#receivers.get(id) ?? [];
        check(had.length > 0 || content.includes('leased'), 'I7: a tuple is gone that nobody had');
      }
    }
    for (const client of this.clients) {
      if (client.isGivenUp) continue;
      for (const operation of client.operations) this.#answeredAtRest(operation);
    }
  }

  /** I4, and the count for I2. */
  #handedTo(to: SessionOperation): void {
    const client = this.clients.find(({ session }) => session === to.session);
    const operation = client?.operations.find(({ sequences }) => sequences.at(-1) === to.sequence);
    // A take that got no answer may still get a tuple until it is returned (K3).
    if (client === undefined || operation === undefined || client.returning.has(to.sequence))
      return;
    const isClosed = operation.state === 'closed' || operation.state === 'receipting';
    check(
      client.isGivenUp || !isClosed,
      'I4: a closed operation of a living client was handed a tuple',
    );
  }

  /** I3. */
  #received(state: PartitionState, command: Extract<Command, { readonly kind: 'receipt' }>): void {
    for (const { tuple, sequence } of command.receipts) {
      if (!this.#presentBefore.includes(tuple) || state.tuples.rowOf(tuple) >= 0) continue;
      const client = this.clients.find(({ session }) => session === command.session);
      const had = client !== undefined && hasTuple(client, sequence, tuple);
      check(had, 'I3: a tuple went by the receipt of one who never had it');
      const name = `${command.session}.${sequence}`;
      this.#gone.set(name, (this.#gone.get(name) ?? new Set()).add(tuple));
    }
  }

  /** I6. */
  #effect(state: PartitionState, command: Command, result: Result, index: LogIndex): void {
    if (
      command.kind === 'write' &&
      result.kind === 'written' &&
      result.tuples[0]?.revision === index
    ) {
      for (let i = 0; i < command.tuples.length; i += 1) {
        const content = JSON.stringify(decodeTuple(command.tuples[i]?.bytes ?? new Uint8Array()));
        const ids = [...(this.written.get(content) ?? []), result.tuples[i]?.id as TupleId];
        this.written.set(content, ids);
        check(ids.length === 1, `I6: ${content} was written twice`);
      }
    }
    if (command.kind === 'write' && result.kind === 'unchanged')
      this.counts.presentWhenApplied += 1;
    if (command.kind === 'commit' && result.kind === 'committed') {
      const rows = command.part.locked.map((tuple) => state.tuples.rowOf(tuple));
      if (rows.some((row) => state.tuples.rows.revision(row) === index))
        this.incrementsApplied += 1;
    }
  }

  /** I2. */
  #checkOneTuple(client: CoordinationClient): void {
    for (const operation of client.operations) {
      if (operation.change !== undefined || operation.state === 'idle') continue;
      const identity = client.identity(operation);
      const { session } = client;
      const gone = operation.sequences.flatMap((sequence) => [
        ...(this.#gone.get(nameOf({ session, sequence })) ?? []),
      ]);
      const tuples = new Set(gone);
      for (const { state } of this.#world.groups.values()) {
        const result = resultIn(state, identity);
        if (result?.kind === 'handed') for (const { id } of result.tuples) tuples.add(id);
      }
      check(tuples.size <= 1, 'I2: an operation has two tuples');
    }
  }

  /** I5: records partitions whose committed state has no ready match. */
  #checkForEmpty(state: PartitionState): void {
    for (const client of this.clients) {
      for (const operation of client.operations) {
        if (operation.state !== 'open' || operation.change !== undefined) continue;
        if (operation.partitions.includes(state.partition))
          this.#noteIfEmpty(operation, state.partition, state);
      }
    }
  }

  #noteIfEmpty(operation: SimOperation, partition: PartitionId, state?: PartitionState): void {
    const committed = state ?? this.#world.group(partition).state;
    if (!hasReadyMatch(committed, operation)) operation.emptySeen.add(partition);
  }

  /** I8, I9. */
  #answeredAtRest(operation: SimOperation): void {
    const { state, change, isWaitEnded, isCancelled, partitions } = operation;
    if (state === 'closed' || state === 'idle') return;
    check(state !== 'receipting', 'I9: a receipt is not confirmed');
    check(change === undefined, 'I9: a change is not answered');
    check(!isWaitEnded, 'I9: a take whose wait ended is not answered');
    check(!isCancelled, 'I9: a take that was cancelled is not answered');
    for (const partition of partitions) {
      const committed = this.#world.group(partition).state;
      check(!hasReadyMatch(committed, operation), 'I8: a take waits while a match is ready');
    }
  }
}

function hasReadyMatch(state: PartitionState, { query }: SimOperation): boolean {
  for (
    let row = state.tuples.oldestReady(query.space);
    row >= 0;
    row = state.tuples.nextReady(row)
  ) {
    if (!state.tuples.rows.visible(row, state.timestampMs)) continue;
    const bytes = state.tuples.bytesOf(row);
    if (matchTuple(query.template, bytes, offsets.scan(bytes))) return true;
  }
  return false;
}

function receiversOf(command: Command): SessionOperation[] {
  if (command.kind === 'hand') return [command.operation];
  return command.kind === 'write' ? command.handOvers.map(({ to }) => to) : [];
}

function nameOf({ session, sequence }: Pick<SessionOperation, 'session' | 'sequence'>): string {
  return `${session}.${sequence}`;
}
