/** Reads what is left in a data folder, even if it is damaged. Changes nothing. */

import { groupsText } from '@tuplet/proto';
import type { Disk } from '../../base/environment.ts';
import type { GroupId } from '../../base/ids.ts';
import type { Entry } from '../../core/raft/message.ts';
import { LogDamaged } from './damage.ts';
import type { SnapshotBase, SnapshotMark } from './entry.ts';
import { findSnapshots } from './find-snapshots.ts';
import { hasIdentity, readIdentity } from './log-identity.ts';
import { readLog } from './recover-log.ts';
import { Replay } from './replay.ts';
import { hasSegments, logFolder } from './segments.ts';
import { hasSnapshots } from './snapshots.ts';

/** The data of a group that can be read. */
export interface KeptGroup {
  readonly group: GroupId;
  /** The newest intact snapshot. Undefined if the entries begin with the first one. */
  readonly snapshot: SnapshotMark | undefined;
  /** The entries after it, without gaps. Some may not be committed. */
  readonly entries: readonly Entry[];
}

export interface Survey {
  /** The groups that have data. */
  readonly kept: ReadonlyMap<GroupId, KeptGroup>;
  /** What is damaged, so that later data is missing. Undefined if a server can start. */
  readonly damage: string | undefined;
}

/** Thrown if the folder contains no Tuplet data. */
export class NothingToSurvey extends Error {
  override readonly name = 'NothingToSurvey';
}

/** Examines a data folder. Rejects with NothingToSurvey, FormatError or DiskError. */
export async function survey(disk: Disk): Promise<Survey> {
  const isBegun = (await hasIdentity(disk)) || (await hasSegments(disk));
  if (!isBegun && !(await hasSnapshots(disk)))
    throw new NothingToSurvey('it contains no log and no snapshots');
  const { usable } = await findSnapshots(disk, () => () => undefined);
  const bases = new Map<GroupId, SnapshotBase>();
  for (const [group, [newest]] of usable)
    if (newest !== undefined) bases.set(group, { ...newest.mark, replica: newest.replica });
  const { replay, damage } = await readWith(disk, bases);
  const kept = new Map<GroupId, KeptGroup>();
  const cut: GroupId[] = [];
  for (const group of [...replay.groups()].sort((one, other) => one - other)) {
    const found = replay.recover(group);
    const base = bases.get(group);
    if (typeof found !== 'string') {
      const snapshot = found.base > 0 ? base : undefined;
      if (found.lastIndex > 0) kept.set(group, { group, snapshot, entries: found.entries });
      continue;
    }
    // The log does not continue from the snapshot, so only the snapshot is left. One of an earlier
    // replica does not count.
    cut.push(group);
    const { replica } = replay.contents.of(group);
    if (base !== undefined && (base.replica ?? 0) >= (replica?.replica ?? 0))
      kept.set(group, { group, snapshot: base, entries: [] });
  }
  const gap = cut.length > 0 ? `the log lacks entries of ${groupsText(cut)}` : undefined;
  return { kept, damage: damage?.summary ?? gap };
}

/** Reads the log. If that is impossible, only the snapshots are left. */
async function readWith(
  disk: Disk,
  bases: ReadonlyMap<GroupId, SnapshotBase>,
): ReturnType<typeof readLog> {
  try {
    const identity = await readIdentity(disk);
    if (identity !== undefined) return await readLog({ disk, ...identity, segmentBytes: 0, bases });
    const place = { file: logFolder, offset: 0 };
    return { replay: new Replay(bases), damage: new LogDamaged('its identity is missing', place) };
  } catch (error) {
    if (!(error instanceof LogDamaged)) throw error;
    return { replay: new Replay(bases), damage: error };
  }
}
