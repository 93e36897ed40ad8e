/** `tuplet reader`: lists and removes named readers. */
import type { ReaderDescription } from '@tuplet/client';
import type { Command } from 'commander';
import { clientCommand, examples, withClient } from '../client-command.ts';
import { formatSize } from '../duration.ts';
import { exitCodes } from '../exit.ts';
import { formatTemplate } from '../language/format-template.ts';
import { instant, shortened } from '../output.ts';
import { say } from '../terminal.ts';

export function addReaderCommands(program: Command): void {
  const reader = program
    .command('reader')
    .description('list and remove named readers, whose events the servers keep');
  const listing = 'list the named readers of a space, and how far behind they are';
  clientCommand(reader, 'list', listing, { hasSpace: true })
    .addHelpText(
      'after',
      `
LIMIT is how much of the space's --max-reader-bytes the events use in the fullest partition. An overflowed
reader has lost events: remove it. To create a reader, use \`tuplet notify --name\`.
${examples('reader list', 'reader list --space shop -o json')}`,
    )
    .action(
      withClient(async ({ space, showRows }) => {
        const heads = ['NAME', 'USER', 'EVENTS', 'OLDEST', 'LIMIT', 'TEMPLATE'];
        showRows(await space.readers(), jsonOf, heads, (one) => [
          ...[one.name, one.owner ?? '-', String(one.events), instant(one.oldestAt) ?? '-'],
          ...[limitText(one), shortened(templateText(one))],
        ]);
      }),
    );
  const removing = 'remove a named reader and the events that it has not handled';
  clientCommand(reader, 'remove <name>', removing, { hasSpace: true, hasOutput: false })
    .addHelpText('after', examples('reader remove billing --space shop'))
    .action(
      withClient(async ({ space, print }, name: string) => {
        if (!(await space.removeReader(name))) {
          say(`tuplet: you have no reader with the name ${name}; see \`tuplet reader list\``);
          return exitCodes.nothing;
        }
        print(`removed ${name}`);
        return exitCodes.ok;
      }),
    );
}

function limitText({ isOverflowed, bytes, maxBytes }: ReaderDescription): string {
  if (isOverflowed) return 'overflowed';
  return `${Math.floor((100 * bytes) / maxBytes)}% of ${formatSize(maxBytes)}`;
}

function templateText({ template }: ReaderDescription): string {
  return template === undefined ? '...' : formatTemplate(template);
}

function jsonOf(one: ReaderDescription): object {
  const { owner = null, oldestAt } = one;
  return { ...one, owner, template: templateText(one), oldestAt: instant(oldestAt) };
}
