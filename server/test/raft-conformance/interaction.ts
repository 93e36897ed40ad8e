import { type Entry, Message, MessageKind } from '../../src/core/raft/message.ts';
import {
  appendWorkText,
  appliedText,
  applyWorkText,
  markText,
  messageNames,
  messageText,
  readyText,
} from './printers.ts';
import { type ReplicaSettings, TestedReplica } from './replica.ts';

/** A pending event of a replica: a message, or the end of its own write or apply. */
interface Envelope {
  readonly to: number;
  readonly type: string;
  /** A message from a replica to itself, which the network cannot lose. */
  readonly local: boolean;
  readonly text: string;
  /** Returns the output. */
  deliver(): string;
}

/**
 * The environment of the interaction scripts: some replicas, an ordered list of pending messages,
 * and indented output. Its rules are those of the public cases.
 */
export class Interaction {
  readonly replicas: TestedReplica[] = [];
  #bag: Envelope[] = [];
  #output = '';
  #indent = '';
  /** Prints only errors. */
  quiet = false;

  add(count: number, settings: ReplicaSettings): void {
    for (let at = 0; at < count; at += 1) {
      this.replicas.push(new TestedReplica(this.replicas.length + 1, settings));
    }
  }

  replica(id: number): TestedReplica {
    const replica = this.replicas[id - 1];
    if (replica === undefined) throw new Error(`no replica ${id}`);
    return replica;
  }

  /** Prints whole lines. */
  print(text: string): void {
    if (this.quiet || text === '') return;
    const lines = text.endsWith('\n') ? text.slice(0, -1).split('\n') : text.split('\n');
    this.#output += lines.map((line) => `${this.#indent}${line}\n`).join('');
  }

  /** The output since the last call. */
  takeOutput(): string {
    const output = this.#output;
    this.#output = '';
    return output;
  }

  /** Prints a heading, and indents the output of `run` below it. */
  under(heading: string, run: () => void): void {
    this.print(heading);
    const before = this.#indent;
    this.#indent = `${before}  `;
    run();
    this.#indent = before;
  }

  processReady(replica: TestedReplica): void {
    const { id, node } = replica;
    const ready = node.takeReady();
    this.print(readyText(id, ready, replica.asynchronous));
    for (const message of ready.messages) this.#bag.push(this.#messageEnvelope(message));
    if (replica.asynchronous) {
      if (ready.writes) replica.appends.push(ready);
      if (ready.committed.length > 0) replica.applies.push(ready.committed);
      return;
    }
    replica.write(ready);
    replica.apply(ready.committed);
    node.advance(ready);
    replica.offerSnapshot();
  }

  processAppend(replica: TestedReplica): void {
    const { id, node } = replica;
    const work = replica.appends.shift();
    if (work === undefined) {
      this.print('no append work to perform');
      return;
    }
    replica.write(work);
    const envelopes = work.responses.map((message) => this.#messageEnvelope(message));
    const { mark } = work;
    if (mark !== null) {
      envelopes.push({
        to: id,
        type: 'MsgStorageAppendResp',
        local: true,
        text: markText(id, mark, work.snapshot),
        deliver: () => {
          node.markStable(mark, work.snapshot);
          return '';
        },
      });
    }
    this.#processed(appendWorkText(id, work, false), envelopes);
  }

  processApply(replica: TestedReplica): void {
    const { id, node } = replica;
    const work = replica.applies.shift();
    if (work === undefined) {
      this.print('no apply work to perform');
      return;
    }
    replica.apply(work);
    this.#processed(applyWorkText(id, work, false), [
      {
        to: id,
        type: 'MsgStorageApplyResp',
        local: true,
        text: appliedText(id, work),
        deliver: () => {
          node.entriesApplied(work);
          replica.offerSnapshot();
          return '';
        },
      },
    ]);
  }

  /** Delivers or drops the pending events of a replica; returns their number. */
  deliver(id: number, type: string | undefined, drop: boolean): number {
    const envelopes = this.#bag.filter((envelope) => isFor(envelope, id, type, drop));
    this.#bag = this.#bag.filter((envelope) => !isFor(envelope, id, type, drop));
    for (const envelope of envelopes) {
      this.print(`${drop ? 'dropped: ' : ''}${envelope.text}`);
      if (!drop) this.print(envelope.deliver());
    }
    return envelopes.length;
  }

  /** Runs some replicas until there is nothing to do. */
  stabilize(replicas: readonly TestedReplica[]): void {
    let moved = true;
    while (moved) {
      moved = false;
      for (const replica of replicas) {
        if (!replica.node.hasReady) continue;
        this.under(`> ${replica.id} handling Ready`, () => this.processReady(replica));
        moved = true;
      }
      for (const { id } of replicas) {
        if (!this.#bag.some((envelope) => isFor(envelope, id, undefined, false))) continue;
        this.under(`> ${id} receiving messages`, () => this.deliver(id, undefined, false));
        moved = true;
      }
      for (const replica of replicas) {
        if (replica.appends.length === 0) continue;
        this.under(`> ${replica.id} processing append thread`, () => {
          while (replica.appends.length > 0) this.processAppend(replica);
        });
        moved = true;
      }
      for (const replica of replicas) {
        if (replica.applies.length === 0) continue;
        this.under(`> ${replica.id} processing apply thread`, () => {
          while (replica.applies.length > 0) this.processApply(replica);
        });
        moved = true;
      }
    }
  }

  /** Sends a snapshot without a request. */
  sendSnapshot(from: TestedReplica, to: number): void {
    const message = new Message(MessageKind.snapshot, from.id, to, from.node.term);
    message.snapshot = from.node.log.snapshot();
    const envelope = this.#messageEnvelope(message);
    this.#bag.push(envelope);
    this.print(envelope.text);
  }

  /** The durable log. */
  logOf(replica: TestedReplica): readonly Entry[] {
    return replica.storage.entries();
  }

  #processed(work: string, envelopes: readonly Envelope[]): void {
    this.print('Processing:');
    this.print(work);
    this.print('Responses:');
    for (const envelope of envelopes) {
      this.print(envelope.text);
      this.#bag.push(envelope);
    }
  }

  #messageEnvelope(message: Message): Envelope {
    const { from, to, kind } = message;
    return {
      to,
      type: messageNames[kind],
      local: from === to,
      text: messageText(message),
      deliver: () =>
        this.replica(to).node.step(message) === 'stepped'
          ? ''
          : 'raft: cannot step as peer not found',
    };
  }
}

function isFor(envelope: Envelope, id: number, type: string | undefined, drop: boolean): boolean {
  return (
    envelope.to === id &&
    !(drop && envelope.local) &&
    (type === undefined || envelope.type === type)
  );
}
