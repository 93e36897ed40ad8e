/** Checks the commands in the documentation and in the help without running them. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import type { Command } from 'commander';
import { tupletProgram } from '../../src/cli/program.ts';
import { pagesWithCode } from '../code-blocks.ts';
import { repositoryRoot } from '../repository.ts';

/** The command line, without actions and output. It throws instead of ending the process. */
function checker(): Command {
  const program = tupletProgram();
  const change = (command: Command): void => {
    command.configureOutput({ writeErr: () => {}, writeOut: () => {} });
    command.exitOverride((error) => {
      throw error;
    });
    if (command.commands.length === 0) command.action(() => {});
    for (const each of command.commands) change(each);
  };
  change(program);
  return program;
}

/** The commands in a text: in code, and after `$` or at the start of a line in a block. */
function commandsIn(text: string): string[] {
  const whole = text.replaceAll('\\\n', ' ');
  const spans = [...whole.matchAll(/`(tuplet [^`\n]+)`/g)];
  const lines = [...whole.matchAll(/^ *(?:\$ )?(tuplet (?!.*:$).+)$/gm)];
  return [...spans, ...lines].map(([, command = '']) => command);
}

/** The arguments of a command for a shell, up to a comment, a pipe or the next command. */
function argumentsOf(command: string): string[] {
  const given = command.replaceAll('$members', '1=10.0.0.1:7448');
  const words = given.match(/\d?[|;&<>]|\s#.*|(?:'[^']*'|"[^"]*"|\\.|[^\s'"|;&<>])+/g) ?? [];
  const end = words.findIndex((word) => /^(?:\d?[|;&<>]|\s#)/.test(word));
  return words
    .slice(1, end < 0 ? undefined : end)
    .filter((word) => !word.startsWith('$'))
    .map((word) => word.replace(/'([^']*)'|"([^"]*)"/g, '$1$2'));
}

/** What is wrong with a command. A command without any arguments is only its name. */
function problemOf(command: string): string | undefined {
  const args = argumentsOf(command);
  const program = checker();
  let named: Command | undefined = program;
  const rest = [...args];
  while (named !== undefined && rest.length > 0) {
    const next: Command | undefined = named.commands.find((each) => each.name() === rest[0]);
    if (next === undefined) break;
    named = next;
    rest.shift();
  }
  if (rest.length === 0) return undefined;
  try {
    program.parse(args, { from: 'user' });
    return undefined;
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    const isHelp = message === '(outputHelp)' || args[0] === '--version';
    // Such as `tuplet serve --restore`, which only names the option.
    const isOnlyNamed = message.endsWith('argument missing') && /^--?\w/.test(args.at(-1) ?? '');
    return isHelp || isOnlyNamed ? undefined : `${command}: ${message}`;
  }
}

test('every command in the documentation has valid arguments', (t) => {
  const problems = pagesWithCode().flatMap((path) =>
    commandsIn(readFileSync(join(repositoryRoot, path), 'utf8')).flatMap((command) => {
      const problem = problemOf(command);
      return problem === undefined ? [] : `${path}: ${problem}`;
    }),
  );
  t.deepEqual(problems, []);
});

test('every command in the help has valid arguments', (t) => {
  const helps: string[] = [];
  const read = (command: Command): void => {
    command.configureOutput({ writeOut: (text) => void helps.push(text) });
    command.outputHelp();
    for (const each of command.commands) read(each);
  };
  read(tupletProgram());
  const commands = helps.flatMap(commandsIn);
  t.true(commands.length > 80, `${commands.length}`);
  t.deepEqual(
    commands.flatMap((command) => problemOf(command) ?? []),
    [],
  );
});
