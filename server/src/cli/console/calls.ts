/** Answers the pages of `tuplet console`, with the functions behind the other commands. */
import {
  type Client,
  metaOf,
  type Space,
  type Template,
  type TupleState,
  t,
  type Writable,
} from '@tuplet/client';
import { defined } from '../../base/defined.ts';
import { compared, type Mismatch, mismatchOf } from '../jobs/explain-mismatch.ts';
import {
  type Action,
  changeEach,
  countsOf,
  readAll,
  readById,
  type Version,
} from '../jobs/find.ts';
import { readDefinitions } from '../jobs/held-back.ts';
import { scheduleChanges, whenText } from '../jobs/schedules.ts';
import { placeOf, shownQueue } from '../jobs/wait-queues.ts';
import { causeOfWait } from '../jobs/why-jobs-wait.ts';
import { definitionText } from '../language/definitions.ts';
import { formatTuple } from '../language/format.ts';
import { namedDefinitionOf, typeText } from '../language/named-fields.ts';
import { shortened, type Tuple } from '../language/output.ts';
import { UsageError } from '../terminal/exit.ts';
import type { ConsoleCalls, Table } from './api.ts';
import { codeSnippet } from './code-snippets.ts';
import type { Feed } from './feed.ts';
import { finished } from './history.ts';
import { matchesOf, type Resolved, SearchResolver } from './search.ts';
import { allSpacesCalls } from './search-all-spaces.ts';
import { shownTuples, versionOf } from './shown-tuples.ts';
import { listedLength, parseSearch, templateOf } from './tuple-texts.ts';

/** Number of ready tuples, the closest to a match, that the page compares with a waiting template. */
const missesShown = 20;

/** Those that change something. `--read-only` rejects them. */
export const changingCalls: ReadonlySet<string> = new Set<keyof ConsoleCalls>([
  'change',
  'changeSchedule',
]);

type Known = Pick<Feed, 'charted' | 'spaces' | 'kinds' | 'workers'>;

export function consoleCalls(client: Client, feed: Known): ConsoleCalls {
  const searches = new SearchResolver(client, feed);
  return {
    ...allSpacesCalls(client, feed, searches),
    ...scheduleCalls(client),
    async tuples({ search, order, from: wantedFrom, max, isFirst = false }) {
      const resolved = await searches.resolve(search);
      const { space, template, states, text, test } = resolved;
      const first = isFirst && test === undefined && order === 'oldest';
      const { tuples, counts, scanned } = first
        ? {
            tuples: (await space.readMany(template, { states, limit: 1 })) as Tuple[],
            counts: {},
            scanned: undefined,
          }
        : await matchesOf(resolved, order);
      const lastPage = max * Math.floor(Math.max(0, tuples.length - 1) / max);
      const from = Math.min(wantedFrom, lastPage);
      const shown = await shownTuples(client, tuples.slice(from, from + max), listedLength);
      const table = await tableOf(space, template);
      return { template: text, table, found: tuples.map(versionOf), from, shown, counts, scanned };
    },
    counts: ({ space, template }) =>
      countsOf(client.space(space), template === '' ? undefined : parseSearch(template)),
    known: ({ space }) => searches.known(space),
    templateOf: ({ space, text }) => searches.templateOf(space, text),
    tuple: (wanted) => jobOf(client, feed, wanted),
    async waitQueues({ space, template }) {
      const filter = template === '' ? undefined : parseSearch(template);
      const { queues, isTruncated } = await client.space(space).waitQueues(filter);
      return { queues: queues.map((queue) => shownQueue(queue)), isTruncated };
    },
    async explain({ space: name, template: text }) {
      const space = client.space(name);
      const template = parseSearch(text);
      const [counts, found] = await Promise.all([
        countsOf(space, template),
        compared(space, template),
      ]);
      const nearest = found.slice(0, missesShown);
      const tuples = nearest.map(({ tuple }) => tuple);
      const shown = await shownTuples(client, tuples, listedLength);
      const misses = nearest.map((each) => mismatchOf(each));
      return {
        counts,
        misses: shown.map((each, at) => ({ ...each, ...(misses[at] as Mismatch) })),
      };
    },
    finished: (wanted) => finished(client.space(wanted.space), wanted),
    series: async ({ space }) => feed.charted.of(space),
    code: async ({ search, ids }) => codeSnippet(search, await searches.resolve(search), ids),
    async change({ space, action, selection, reason }) {
      const options = defined({ reason });
      if ('search' in selection) {
        const resolved = await searches.resolve({ ...selection.search, space });
        return changeAll(resolved, action, selection.max, options);
      }
      const { tuples } = selection;
      const left =
        action === 'redrive' ? tuples : await withoutRetried(client.space(space), tuples);
      return changeEach(client.space(space), action, left, options);
    },
  };
}

