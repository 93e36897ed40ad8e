/** Answers the pages that look in all spaces: the search, finished jobs, and failures. */
import { type Client, metaOf, TupletError, t, type Writable } from '@tuplet/client';
import type { RatedLoad } from '../cluster-status/rates.ts';
import { failureGroups } from '../jobs/failures.ts';
import { ifDenied, readById, readSomeWith } from '../jobs/find.ts';
import { type AnyEvent, atMsOf, endKinds, recentEvents } from '../jobs/recent-events.ts';
import { formatTuple } from '../language/format.ts';
import { countedStates, tupleStates } from '../language/output.ts';
import type { ConsoleCalls } from './api.ts';
import { isTemplate } from './completions.ts';
import type { Feed } from './feed.ts';
import { finished, type ShownJob } from './history.ts';
import type { SearchResolver } from './search.ts';
import { shownTuples } from './shown-tuples.ts';
import { cut, fieldTexts, listedLength, parseSearch, templateOf } from './tuple-texts.ts';

/** Number of spaces that are searched: those with the most tuples. */
const searchedMax = 100;
/** Number of matches that the page shows of each space. */
const shownMax = 20;
/** Number of failed jobs that are grouped in each space. Each takes about 10 µs. */
const groupedMax = 20_000;
/** Ids have at least this value, so a small number is never mistaken for one. */
const firstId = 2 ** 44;

/** The finished jobs that match in a space. */
interface Ended {
  readonly jobs: readonly ShownJob[];
  /** False if the search stopped before its end. */
  readonly isAll: boolean;
}
const noJobs: Ended = { jobs: [], isAll: true };

export function allSpacesCalls(
  client: Client,
  feed: Pick<Feed, 'spaces' | 'kinds'>,
  searches: SearchResolver,
): Pick<ConsoleCalls, 'search' | 'ended' | 'failures'> {
  /** Asks the spaces with the highest counts. The user may have no right to read some of them. */
  const inEach = async <Found>(
    here: string,
    countIn: (load: RatedLoad) => number,
    find: (space: string) => Promise<readonly Found[]>,
  ): Promise<{ found: Found[]; skipped: string[] }> => {
    const names = feed.spaces
      .filter((load) => countIn(load) > 0)
      .toSorted((one, other) => countIn(other) - countIn(one))
      .map(({ name }) => name);
    // A user without the right to observe has no list of spaces.
    const asked = [...new Set([here, ...names.slice(0, searchedMax)])];
    const answers = await Promise.allSettled(asked.map(find));
    const [first] = answers;
    if (first?.status === 'rejected' && answers.every(({ status }) => status === 'rejected'))
      throw first.reason;
    return {
      found: answers.flatMap((each) => (each.status === 'fulfilled' ? each.value : [])),
      skipped: [
        ...asked.filter((_, at) => answers[at]?.status === 'rejected'),
        ...names.filter((name) => !asked.includes(name)),
      ],
    };
  };
  return {
    search: ({ space: here, q }) =>
      inEach(here, tuplesIn, async (name) => {
        const space = client.space(name);
        const template = parseSearch(await searches.templateOf(name, q));
        const options = { states: tupleStates, limit: shownMax + 1 };
        const byId = isId(q) ? await readById(space, Number(q)).catch(ifRejected) : undefined;
        const matches = await readSomeWith(space, template, options);
        const tuples = [...(byId ? [byId] : []), ...matches.tuples];
        const shown = await shownTuples(client, tuples.slice(0, shownMax), listedLength);
        return shown.length === 0 ? [] : [{ space: name, shown, isAll: matches.isAll }];
      }),
    async ended({ space: here, q }) {
      const activity = ({ name, taken }: RatedLoad): number =>
        feed.kinds.reduce((sum, { space, done }) => sum + (space === name ? done : 0), taken);
      const kept = (await client.admin.listSpaces())
        .filter(({ keepDone }) => keepDone !== undefined)
        .map(({ name }) => name);
      const unfinished: string[] = [];
      const { found, skipped } = await inEach(
        here,
        (load) => (kept.includes(load.name) ? Number.MAX_SAFE_INTEGER : activity(load)),
        async (name) => {
          const { jobs, isAll } = await endedAndKeptIn(
            client,
            searches,
            name,
            q,
            kept.includes(name),
          );
          if (!isAll) unfinished.push(name);
          return jobs;
        },
      );
      return {
        found: bestOf(found, q, 5 * shownMax),
        skipped,
        unfinished,
      };
    },
    failures: ({ space: here, since, from, todayMs }) =>
      inEach(
        here,
        ({ dead, delayed }) => dead + delayed,
        async (space) => {
          const { groups, isAll } = await failureGroups(
            client.space(space),
            [t.rest],
            { since, from },
            { max: groupedMax, todayMs },
          );
          const shown = groups.map((group) => ({
            ...group,
            example: cut(group.example, listedLength),
          }));
          return groups.length === 0 ? [] : [{ space, groups: shown, isAll }];
        },
      ),
  };
}

