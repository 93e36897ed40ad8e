/** `tuplet apply`: changes spaces, roles and users to match a file. */
import { type Command, Option } from 'commander';
import type { Item } from '../apply/cluster-file.ts';
import { type ClientOptions, clientCommand, examples, run } from '../connection/client-command.ts';
import { explain } from '../terminal/exit.ts';
import { say } from '../terminal/terminal.ts';

interface ApplyOptions extends ClientOptions {
  readonly file?: readonly string[];
  readonly dryRun?: true;
  readonly show?: true;
}

const help = `
The file is YAML or JSON:

  spaces:
    jobs:
      maxTuples: 100000
      definitions:
        webhook: { key: 1, ordered: true, concurrency: { total: 50 } }
        mail,sms: { key: 1, fair: true, weights: { acme: 3 }, rate: { perKey: 5/s } }
    done: { like: jobs }
  roles:
    worker: { grants: { jobs: [take, write], done: [write] } }
    operator: { admin: true }
  users:
    resizer: { roles: [worker] }

The settings of a space are the options of \`tuplet space create\`: maxTuples, maxBytes, maxWriteRate,
maxReaderBytes, keepDone, maxDoneBytes, maxErrors, tupleBytesMax, like and spread. Anything the file
omits is left unchanged, and no space, role or user is deleted. Only the quotas, the history and the definitions
of a space can be changed. If any other setting differs, the command reports the line and changes nothing.

A definition can have fields, key, unique, ordered, fair, weights, priority, concurrency, rate, split and overtake:
see \`tuplet define\`. It replaces all options of its tag, including the fields, and gets the next version.
\`mail: {}\` makes a tag plain.
${examples(
  'apply -f cluster.yaml --dry-run       # only show the changes',
  'apply -f cluster.yaml',
  'apply -f spaces.yaml users.yaml',
  'apply --show > cluster.yaml           # write the current state as a file',
)}`;

export function addApply(program: Command): void {
  clientCommand(program, 'apply', 'create or update spaces, roles and users from a file')
    .option('-f, --file <files...>', 'files to apply; - for standard input')
    .option('--dry-run', 'show the changes, but do not make them')
    .addOption(
      new Option(
        '--show',
        'print the current spaces, roles and users in this file format',
      ).conflicts(['file', 'dryRun']),
    )
    .addHelpText('after', help)
    .action(async (options: ApplyOptions, command: Command) => {
      const { file: files = [], dryRun = false, show = false, timeout = 0 } = options;
      if (files.length === 0 && !show) command.error('error: add a file, such as -f cluster.yaml');
      // Loaded here, so that the other commands start faster.
      const { apply, showCluster } = await import('../apply/print-and-apply-changes.ts');
      const { readFiles } = await import('../apply/cluster-file.ts');
      let items: readonly Item[];
      try {
        // Before it connects, so that mistakes in a file are found without a server.
        items = await readFiles(files);
      } catch (error) {
        const { code, text } = explain(error);
        say(`tuplet: ${text}`);
        process.exitCode = code;
        return;
      }
      // Scripts run this just after they have started a cluster, so wait for it.
      await run({ ...options, startingMs: timeout }, async (session) => {
        session.progress();
        if (show) return await showCluster(session);
        await apply(session, items, dryRun);
      });
    });
}
