/** Runs the command line of `tuplet`, and handles errors of its output. */

import type { Command } from 'commander';
import { exitCodes } from '../base/exit-codes.ts';
import { argumentProblem } from './arguments.ts';
import { clientVariables } from './connection/environment-variables.ts';
import { emptyProgram } from './empty-program.ts';
import { say } from './terminal/terminal.ts';

/** Runs the command line with these arguments. */
export async function runTuplet(args: readonly string[]): Promise<void> {
  watchOutput();
  // Treat an empty variable as unset.
  for (const name of clientVariables) if (process.env[name] === '') delete process.env[name];
  const problem = argumentProblem(args);
  if (problem !== undefined) {
    say(`tuplet: ${problem}`);
    process.exit(exitCodes.usage);
  }
  const program = await programFor(args[0] ?? '');
  await program.parseAsync(withHelp(program, args), { from: 'user' });
}

/** Servers, and the commands that scripts run most often, start faster without the other commands. */
async function programFor(name: string): Promise<Command> {
  const program = emptyProgram();
  if (name === 'serve') (await import('./commands/serve-command.ts')).addServe(program);
  else if (['write', 'read', 'take', 'count'].includes(name))
    (await import('./commands/tuple-commands.ts')).addTupleCommands(program);
  else return (await import('./program.ts')).tupletProgram();
  return program;
}

/**
 * Handles errors of the standard output. A closed pipe (`| head -1`) counts as success. Any other
 * error is printed once, and the command fails.
 */
function watchOutput(): void {
  let isTold = false;
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE' || isTold) return;
    isTold = true;
    say(`tuplet: cannot print: ${error.message}`);
    // The command may set another exit code later, so set this one last.
    process.once('exit', () => {
      process.exitCode = exitCodes.failed;
    });
  });
  // If standard error fails, the error cannot be printed anywhere.
  process.stderr.on('error', () => undefined);
}

/** Works around two faults of Commander. */
function withHelp(program: Command, args: readonly string[]): readonly string[] {
  const [first, ...rest] = args;
  const named = first === 'help' ? rest : args;
  const isKnown = program.commands.some((command) => command.name() === named[0]);
  // For an unknown command with `--help`, Commander would show the general help.
  if (!isKnown && /^[^-]/.test(named[0] ?? '')) return named.slice(0, 1);
  // For `tuplet help space create`, it would show only the help of `space`.
  return first === 'help' && rest.length > 1 ? [...rest, '--help'] : args;
}
