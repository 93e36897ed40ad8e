/** All commands of `tuplet`, in the groups of its help. */

import type { Command } from 'commander';
import { addAccessCommands } from './commands/access-commands.ts';
import { addApply } from './commands/apply-command.ts';
import { addBackup } from './commands/backup-command.ts';
import { addClusterCommands } from './commands/cluster-commands.ts';
import { addConsole } from './commands/console-command.ts';
import { addDefine } from './commands/define-command.ts';
import { addExplain } from './commands/explain-command.ts';
import { addExportCommands } from './commands/export-commands.ts';
import { addHistory } from './commands/history-command.ts';
import { addJobsCommands } from './commands/jobs-commands.ts';
import { addKeyCommands } from './commands/key-commands.ts';
import { addMcp } from './commands/mcp-command.ts';
import { addNotifyCommand } from './commands/notify-command.ts';
import { addReaderCommands } from './commands/reader-commands.ts';
import { addRun } from './commands/run-command.ts';
import { addScaler } from './commands/scaler-command.ts';
import { addScheduleCommands } from './commands/schedule-commands.ts';
import { addServe } from './commands/serve-command.ts';
import { addSpaceCommands } from './commands/space-commands.ts';
import { addSupport } from './commands/support-command.ts';
import { addTop } from './commands/top-command.ts';
import { addTupleCommands } from './commands/tuple-commands.ts';
import { addWaiting } from './commands/waiting-command.ts';
import { addWork } from './commands/work-command.ts';
import { emptyProgram } from './empty-program.ts';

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
  addApply(program);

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
