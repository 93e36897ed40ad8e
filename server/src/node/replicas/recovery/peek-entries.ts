/** Finds the rare entries that change how a log is replayed, without decoding all others. */
import { DecodeError, Reader } from '@tuplet/proto';
import { FormatError } from '../../../base/format-error.ts';
import type { LogIndex } from '../../../base/ids.ts';
import { lengthTag } from '../../../base/wire-fields.ts';
import type { PartitionState, Skip } from '../../../core/partition/partition-state.ts';
import { type Entry, EntryKind } from '../../../core/raft/message.ts';
import { type Command, fieldsOfCommand } from '../../../schema/gen/log.ts';
import { readCommands, sharedTag } from '../../../schema/log-payload.ts';

const rareKinds = ['define', 'split', 'skip', 'merge', 'lead'] as const;
const rareTags = rareKinds.map((kind) => lengthTag(fieldsOfCommand[kind]));
/** Only numbers stand before the command of an entry. */
const commandTagMin = lengthTag(Math.min(...Object.values(fieldsOfCommand)));

/** Whether an entry needs several turns, changes the limit for events or taints other replicas, so that only the running host can apply it. */
export function needsHost(state: PartitionState, entry: Entry): boolean {
  const command = rareCommand(entry);
  if (command === undefined) return false;
  if (command.kind === 'lead' && command.taintedReplica !== undefined) return true;
  return command.kind === 'split' || command.kind === 'merge' || !state.prepareFor(command);
}

/**
 * The entries that operators have skipped. If the state has already applied one, it stops at the SKIP entry,
 * and gets a snapshot from another replica.
 */
export function findSkips(state: PartitionState, committed: readonly Entry[]): readonly Skip[] {
  return committed.flatMap((entry) => {
    const command = rareCommand(entry);
    const isAhead = command?.kind === 'skip' && command.from > state.appliedIndex;
    return isAhead
      ? { from: command.from, through: entry.index as LogIndex, position: command.position ?? 0 }
      : [];
  });
}

function rareCommand({ kind, payload }: Entry): Command | undefined {
  if (kind !== EntryKind.normal || payload.length === 0) return undefined;
  const reader = new Reader(payload);
  try {
    let tag = reader.tag();
    // A rare command is alone in its entry.
    if (tag === sharedTag) {
      reader.length();
      tag = reader.tag();
    }
    for (; tag < commandTagMin; tag = reader.tag()) reader.uint64();
    return rareTags.includes(tag) ? readCommands(payload)[0]?.command : undefined;
  } catch (error) {
    // The replay will say what is wrong, and in which file.
    if (error instanceof DecodeError || error instanceof FormatError) return undefined;
    throw error;
  }
}
