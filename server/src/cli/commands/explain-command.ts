/** `tuplet explain`: why a template finds no tuple. */
import { type Client, type Space, TupletError, type Writable } from '@tuplet/client';
import type { PartitionSearch } from '@tuplet/client/admin';
import { type OrderOptions, templateBytes } from '@tuplet/client/internal';
import { groupsText } from '@tuplet/proto';
import type { Command } from 'commander';
import { defined } from '../../base/defined.ts';
import { clientCommand, examples, withClient } from '../connection/client-command.ts';
import { type Compared, compared, mismatchOf } from '../jobs/explain-mismatch.ts';
import { countsOf } from '../jobs/find.ts';
import { definitionsHoldingBack } from '../jobs/held-back.ts';
import { sayTagHints } from '../jobs/tag-hints.ts';
import { queueStory, shownQueue } from '../jobs/wait-queues.ts';
import { definitionJson, definitionText } from '../language/definitions.ts';
import { formatTuple } from '../language/format.ts';
import { positionIn, templateIn } from '../language/named-fields.ts';
import { shortened, type Tuple, table, tupleJson, tupleStates } from '../language/output.ts';
import { causeFor, causeText, statusOf } from './job-story-command.ts';
import { addOrderOptions } from './tuple-commands.ts';

/** The oldest of the ready tuples that fail on the same conditions of a template, and their number. */
interface Miss extends Compared {
  count: number;
}

/** Number of misses to show. */
const missesShown = 5;
/** Number of wait queues to show. */
const queuesShown = 3;
/** The servers reject a larger template as a filter for wait queues, in bytes. */
const filterBytesMax = 4_096;

export function addExplain(program: Command): void {
  const command = clientCommand(
    program,
    'explain <template>',
    'show what a template matches, or why it matches nothing',
    { hasSpace: true },
  );
  addOrderOptions(command)
    .addHelpText(
      'after',
      `
Counts the matches by state. Only ready tuples can be taken. If one is ready, compares it with the
workers, says why it waits, and names the definitions whose order or limits can hold it back.
If a matching job is waiting, says what for. If jobs wait for such tuples, shows their queue.

Then shows which partitions a take asks, and how many ready tuples they compare to find all matches. A
take stops at the first match. INDEX names the fields by which the tuples were found and sorted. Spaces
with few tuples need no index. This part requires admin rights.

If no ready tuple matches, it checks the 1,000 oldest with the same tag (or with any tag, if there are
none) and shows which conditions they fail, closest match first.

Fields are counted from 0: the tag is field 0.
${examples(
  "explain 'job,?int,eu'",
  'explain player --order-by 2 --descending',
  `explain --space mail 'mail,"5"'    # shows that the tuples have the number 5`,
)}`,
    )
    .action(
      withClient(
        async ({ client, space, show }, text: string, { orderBy, descending }: OrderOptions) => {
          const found = await explained(client, space, text, defined({ orderBy, descending }));
          show(found.json, found.text);
          await sayTagHints(client, space.name, await templateIn(space, text));
        },
      ),
    );
}

/** Returns what `tuplet explain` prints. */
export async function explained(
  client: Client,
  space: Space,
  text: string,
  order: OrderOptions = {},
): Promise<{ readonly json: object; readonly text: string }> {
  const { admin } = client;
  const template = await templateIn(space, text);
  const orderBy = order.orderBy && (await positionIn(space, template, order.orderBy));
  const matches = await countsOf(space, template);
  const searches = await admin
    .explainTake(space.name, template, { ...order, ...defined({ orderBy }) })
    .catch(notPermitted);
  const limited = matches.ready === 0 ? [] : await definitionsHoldingBack(space, template);
  const misses = matches.ready > 0 ? [] : groupMisses(await compared(space, template));
  const oldest =
    matches.ready === 0
      ? undefined
      : ((await space.readIfExists(template, { states: ['ready'] })) as Tuple | undefined);
  const cause = oldest && (await causeFor(client, space, oldest));
  const [waiter] =
    matches.waiting === 0 ? [] : await space.readMany(template, { states: ['waiting'], limit: 1 });
  const wait = waiter && (await statusOf(client, space, waiter as Tuple));
  const { queues = [] } =
    templateBytes(template).length > filterBytesMax
      ? {}
      : await space.waitQueues(template, { limit: queuesShown });
  const waitQueues = queues.map((queue) => shownQueue(queue));
  const parts = [
    table(
      ['STATE', 'MATCHES'],
      tupleStates.map((state) => [state, String(matches[state])]),
    ),
    ...(limited.length > 0
      ? [`ready jobs can be held back by: ${limited.map(definitionText).join('; ')}`]
      : []),
    ...(oldest && cause
      ? [`why ${shortened(formatTuple(oldest as Writable[]))} waits:\n${causeText(oldest, cause)}`]
      : []),
    ...(wait ? [`why ${shortened(formatTuple(waiter as Writable[]))} waits:\n${wait}`] : []),
    ...waitQueues.map(queueStory),
    showSearches(searches),
    ...(misses.length > 0 ? [table(missHeads, misses.map(missRow))] : []),
  ];
  return {
    json: {
      matches,
      limited: limited.map(definitionJson),
      cause: cause?.text ?? null,
      wait: wait ?? null,
      waitQueues,
      searches,
      misses: misses.map(({ fields, count, tuple }) => ({
        fields,
        count,
        example: tupleJson(tuple),
      })),
    },
    text: parts.join('\n\n'),
  };
}

/** Undefined: the user is not an administrator. Throws any other error. */
function notPermitted(error: unknown): undefined {
  if (error instanceof TupletError && error.reason === 'PERMISSION_DENIED') return undefined;
  throw error;
}

/** One line for all partitions that use the same index. */
function showSearches(searches: readonly PartitionSearch[] | undefined): string {
  if (searches === undefined)
    return 'to see the partitions that a take asks, use the token of an administrator';
  const byIndex = new Map<string, PartitionSearch[]>();
  for (const search of searches) {
    const index = search.index || 'none';
    byIndex.set(index, [...(byIndex.get(index) ?? []), search]);
  }
  return table(
    ['A TAKE ASKS', 'EXAMINED', 'INDEX'],
    [...byIndex].map(([index, found]) => [
      groupsText(found.map(({ partition }) => partition)),
      String(found.reduce((sum, { examined }) => sum + examined, 0)),
      index,
    ]),
  );
}

const missHeads = ['READY', 'SUCH AS', 'NO MATCH BECAUSE'];

function missRow(miss: Miss): readonly string[] {
  const example = shortened(formatTuple(miss.tuple as readonly Writable[]));
  return [String(miss.count), example, mismatchOf(miss).why];
}

function groupMisses(all: readonly Compared[]): readonly Miss[] {
  const misses = new Map<string, Miss>();
  for (const each of all) {
    const miss = misses.get(String(each.fields)) ?? { ...each, count: 0 };
    miss.count += 1;
    misses.set(String(each.fields), miss);
  }
  return [...misses.values()].slice(0, missesShown);
}
