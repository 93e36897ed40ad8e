/** The payload of an entry in a partition's log: one `Entry` message, or several as a repeated field. */

import { Reader } from '@tuplet/proto';
import { lengthTag, readNested, unknownField } from '../base/wire-fields.ts';
import { type Entry, readEntry } from './gen/log.ts';

/** The repeated field. `Entry` has no field with this number. */
export const sharedField = 100;
/** What that field adds to a command at most, in bytes. */
export const sharedFieldBytes = 6;
export const sharedTag: number = lengthTag(sharedField);

/** Returns the commands of an entry, at least one. Throws DecodeError or FormatError. */
export function readCommands(payload: Uint8Array): Entry[] {
  const reader = new Reader(payload);
  if (reader.tag() !== sharedTag) return [readEntry(new Reader(payload))];
  const commands = [readNested(reader, readEntry)];
  while (reader.position < reader.end) {
    if (reader.tag() !== sharedTag) throw unknownField();
    commands.push(readNested(reader, readEntry));
  }
  return commands;
}
