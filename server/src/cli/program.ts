/** All commands of `tuplet`, in the groups of its help. */
import { addAccessCommands } from '@tuplet/tools/commands/access-commands';
import { addApply } from '@tuplet/tools/commands/apply-command';
import { addDefine } from '@tuplet/tools/commands/define-command';
import { addExplain } from '@tuplet/tools/commands/explain-command';
import { addHistory } from '@tuplet/tools/commands/history-command';
import { addJobsCommands } from '@tuplet/tools/commands/jobs-commands';
import { addKeyCommands } from '@tuplet/tools/commands/key-commands';
import { addMcp } from '@tuplet/tools/commands/mcp-command';
import { addNotifyCommand } from '@tuplet/tools/commands/notify-command';
import { addReaderCommands } from '@tuplet/tools/commands/reader-commands';
import { addRun } from '@tuplet/tools/commands/run-command';
import { addScaler } from '@tuplet/tools/commands/scaler-command';
import { addScheduleCommands } from '@tuplet/tools/commands/schedule-commands';
import { addSpaceCommands } from '@tuplet/tools/commands/space-commands';
import { addSupport } from '@tuplet/tools/commands/support-command';
import { addTop } from '@tuplet/tools/commands/top-command';
import { addTupleCommands } from '@tuplet/tools/commands/tuple-commands';
import { addWaiting } from '@tuplet/tools/commands/waiting-command';
import { addWork } from '@tuplet/tools/commands/work-command';
import type { Command } from 'commander';
import { addBackup } from './commands/backup-command.ts';
import { addClusterCommands } from './commands/cluster-commands.ts';
import { addConsole } from './commands/console-command.ts';
import { addExportCommands } from './commands/export-commands.ts';
import { addServe } from './commands/serve.ts';
import { emptyProgram } from './empty-program.ts';

/** Most commands do not need it, and start faster without. */
const loadServer = () => import('./server-knowledge.ts');

const examples = `
Examples:
  $ tuplet serve
  $ tuplet write 'job,1'
  $ tuplet take 'job,?int'
  $ tuplet help take        # options, examples and exit codes of a command
  $ tuplet --version`;

/** Creates the command line. Commands run when it parses their arguments. */
export function tupletProgram(): Command {
  const program = emptyProgram().addHelpText('after', examples);

  program.commandsGroup('Tuples:');
  addTupleCommands(program);
  addDefine(program);
  addKeyCommands(program);
  addNotifyCommand(program);
  addReaderCommands(program);
  addExplain(program);
  addMcp(program);

  program.commandsGroup('Jobs and workers:');
  addWork(program);
  addRun(program);
  addScaler(program);
  addJobsCommands(program);
  addHistory(program);
  addScheduleCommands(program);

  program.commandsGroup('Spaces and access:');
  addSpaceCommands(program);
  addAccessCommands(program);
  addApply(program, loadServer);

  program.commandsGroup('Servers:');
  addServe(program);
  addClusterCommands(program);
  addBackup(program);
  addExportCommands(program);

  program.commandsGroup('Monitoring and help:');
  addConsole(program);
  addTop(program);
  addWaiting(program);
  addSupport(program);

  // Set last, because commands would inherit these settings.
  return program
    .helpCommand(true)
    .configureHelp({ subcommandTerm: (command) => command.name(), visibleOptions: () => [] });
}
