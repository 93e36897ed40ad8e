/** `tuplet export` and `tuplet import`: copy tuples to a text file and back. */
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { templateBytes } from '@tuplet/client/internal';
import type { Command } from 'commander';
import { exitCodes } from '../../base/exit-codes.ts';
import type { Imported } from '../backup/import-file.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  withClient,
} from '../connection/client-command.ts';
import { expandTag } from '../language/named-fields.ts';
import { parseTemplate } from '../language/parse.ts';
import { quoted } from '../language/shell-quote.ts';
import { parseCount } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';
import { say } from '../terminal/terminal.ts';

interface Only {
  readonly only?: string;
}

interface ImportCommandOptions extends ClientOptions {
  readonly into?: string;
  readonly after?: number;
}

export function addExportCommands(program: Command): void {
  addExport(program);
  addImport(program);
}

function addExport(program: Command): void {
  const description = 'write all tuples into a new file, one JSON object per line';
  clientCommand(program, 'export', description)
    .argument('<file>', 'file to create; must not exist')
    .argument('[template]', 'export only matching tuples')
    .option('--only <space>', 'export only this space')
    .addHelpText(
      'after',
      `
The first and the last line are marks, by which an import recognizes a cut file. Between them are the spaces, and
then the definitions and tuples of each partition, the oldest first. Values
that JSON lacks are objects: {"$int": …}, {"$float": …}, {"$bytes": …}, {"$timestamp": …}. An import assigns
new ids and revisions; \`tuplet backup\` keeps them. The name of the file ends in .part until the export is complete. If
the command was killed, delete its .part file before you start another.
${examples('export all.ndjson', 'export orders.ndjson order --only shop')}`,
    )
    .action(
      withClient(async (session, path: string, text: string | undefined, { only }: Only) => {
        // Loaded here, so that the other commands start faster.
        const { exportCluster } = await import('../backup/export-file.ts');
        const { signal, progress, format } = session;
        const file = resolve(path);
        const { checkClusterFormat } = await import('../backup/read-cluster.ts');
        await checkClusterFormat(session.client, signal);
        let read = 0;
        const tuples = await exportCluster(session.client, {
          file,
          space: only,
          signal,
          progress,
          onWarning: say,
          template: text === undefined ? undefined : templateBytes(parseTemplate(expandTag(text))),
          onGroup: ({ group, tuples: more }, partitions) => {
            read += more;
            if (format === 'table') say(`partition ${group} of ${partitions}: ${read} tuples read`);
          },
        });
        session.show({ file, tuples }, `${tuples} tuples in ${path}`);
      }),
    );
}

function addImport(program: Command): void {
  clientCommand(program, 'import', 'write the tuples of an exported file into a cluster')
    .argument('<file>', 'written by `tuplet export`')
    .option('--into <space>', 'import all tuples into this existing space')
    .option('--after <line>', 'continue after this line of the file', parseCount(0))
    .addHelpText(
      'after',
      `
Requires admin rights. A file that is incomplete, or has an unknown field or value, imports nothing. Nor does one that
could double or replace tuples, unless you pass --after 0.

Missing spaces and definitions are created, and expired tuples are skipped. A tag that has a
definition keeps it. If its key is unique, a tuple replaces the one with the same key.

If any lines fail, the import stops and saves them to a .failed file next to the input. To keep the tuples in order,
fix the cause and import that file first, then resume with the printed command.

Progress goes to standard error. If the process is killed, pass the last line number printed there to --after.
${examples('import all.ndjson', 'import jobs.ndjson --into copy', 'import all.ndjson --after 12000')}`,
    )
    .action(
      withClient(async (session, file: string, options: ImportCommandOptions) => {
        const { importFile } = await import('../backup/import-file.ts');
        if (statSync(file, { throwIfNoEntry: false })?.isDirectory() === true)
          throw new UsageError(`${file} is a folder: name a file that \`tuplet export\` wrote`);
        const done = await importFile(session.client, {
          file: resolve(file),
          space: options.into,
          after: options.after,
          signal: session.signal,
          progress: session.progress,
          onWarning: say,
          // Print this even with `-o json`. If the process is killed, the user needs the line
          // number to continue.
          onProgress: ({ line, tuples }) => {
            session.progress();
            say(`up to line ${line}: ${tuples} tuples imported`);
          },
        });
        session.show(done, conclusion(again(file, options), done));
        const isWhole = done.failure === undefined && !done.interrupted;
        return isWhole ? exitCodes.ok : exitCodes.failed;
      }),
    );
}

function again(file: string, { into, server }: ImportCommandOptions): string {
  const target = into === undefined ? [] : ['--into', into];
  return ['tuplet', 'import', file, '-s', server, ...target].map(quoted).join(' ');
}

function conclusion(command: string, done: Imported): string {
  const { line, tuples, ended, events, interrupted, failure } = done;
  const over = ended === 0 ? '' : `, ${ended} expired tuples skipped`;
  const unread =
    events === 0 ? '' : `, ${events} events of named readers skipped (create the readers again)`;
  const imported = `${tuples} tuples imported${over}${unread}`;
  const resume = `continue with: ${command} --after ${line}`;
  if (interrupted) return `${imported}, up to line ${line}; interrupted\n${resume}`;
  if (failure === undefined) return imported;
  const { lines, uncertain, firstLine, message, kept } = failure;
  const perhaps = uncertain === 0 ? '' : `; ${uncertain} of them may have been imported`;
  return [
    `${imported}, up to line ${line}; ${lines} lines failed, the first is line ${firstLine}: ${message}`,
    kept.file === undefined
      ? `failed lines, which could not be written to a file (${kept.reason}): ${kept.numbers.join(', ')}${perhaps}`
      : `failed lines were written to ${kept.file}${perhaps}`,
    `import them first with --after 0, so that the tuples keep their order; then ${resume}`,
  ].join('\n');
}
