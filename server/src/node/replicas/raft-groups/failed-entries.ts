/** Stops a replica whose entry fails, and names entries for operators (decision 0018). */
import type { BugListener } from '../../../base/assert.ts';
import { DiskError } from '../../../base/environment.ts';
import type { LogIndex } from '../../../base/ids.ts';
import { spaceOf } from '../../../core/partition/apply.ts';
import type { Outcome } from '../../../core/partition/outcome.ts';
import type { PartitionState } from '../../../core/partition/partition-state.ts';
import type { MapInfo } from '../../../core/partition-leader/context/ports.ts';
import type { Command, Entry } from '../../../schema/gen/log.ts';

type SpaceNames = Pick<MapInfo, 'spaceById'>;

/** Applies an entry. If it throws, reports that the replica has stopped, and returns undefined. */
export function applyOrStop(
  state: PartitionState,
  index: LogIndex,
  entry: Entry,
  { map, onBug }: { readonly map: SpaceNames; readonly onBug: BugListener },
  isJoined: boolean,
): Outcome | undefined {
  try {
    return state.apply(index, entry, isJoined);
  } catch (error) {
    if (!state.isStopped || error instanceof DiskError) throw error;
    const what = describeCommand(entry.command, map);
    onBug(`partition ${state.partition} has stopped at entry ${index} (${what})`, error);
    return undefined;
  }
}

/** Such as `1 define in space shop, 3 receipt`. Contains no data of tuples. */
export function describeCommands(commands: readonly Command[], map: SpaceNames): string {
  const alike = Map.groupBy(commands, (command) => describeCommand(command, map));
  return [...alike].map(([text, { length }]) => `${length} ${text}`).join(', ');
}

function describeCommand(command: Command, map: SpaceNames): string {
  const { kind } = command;
  const space = spaceOf(command);
  return space === undefined ? kind : `${kind} in space ${map.spaceById(space)?.name ?? space}`;
}
