/** `tuplet cluster upgrade` and `downgrade`: raise and lower the level of a cluster. */
import type { Command } from 'commander';
import { exitCodes } from '../../base/exit-codes.ts';
import { version } from '../../node/system/version.ts';
import { levels, levelsText, supports } from '../../schema/levels.ts';
import { namesOf, titleOf, unitsOf } from '../cluster-status/machines.ts';
import { clientCommand, examples, type Session, withClient } from '../connection/client-command.ts';
import { parseCount } from '../terminal/durations-and-sizes.ts';
import { pause } from '../terminal/pause.ts';
import { say } from '../terminal/terminal.ts';

/** Pause between two requests while a command waits, in ms. */
const pollMs = 500;
/** How often `upgrade` asks again while a node has an old version. It may just have been restarted. */
const upgradePollsMax = 10;

export function addUpgrade(cluster: Command): void {
  clientCommand(
    cluster,
    'upgrade',
    'finalize an upgrade once all nodes run the new version, by raising the feature level',
  )
    .option('--check', 'only check whether this version of tuplet can run in the cluster')
    .addHelpText(
      'after',
      `
The feature level of a cluster determines what its nodes can write. Until you raise it, you can roll any node
back to the previous version. Some features of the new version only work afterwards. A day after the last node
was upgraded, the level rises automatically.
${examples('cluster upgrade --check     # with the new version, before you install it', 'cluster upgrade             # when all nodes run it')}`,
    )
    .action(
      withClient(async (session, { check }: { readonly check?: boolean }) => {
        const { client, show } = session;
        const { level: before } = await client.admin.describeCluster();
        if (check === true) {
          const fits = supports(levels, before);
          const its = `the cluster has level ${before}, and version ${version} supports ${levelsText(levels)}`;
          const next =
            before < levels.levelMin
              ? 'first upgrade to a version in between'
              : `use a newer one, or first run \`tuplet cluster downgrade --to ${levels.levelMax}\``;
          show({ fits, level: before, ...levels }, `${its}: ${fits ? 'it fits' : next}`);
          return fits ? exitCodes.ok : exitCodes.failed;
        }
        return await raise(session, before);
      }),
    );
}

/** Raises the level as far as all nodes support it. Returns the exit code. */
export async function raise(session: Session, before: number): Promise<number> {
  const { client, signal } = session;
  for (let polls = 1; ; polls += 1) {
    const level = await client.admin.setLevel(0, { signal });
    const { nodes } = await client.admin.describeCluster({ signal });
    const present = nodes.filter(({ state }) => state === 'member' || state === 'draining');
    const highest = Math.max(...present.map(({ levelMax }) => levelMax));
    const old = present.filter(({ levelMax }) => levelMax < highest);
    const text = `the cluster ${level > before ? 'now ' : ''}has level ${level}`;
    if (highest <= level) {
      session.show({ level, before }, text);
      return exitCodes.ok;
    }
    if (old.length > 0 && polls >= upgradePollsMax) {
      const missing = `for level ${highest}, first upgrade ${namesOf({ nodes }, old)}`;
      session.show({ level, before }, `${text}; ${missing}`);
      return exitCodes.failed;
    }
    await pause(pollMs, signal);
    signal.throwIfAborted();
  }
}

export function addDowngrade(cluster: Command): void {
  clientCommand(
    cluster,
    'downgrade',
    'lower or pin the feature level, so that nodes can roll back to an older version',
  )
    .requiredOption(
      '--to <level>',
      'the highest level that the older version supports',
      parseCount(1),
    )
    .addHelpText(
      'after',
      `
Waits until all nodes have written their data at the lower level. Then install the older version, one node
at a time. The level stays pinned until you run \`tuplet cluster upgrade\`. To pin the current level, pass it to
--to. Each lower level turns off features. \`tuplet cluster status\` shows the level of the cluster, and
\`tuplet --version\` the levels that a version supports.
${examples(`cluster downgrade --to ${levels.levelMin}`)}`,
    )
    .action(
      withClient(async (session, { to }: { readonly to: number }) => {
        const { admin } = session.client;
        const { level: before } = await admin.describeCluster({ signal: session.signal });
        if (to > before)
          throw new Error(
            `the cluster has level ${before}, which is already lower than ${to}: to raise it, run \`tuplet cluster upgrade\``,
          );
        await lower(session, to);
        return exitCodes.ok;
      }),
    );
}

/** Lowers the level, and waits until all nodes have written their data at this level. */
export async function lower(session: Session, to: number): Promise<void> {
  const { admin } = session.client;
  const level = await admin.setLevel(to);
  for (let said = ''; ;) {
    const { nodes } = await admin.describeCluster({ signal: session.signal });
    session.progress();
    const left = nodes.filter(
      ({ state, dataLevel }) => state !== 'removed' && (dataLevel === 0 || dataLevel > level),
    );
    if (left.length === 0) break;
    const names = unitsOf({ nodes }, left).map((unit) =>
      unit.nodes[0].dataLevel === 0 ? `${titleOf(unit)} (which does not answer)` : titleOf(unit),
    );
    const now = `waiting for the data of ${names.join(', ')}`;
    if (now !== said) say(now);
    said = now;
    await pause(pollMs, session.signal);
    session.signal.throwIfAborted();
  }
  const next = 'each node can now run a version that supports it';
  session.show({ level }, `the cluster has level ${level}: ${next}`);
}
