/** Lets the commands of a leader share their log entry, until that is written or sent. */

import { Writer } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import { writeBytes } from '../../../base/wire-fields.ts';
import { type Entry, noBytes } from '../../../core/raft/message.ts';
import type { RaftNode } from '../../../core/raft/raft-node.ts';
import { sharedField } from '../../../schema/log-payload.ts';
import type { Payloads } from './payloads.ts';

/** No command joins an entry that would then be larger, in bytes. Larger ones would delay heartbeats. */
const sharedBytesMax = 256 * 1_024;
/** A buffer begins with this size, and is freed if it has grown beyond `keptBytesMax`. In bytes. */
const bufferBytes = 256;
const keptBytesMax = 64 * 1_024;

/** The command that is being encoded. All groups share it. */
let command = new Writer(bufferBytes);

/** The entry is in the log from its first command on, so Raft needs to know nothing of this. It gets its payload at `close`. */
export class OpenEntry {
  readonly #raft: Pick<RaftNode, 'log' | 'propose'>;
  #commands = new Writer(bufferBytes);
  #open: { readonly entry: Entry; readonly payloads: Payloads } | undefined;

  constructor(raft: Pick<RaftNode, 'log' | 'propose'>) {
    this.#raft = raft;
  }

  /** Whether there is an open entry at the end of the log. */
  get isLast(): boolean {
    const { log } = this.#raft;
    const entry = this.#open?.entry;
    return entry?.index === log.lastIndex && log.lastTerm === entry.term;
  }

  /** Encodes a command for `add`. The bytes are valid until the next call. */
  encode<T>(write: (writer: Writer, entry: T) => void, entry: T): Uint8Array {
    command = emptied(command);
    write(command, entry);
    return command.view();
  }

  /** Adds a command to the open entry, or else to a new one. Returns by how many bytes the log has grown. */
  add(
    encoded: Uint8Array,
    mayJoin: boolean,
    payloads: Payloads,
  ): { readonly isJoined: boolean; readonly bytes: number } {
    const hasRoom = this.#commands.position + encoded.length <= sharedBytesMax;
    const isJoined = mayJoin && hasRoom && this.isLast;
    if (!isJoined) {
      this.close();
      const index = this.#raft.propose(noBytes);
      assert(index > 0, 'a leader must accept proposals');
      this.#open = { entry: this.#raft.log.entry(index), payloads };
    }
    const before = this.#commands.position;
    writeBytes(this.#commands, sharedField, encoded);
    return { isJoined, bytes: this.#commands.position - before };
  }

  /** Call it before anything reads the payload, or relies on the state at the end of the entry. */
  close(): void {
    if (this.#open === undefined) return;
    const { entry, payloads } = this.#open;
    entry.payload = payloads.encode((writer, bytes) => writer.raw(bytes), this.#commands.view());
    this.#open = undefined;
    this.#commands = emptied(this.#commands);
  }
}

function emptied(writer: Writer): Writer {
  if (writer.bytes.length > keptBytesMax) return new Writer(bufferBytes);
  writer.reset();
  return writer;
}
