/** Counts the commands that a leader has applied, until their entries are durable. */

import { Fifo } from '@tuplet/proto';
import type { LogIndex } from '../../../base/ids.ts';
import type { PartitionState } from '../../../core/partition/partition-state.ts';
import type { Gate } from '../../../core/partition-leader/gate/gate.ts';

/** Maximum number of commands in an entry. A follower applies them without a pause, in a few ms. */
const entryCommandsMax = 256;

/** With fewer commands, an entry waits for the calls that are already in the inbox. */
const sharedCommandsMin = 32;

/** Above these limits, messages wait in the inbox. */
export interface InFlightLimits {
  readonly commands: number;
  readonly bytes: number;
}

/** Running totals of a leadership. */
interface Totals {
  revision: LogIndex;
  commands: number;
  eventBytes: number;
}

/** Exists for one leadership. */
export class CommandsInFlight {
  readonly gate: Gate;
  readonly #state: PartitionState;
  /** The entries that are not durable, each with the totals after its last command. */
  readonly #entries = new Fifo<Totals & { readonly index: LogIndex }>();
  #latest: Totals;
  #durable: Totals;
  /** The totals of commands and of their work when the last entry began. */
  #begun = { commands: 0, work: 0 };

  constructor(state: PartitionState, gate: Gate) {
    this.gate = gate;
    this.#state = state;
    this.#durable = {
      revision: state.revision,
      commands: 0,
      eventBytes: state.eventLog.addedBytes,
    };
    this.#latest = this.#durable;
  }

  get count(): number {
    return this.#latest.commands - this.#durable.commands;
  }

  /** Size of their events, in bytes. */
  get eventBytes(): number {
    return this.#latest.eventBytes - this.#durable.eventBytes;
  }

  get isEntrySmall(): boolean {
    return this.#latest.commands - this.#begun.commands < sharedCommandsMin;
  }

  /** Whether followers could apply one more command in the last entry without a long pause. */
  get hasRoomInEntry(): boolean {
    const { entryWork, limits } = this.#state;
    const { commands, work } = this.#begun;
    return (
      this.#latest.commands - commands < entryCommandsMax &&
      entryWork.total - work < limits.batchBytesMax
    );
  }

  /** Call it before the first command of an entry is applied. */
  begin(index: LogIndex): void {
    const { revision, commands, eventBytes } = this.#latest;
    const entry = { index, revision, commands, eventBytes };
    this.#entries.push(entry);
    this.#latest = entry;
    this.#begun = { commands, work: this.#state.entryWork.total };
  }

  /** Call it after each command. */
  applied(): void {
    this.#latest.revision = this.#state.revision;
    this.#latest.commands += 1;
    this.#latest.eventBytes = this.#state.eventLog.addedBytes;
  }

  /** Forgets the entries up to a durable index. Returns the revision of their last command, if there are any. */
  end(index: number): LogIndex | undefined {
    const before = this.#durable;
    for (
      let next = this.#entries.first();
      next && next.index <= index;
      next = this.#entries.first()
    ) {
      this.#entries.shift();
      this.#durable = next;
    }
    return this.#durable === before ? undefined : this.#durable.revision;
  }
}
