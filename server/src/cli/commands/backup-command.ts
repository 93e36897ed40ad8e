/** `tuplet backup`: saves a cluster, from its servers or from the data folder of a node. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { BackupError } from '../../base/backup-error.ts';
import type { Manifest } from '../backup/manifest.ts';
import type { WriteBackupOptions } from '../backup/write-backup.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  withClient,
} from '../connection/client-command.ts';
import { type Format, table } from '../language/output.ts';
import { explain } from '../terminal/exit.ts';
import { whenInterrupted } from '../terminal/signals.ts';
import { print, say } from '../terminal/terminal.ts';

interface BackupOptions extends ClientOptions {
  readonly fromFolder?: string;
  readonly acceptLoss?: true;
}

export function addBackup(program: Command): void {
  clientCommand(program, 'backup', 'back up a cluster to an empty folder')
    .argument('<folder>', 'created if missing; must be empty')
    .option('--from-folder <data>', 'read this data folder of a stopped node instead of a server')
    .option('--accept-loss', 'save the rest if partitions are missing or data is damaged')
    .addHelpText(
      'after',
      `
The backup is a consistent snapshot of the cluster, taken after the command starts. It is complete when the folder
has a manifest.json. To restore it into a new cluster, use \`tuplet serve --restore\`.

If the data of a single node is damaged, or most nodes of a cluster are permanently lost, --from-folder saves what is
left in a data folder. It does not change this folder.
${examples(
  'backup /backups/monday',
  'backup /backups/monday -s tuplet://a,b,c',
  'backup /backups/rescue --from-folder /var/lib/tuplet',
)}`,
    )
    .action(async (folder: string, options: BackupOptions, command: Command) => {
      const { fromFolder } = options;
      if (fromFolder === undefined) await backUpCluster(folder, options, command);
      else await backUpFolder(resolve(fromFolder), folder, options);
    });
}

const backUpCluster = withClient(
  async ({ client, signal, progress, format, show }, folder: string, given: BackupOptions) => {
    // Loaded here, so that the other commands start faster.
    const { writeBackup } = await import('../backup/write-backup.ts');
    const { checkClusterFormat, readCluster } = await import('../backup/read-cluster.ts');
    const options = {
      folder: resolve(folder),
      signal,
      progress,
      onGroup: groupNotifier(format),
    };
    const onLoss = lossHandler(given, 'the cluster', 'keep your earlier backups');
    await checkClusterFormat(client, signal);
    const manifest = await writeBackup(
      (reader) => readCluster(client, { ...reader, onLoss }),
      options,
    );
    show(manifest, showContents(manifest));
  },
);

async function backUpFolder(data: string, folder: string, options: BackupOptions): Promise<void> {
  const { output } = options;
  const interrupt = new AbortController();
  whenInterrupted(() => interrupt.abort());
  const onLoss = lossHandler(options, data, 'check the folders of other nodes');
  try {
    const { writeBackup } = await import('../backup/write-backup.ts');
    const { readFolder } = await import('../backup/read-folder.ts');
    const manifest = await writeBackup((reader) => readFolder(data, onLoss, reader), {
      folder: resolve(folder),
      signal: interrupt.signal,
      onGroup: groupNotifier(output),
    });
    print(output === 'json' ? JSON.stringify(manifest) : showContents(manifest));
    const newestMs = Math.max(...manifest.groups.map(({ timestampMs }) => timestampMs));
    say(`
The newest change on this node is from ${new Date(newestMs).toISOString()}.
The backup can have changes that were never acknowledged. It lacks those after any damage in the log,
and in a cluster those that only other nodes had.`);
  } catch (error) {
    const { code, text } = explain(error, interrupt.signal.aborted);
    say(`tuplet: ${text}`);
    process.exitCode = code;
  }
}

/** Returns a function that ends the backup because data is missing, unless the operator has accepted that. */
function lossHandler(
  { acceptLoss }: BackupOptions,
  source: string,
  advice: string,
): (what: string) => void {
  return (what) => {
    if (acceptLoss !== true)
      throw new BackupError(
        `${source} is incomplete: ${what}; ${advice}, or save the rest with --accept-loss`,
      );
    say(`the backup is incomplete: ${what}`);
  };
}

function groupNotifier(format: Format): WriteBackupOptions['onGroup'] {
  return ({ group, tuples, bytes, timestampMs }, partitions) => {
    const what = group === 0 ? 'the map' : `partition ${group} of ${partitions}`;
    const changed =
      timestampMs === 0 ? 'never changed' : `last changed ${new Date(timestampMs).toISOString()}`;
    if (format === 'table') say(`${what}: ${tuples} tuples, ${bytes} bytes, ${changed}`);
  };
}

function showContents({ spaces, tuples }: Manifest): string {
  const rows = spaces.map((space) => [space.name, String(space.tuples)]);
  return table(['SPACE', 'TUPLES'], [...rows, ['(all)', String(tuples)]]);
}
