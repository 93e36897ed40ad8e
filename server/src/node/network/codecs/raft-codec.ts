/**
 * Encodes the Raft messages between nodes: `RaftMessage` of raft.proto. Written by hand, because the
 * objects of the Raft core are not those that a generator would make. Its test compares it with the
 * protobufjs runtime.
 */
import { malformed, manyMax, type Reader, type Writer } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { GroupId } from '../../../base/ids.ts';
import { frameBytesMax, groupMax } from '../../../base/limits.ts';
import {
  lengthTag,
  openField,
  positive,
  readFlag,
  readNested,
  readPacked,
  varintTag,
  writeBytes,
  writeFlag,
  writeNumber,
  writePacked,
} from '../../../base/wire-fields.ts';
import type { Configuration } from '../../../core/raft/configuration.ts';
import {
  Entry,
  EntryKind,
  Message,
  MessageKind,
  noBytes,
  noEntries,
  type Snapshot,
} from '../../../core/raft/message.ts';
import type { BatchFormat } from './batch.ts';
import type { PayloadMemory } from './payload-memory.ts';

/** A message and its group. Sender and receiver are replicas of this group. */
export interface GroupMessage {
  readonly group: GroupId;
  readonly message: Message;
}

export const raftBatch: BatchFormat<GroupMessage> = {
  // About 16 for each of 257 groups, which is more than a turn creates.
  itemsMax: 4_096,
  bytesMax: frameBytesMax,
  write: writeMessage,
  read: readMessage,
};
assert(raftBatch.itemsMax > groupMax * 8, 'the heartbeats of a tick must fit into a batch');

const kindMin = Math.min(...Object.values(MessageKind));
const kindMax = Math.max(...Object.values(MessageKind));
const entryKindMax = Math.max(...Object.values(EntryKind));

function writeMessage(writer: Writer, { group, message }: GroupMessage): void {
  writeNumber(writer, 1, group);
  writeNumber(writer, 2, message.kind + 1);
  writeNumber(writer, 3, message.from);
  writeNumber(writer, 4, message.to);
  writeNumber(writer, 5, message.term);
  writeNumber(writer, 6, message.logTerm);
  writeNumber(writer, 7, message.index);
  writeNumber(writer, 8, message.commit);
  writeNumber(writer, 9, message.commitTerm);
  writeFlag(writer, 10, message.reject);
  writeNumber(writer, 11, message.hint);
  writeNumber(writer, 12, message.context);
  writeFlag(writer, 13, message.wantsCommits);
  for (const { term, index, kind, payload } of message.entries) {
    const mark = openField(writer, 14);
    writeNumber(writer, 1, term);
    writeNumber(writer, 2, index);
    writeNumber(writer, 3, kind + 1);
    if (payload.length > 0) writeBytes(writer, 4, payload);
    writer.close(mark);
  }
  if (message.snapshot !== null) writeSnapshot(writer, message.snapshot);
  writeNumber(writer, 16, message.wallMs);
  writeFlag(writer, 17, message.isTransfer);
  writeFlag(writer, 18, message.mayRest);
  writeFlag(writer, 19, message.isResting);
  writeNumber(writer, 20, message.soundIndex);
  writeFlag(writer, 21, message.isDamaged);
  writeNumber(writer, 22, message.taintedIndex);
  writeNumber(writer, 23, message.soundRevision);
}

function writeSnapshot(writer: Writer, { index, term, configuration, payload }: Snapshot): void {
  const { voters, outgoing, learners, learnersNext, autoLeave } = configuration;
  const snapshot = openField(writer, 15);
  writeNumber(writer, 1, index);
  writeNumber(writer, 2, term);
  const mark = openField(writer, 3);
  for (const [at, ids] of [voters, outgoing, learners, learnersNext].entries())
    writePacked(writer, at + 1, ids);
  writeFlag(writer, 5, autoLeave);
  writer.close(mark);
  if (payload.length > 0) writeBytes(writer, 4, payload);
  writer.close(snapshot);
}

/**
 * Whether this is the next field, and not a later one. Fields are in order, so whatever is left at the
 * end of a message is unknown, repeated or in the wrong place.
 */
function isNext(reader: Reader, tag: number): boolean {
  const { position } = reader;
  if (position === reader.end) return false;
  if (reader.tag() === tag) return true;
  reader.position = position;
  return false;
}

/** Reads a number. A missing one is 0. */
function numberIn(reader: Reader, field: number): number {
  return isNext(reader, varintTag(field)) ? reader.uint64() : 0;
}

function flagIn(reader: Reader, field: number): boolean {
  return isNext(reader, varintTag(field)) && readFlag(reader);
}

