import { once } from 'node:events';
import type { Client, Space } from '@tuplet/client';
import test from 'ava';
import { storyOf } from '../../commands/job-story-command.ts';
import type { SearchResolver } from '../search.ts';
import { allSpacesCalls } from '../search-all-spaces.ts';

interface Speeds {
  /** Whether the server answers reads. It sends no events in either case. */
  readonly isAwake: boolean;
  /** Whether a search reaches the end of the history. Undefined: the space has none. */
  readonly historyEnds?: boolean;
}

/** A client of a server with one space, in which nothing matches. */
function clientWith({ isAwake, historyEnds }: Speeds): Client {
  type Options = { readonly signal: AbortSignal };
  const aborted = async ({ signal }: Options): Promise<never> => {
    await once(signal, 'abort');
    throw signal.reason;
  };
  const page = {
    jobs: [],
    cursor: historyEnds ? undefined : 'more',
    completeSince: { toMilliseconds: () => 0 },
  };
  const space = {
    name: 'shop',
    readIfExists: async () => undefined,
    readMany: async (_: unknown, options: Options) => (isAwake ? [] : aborted(options)),
    notify: (_: unknown, options: Options) => ({
      position: 'start',
      [Symbol.asyncIterator]: () => ({ next: () => aborted(options) }),
    }),
    jobs: { history: () => ({ pages: () => [page] }) },
  };
  const described = { name: 'shop', keepDone: historyEnds === undefined ? undefined : '1d' };
  const admin = { listSpaces: async () => [described], describeSpace: async () => described };
  return { space: () => space, admin } as unknown as Client;
}

async function unfinishedWith(speeds: Speeds): Promise<readonly string[]> {
  const searches = { templateOf: async () => 'order,...' } as unknown as SearchResolver;
  const calls = allSpacesCalls(clientWith(speeds), { spaces: [], kinds: [] }, searches);
  return (await calls.ended({ space: 'shop', q: 'order,...' })).unfinished;
}

test('a search that gives up in the history names its space', async (t) => {
  t.deepEqual(await unfinishedWith({ isAwake: true, historyEnds: true }), []);
  t.deepEqual(await unfinishedWith({ isAwake: true, historyEnds: false }), ['shop']);
});

test('the silence of a slow server does not count as the end of its events', async (t) => {
  t.deepEqual(await unfinishedWith({ isAwake: false }), ['shop']);
});

test('`tuplet job` does not deny a job if the search for it has timed out', async (t) => {
  const story = (speeds: Speeds): Promise<unknown> => {
    const client = clientWith(speeds);
    return storyOf(client, client.space('shop') as Space, 17);
  };
  t.is(await story({ isAwake: true }), undefined);
  t.is(await story({ isAwake: false }), 'unknown');
});