/** Order 17 comes before newer jobs that only have a 17 somewhere inside. */
function bestOf(jobs: readonly ShownJob[], q: string, max: number): ShownJob[] {
  const rank = ({ fields }: ShownJob): number =>
    Number(fields.includes(q) || fields.includes(JSON.stringify(q)));
  return jobs
    .toSorted((one, other) => rank(other) - rank(one) || other.endedMs - one.endedMs)
    .slice(0, max);
}

function tuplesIn(load: RatedLoad): number {
  return countedStates.reduce((sum, state) => sum + load[state], 0);
}

/** The server rejects a number that no tuple can have as its id. Any other failure leaves the answer open. */
function ifRejected(error: unknown): undefined {
  if (TupletError.from(error).code === 'INVALID_ARGUMENT') return undefined;
  throw error;
}

function isId(text: string): boolean {
  return /^\d+$/.test(text) && Number(text) >= firstId && Number.isSafeInteger(Number(text));
}

/** The finished jobs of a space, from its events and its history. */
async function endedAndKeptIn(
  client: Client,
  searches: SearchResolver,
  name: string,
  q: string,
  hasHistory: boolean,
): Promise<Ended> {
  const [lately, earlier] = await Promise.all([
    // The history needs only the right to read, events the right to notify.
    endedIn(client, searches, name, q).catch(hasHistory ? ifDenied(noJobs) : undefined),
    hasHistory ? keptIn(client, name, q) : noJobs,
  ]);
  // The events also find parts of texts, and the history knows more outcomes.
  const others = lately.jobs.filter(({ id }) => !earlier.jobs.some((each) => each.id === id));
  return { jobs: [...earlier.jobs, ...others], isAll: lately.isAll && earlier.isAll };
}

/** The jobs of a space that have ended in the last minutes. */
async function endedIn(
  client: Client,
  searches: SearchResolver,
  name: string,
  q: string,
): Promise<Ended> {
  const space = client.space(name);
  const matching = async () =>
    recentEvents(space, parseSearch(await searches.templateOf(name, q)), {
      kinds: endKinds,
      test: () => true,
    });
  // If all jobs are done, the space has no tuples that tell in which field to look for a word.
  const word = new RegExp(
    `(?<![\\p{L}\\p{N}])${q.replace(/[^\p{L}\p{N}]/gu, (each) => `\\u{${each.codePointAt(0)?.toString(16)}}`)}(?!\\d)`,
    'iu',
  );
  const test = ({ tuple }: AnyEvent): boolean =>
    String(metaOf(tuple)?.id) === q || word.test(formatTuple(tuple as Writable[]));
  const containing = isTemplate(q)
    ? undefined
    : await recentEvents(space, [t.rest], { kinds: endKinds, test });
  const { events, isAll } = containing?.isAll ? containing : await matching();
  const jobs = events.map((event) => ({
    space: name,
    id: metaOf(event.tuple)?.id ?? 0,
    fields: fieldTexts(event.tuple),
    template: templateOf(event.tuple),
    outcome: event.kind as (typeof endKinds)[number],
    endedMs: atMsOf(event),
    failures: metaOf(event.tuple)?.failures ?? 0,
    reason: '',
    moments: [],
  }));
  // A template finds less than the search for a word.
  return { jobs: bestOf(jobs, q, shownMax), isAll: containing?.isAll ?? isAll };
}

/** The jobs in the history of a space. Dead ones are left out, because they are still in the space. */
async function keptIn(client: Client, space: string, q: string): Promise<Ended> {
  const wanted = isId(q) ? { text: '', id: Number(q) } : { text: q };
  const { jobs = [], cursor } = (await finished(client.space(space), { space, ...wanted })) ?? {};
  const gone = jobs.filter(({ outcome }) => outcome !== 'dead');
  return { jobs: bestOf(gone, q, shownMax), isAll: cursor === undefined };
}