/** Reads bytes as a view. Missing ones are empty. */
function bytesIn(reader: Reader, field: number): Uint8Array {
  return isNext(reader, lengthTag(field)) ? reader.lengthDelimited() : noBytes;
}

function readMessage(reader: Reader, memory: PayloadMemory): GroupMessage {
  const group = numberIn(reader, 1);
  if (group > groupMax) throw malformed(`group ${group} exceeds the limit of ${groupMax}`);
  const kind = numberIn(reader, 2) - 1;
  if (kind < kindMin || kind > kindMax) throw malformed(`unknown kind of message: ${kind + 1}`);
  const from = positive(numberIn(reader, 3));
  const to = positive(numberIn(reader, 4));
  const message = new Message(kind as MessageKind, from, to, numberIn(reader, 5));
  message.logTerm = numberIn(reader, 6);
  message.index = numberIn(reader, 7);
  message.commit = numberIn(reader, 8);
  message.commitTerm = numberIn(reader, 9);
  message.reject = flagIn(reader, 10);
  message.hint = numberIn(reader, 11);
  message.context = numberIn(reader, 12);
  message.wantsCommits = flagIn(reader, 13);
  if (reader.position === reader.end) {
    checkContent(message);
    return { group: group as GroupId, message };
  }
  // The log keeps payloads for longer than the batch.
  const hasPayloads = kind === MessageKind.append || kind === MessageKind.snapshot;
  const rest = hasPayloads ? memory.takeRest(reader, group) : reader;
  const entries: Entry[] = [];
  while (isNext(rest, lengthTag(14))) entries.push(readNested(rest, readEntry));
  if (entries.length > 0) message.entries = entries;
  if (isNext(rest, lengthTag(15))) message.snapshot = readNested(rest, readSnapshot);
  message.wallMs = numberIn(rest, 16);
  message.isTransfer = flagIn(rest, 17);
  message.mayRest = flagIn(rest, 18);
  message.isResting = flagIn(rest, 19);
  message.soundIndex = numberIn(rest, 20);
  message.isDamaged = flagIn(rest, 21);
  message.taintedIndex = numberIn(rest, 22);
  message.soundRevision = numberIn(rest, 23);
  if (rest.position !== rest.end) throw malformed('a Raft message has an unexpected field');
  checkContent(message);
  return { group: group as GroupId, message };
}

/** Rejects content that would break an invariant of the receiving replica. */
function checkContent({ kind, index, entries, snapshot }: Message): void {
  if ((snapshot !== null) !== (kind === MessageKind.snapshot)) {
    throw malformed('a snapshot message has no snapshot, or a message of another kind has one');
  }
  if (entries === noEntries) return;
  if (kind !== MessageKind.append) throw malformed('a message has entries, but is not an append');
  let before = index;
  for (const entry of entries) {
    if (entry.index !== before + 1) throw malformed('the entries of a message have wrong indexes');
    if (entry.term === 0) throw malformed('a log entry has no term');
    before = entry.index;
  }
}

function readEntry(reader: Reader): Entry {
  const term = numberIn(reader, 1);
  const index = numberIn(reader, 2);
  const kind = numberIn(reader, 3) - 1;
  if (kind < 0 || kind > entryKindMax) throw malformed(`unknown kind of entry: ${kind + 1}`);
  return new Entry(term, index, kind as EntryKind, bytesIn(reader, 4));
}

function readSnapshot(reader: Reader): Snapshot {
  const index = positive(numberIn(reader, 1));
  const term = positive(numberIn(reader, 2));
  if (!isNext(reader, lengthTag(3))) throw malformed('a snapshot has no configuration');
  const configuration = readNested(reader, readConfiguration);
  return { index, term, configuration, payload: bytesIn(reader, 4) };
}

function readConfiguration(reader: Reader): Configuration {
  return {
    voters: idsIn(reader, 1),
    outgoing: idsIn(reader, 2),
    learners: idsIn(reader, 3),
    learnersNext: idsIn(reader, 4),
    autoLeave: flagIn(reader, 5),
  };
}

/** Reads a list of ids in ascending order. Empty lists are omitted. */
function idsIn(reader: Reader, field: number): readonly number[] {
  if (!isNext(reader, lengthTag(field))) return [];
  const ids = readPacked(reader, 'a list of ids', 1, manyMax);
  if (ids.length === 0) throw malformed('a list of ids is empty');
  if (ids.some((id, at) => id <= (ids[at - 1] ?? 0)))
    throw malformed('a list of ids is not in ascending order');
  return ids;
}