async function jobOf(
  client: Client,
  { kinds, workers, spaces }: Known,
  { space: name, id }: Parameters<ConsoleCalls['tuple']>[0],
): ReturnType<ConsoleCalls['tuple']> {
  const space = client.space(name);
  const tuple = await readById(space, id);
  if (tuple === undefined) return null;
  const kind = kinds.find((each) => each.space === name && each.tag === tuple[0]);
  const isObserved = spaces.some((each) => each.name === name);
  const { state, job } = metaOf(tuple) ?? {};
  const waits =
    isObserved && state === 'ready' && job?.ending === undefined && kind?.role !== 'record';
  const [table, [shown], cause, place] = await Promise.all([
    tableOf(space, [tuple[0] as Writable]),
    shownTuples(client, [tuple], Number.POSITIVE_INFINITY),
    waits ? causeOfWait(client, { space: name, tuple }, workers, kind) : undefined,
    state === 'waiting' ? placeOf(space, id) : undefined,
  ]);
  return shown === undefined ? null : { ...shown, table, cause, place };
}

/** Undefined also if a partition does not answer, because the tuples can be shown without names. */
async function tableOf(space: Space, template: Template): Promise<Table | undefined> {
  const definition = await namedDefinitionOf(
    { definitions: () => readDefinitions(space) },
    template,
  );
  if (definition === undefined) return undefined;
  const key = [definition.key ?? []].flat().map((field) => Number.parseInt(String(field), 10));
  return {
    command: `tuplet define ${definitionText(definition)}`,
    columns: definition.fields.map((field, at) => ({
      name: field.name,
      type: typeText(field),
      isNumber: ['int', 'float', 'number'].includes(field.kind),
      isKey: key.includes(at + 1),
    })),
  };
}

function scheduleCalls(client: Client): Pick<ConsoleCalls, 'schedules' | 'changeSchedule'> {
  return {
    async schedules({ space }) {
      const found = await client.space(space).schedules.list();
      return found.map(({ name, when, timeZone, tuple, next, error }) => ({
        name,
        when: typeof when === 'string' ? `${when} (${timeZone})` : whenText(when),
        tuple: shortened(formatTuple(tuple as Writable[]), listedLength),
        nextMs: next?.toMilliseconds(),
        error,
      }));
    },
    async changeSchedule({ space: name, name: wanted, action }) {
      const space = client.space(name);
      const schedule = (await space.schedules.list()).find((each) => each.name === wanted);
      if (schedule === undefined) throw new UsageError(`no schedule has the name ${wanted}`);
      if (action !== 'run') return scheduleChanges[action](space, schedule);
      const { id } = await space.write(schedule.tuple as readonly Writable[]);
      return { id, template: templateOf(schedule.tuple) };
    },
  };
}

/** Leaves out the tuples that were dead on the page, and no longer are. A change by id ignores the state. */
async function withoutRetried(space: Space, tuples: readonly Version[]): Promise<Version[]> {
  const isRetried = async ({ id, state }: Version): Promise<boolean> => {
    if (state !== 'dead') return false;
    return (await space.readIfExists([t.rest], { id, states: ['dead'] })) === undefined;
  };
  const retried = await Promise.all(tuples.map(isRetried));
  return tuples.filter((_, at) => !retried[at]);
}

async function changeAll(
  { space, template, states, test }: Resolved,
  action: Action,
  max: number | undefined,
  options: { readonly reason?: string },
): Promise<number> {
  const wanted: readonly TupleState[] = states.filter((state) =>
    action === 'redrive' ? state === 'dead' || state === 'delayed' : state !== 'handed',
  );
  if (wanted.length === 0 || max === 0) return 0;
  if (test === undefined && max === undefined)
    return action === 'redrive'
      ? space.jobs.redrive(template, { states: wanted })
      : space[action](template, { states: wanted, ...options });
  const found: Version[] = [];
  for await (const tuple of readAll(space, template, wanted, action === 'redrive'))
    if (test?.(tuple) !== false && found.push(versionOf(tuple)) === max) break;
  return changeEach(space, action, found, options);
}
