/** Ends the sessions of programs that have ended, without waiting for their leases (semantics 4.34). */
import type { Cancel, Clock } from '../base/environment.ts';
import { every } from '../base/every.ts';
import { nodeProgram } from '../base/ids.ts';
import type { Router } from '../node/calls/router/router.ts';
import type { PartitionHost } from '../node/replicas/partition-host.ts';
import type { PinnedFolder } from '../node/system/pinned-folder.ts';
import { endedPrograms, forgetProgram } from '../node/system/program-locks.ts';
import { isFailure } from '../schema/failure.ts';

/** How often the node tries the locks of the programs, in ms. */
const pollMs = 1_000;

interface ProgramParts {
  readonly folder: PinnedFolder;
  readonly clock: Clock;
  readonly host: Pick<PartitionHost, 'partitions'>;
  readonly router: Pick<Router, 'call'>;
}

/** Call it before a single node accepts clients. Until then, all its own sessions are from an earlier process. */
export async function endEarlierPrograms(parts: ProgramParts): Promise<void> {
  await endPrograms(parts, [nodeProgram, ...findEnded(parts)]);
}

/** Ends the sessions of programs that end from now on. */
export function watchPrograms(parts: ProgramParts): Cancel {
  let ended: readonly number[] = [];
  return every(parts.clock, pollMs, () => {
    // One poll later, because the last receipts of a program can still be on their way.
    const due = ended;
    ended = findEnded(parts).filter((id) => !due.includes(id));
    if (due.length > 0) void endPrograms(parts, due);
  });
}

function findEnded({ folder }: ProgramParts): readonly number[] {
  try {
    return endedPrograms(folder.reach());
  } catch {
    // Without proof, the leases decide.
    return [];
  }
}

/** Never rejects. After a failure the locks stay, so a later poll tries again. */
async function endPrograms(parts: ProgramParts, programs: readonly number[]): Promise<void> {
  const { folder, host, router } = parts;
  const ended = new Set<number | undefined>(programs);
  const sessions = host
    .partitions()
    .flatMap(({ state }) => [...state.sessions.allHome()])
    .filter(({ state, program }) => state === 'open' && ended.has(program));
  const failures = sessions.map(
    ({ id: session }) =>
      new Promise<boolean>((resolve) =>
        router.call({ kind: 'close-session', session }, (answer) => resolve(isFailure(answer))),
      ),
  );
  if ((await Promise.all(failures)).includes(true)) return;
  try {
    for (const id of programs) forgetProgram(folder.reach(), id);
  } catch {
    // The folder was replaced, or has become read-only. The node reports that at its next write.
  }
}
