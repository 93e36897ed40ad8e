/** `tuplet reader`: lists and removes named readers. */
import type { ReaderDescription } from '@tuplet/client/internal';
import type { Command } from 'commander';
import { exitCodes } from '../../base/exit-codes.ts';
import { clientCommand, examples, withClient } from '../connection/client-command.ts';
import { formatTemplate } from '../language/format-template.ts';
import { shortened } from '../language/output.ts';
import { say } from '../terminal/terminal.ts';

export function addReaderCommands(program: Command): void {
  const reader = program
    .command('reader')
    .description('list and remove named readers (durable subscriptions)');
  const listing = 'list the named readers of a space, and how far behind they are';
  clientCommand(reader, 'list', listing, { hasSpace: true })
    .addHelpText(
      'after',
      `
An overflowed reader has lost events: remove it. To create a reader, use \`tuplet notify --name\`.
Events are jobs with the tag tuplet/event and the reader's name, so all job commands work on them.
${examples('reader list', 'reader list --space shop -o json', "read 'tuplet/event,billing,...'")}`,
    )
    .action(
      withClient(async ({ space, showRows }) => {
        const heads = ['NAME', 'EVENTS', 'OVERFLOWED', 'TEMPLATE'];
        showRows(await space.readers.list(), jsonOf, heads, (one) => [
          one.name,
          String(one.events),
          one.isOverflowed ? 'yes' : 'no',
          shortened(templateText(one)),
        ]);
      }),
    );
  const removing = 'remove a named reader and its unhandled events';
  clientCommand(reader, 'remove <name>', removing, { hasSpace: true, hasOutput: false })
    .addHelpText('after', examples('reader remove billing --space shop'))
    .action(
      withClient(async ({ space, print }, name: string) => {
        if (!(await space.readers.delete(name))) {
          say(`tuplet: there is no reader with the name ${name}; see \`tuplet reader list\``);
          return exitCodes.nothing;
        }
        print(`removed ${name}`);
        return exitCodes.ok;
      }),
    );
}

function templateText({ template }: ReaderDescription): string {
  return template === undefined ? '...' : formatTemplate(template);
}

function jsonOf(one: ReaderDescription): object {
  return { ...one, template: templateText(one) };
}
