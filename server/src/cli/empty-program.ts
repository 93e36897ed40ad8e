/** Creates the command line of `tuplet` without commands: how it prints errors and exits. */
import { shortMessage } from '@tuplet/proto';
import { Command } from 'commander';
import { exitCodes } from '../base/exit-codes.ts';
import { version } from '../node/system/version.ts';
import { exitCodesHelp } from './terminal/exit.ts';
import { say } from './terminal/terminal.ts';

export function emptyProgram(): Command {
  const program = new Command('tuplet')
    .description('A durable tuple space: server and command line.')
    .version(version)
    // Errors repeat arguments, which may contain control characters, so escape them.
    .configureOutput({
      writeErr: (text) => say(text.trimEnd()),
      outputError: (text, write) => write(shortMessage(text)),
    })
    .addHelpText('afterAll', ({ command }) => (command.parent === null ? '' : exitCodesHelp))
    // Commander calls this after `--help` and after an invalid command line.
    .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? exitCodes.ok : exitCodes.usage));
  return program;
}
