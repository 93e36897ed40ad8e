import type { Client } from '@tuplet/client';
import test from 'ava';
import type { News } from '../../src/cli/console/api.ts';
import { Feed } from '../../src/cli/console/feed.ts';
import { startHouse } from '../contract/house.ts';
import { startSecured } from '../gateway/secured.ts';

/** Follows until the first answer of the cluster, and returns it and what the page got before. */
async function first(feed: Feed): Promise<{ readonly news: News; readonly before: News }> {
  const all: News[] = [];
  let told = (): void => {};
  const second = new Promise<void>((resolve) => {
    told = resolve;
  });
  const end = feed.follow((news) => {
    if (all.push(news) === 2) told();
  });
  await second;
  end();
  const [before, news] = all as [News, News];
  return { news, before };
}

test('all pages share one poll, and it ends with the last page', async (t) => {
  const { client } = await startHouse(t);
  let polls = 0;
  let told = (): void => {};
  const counting = {
    describeCluster: async (...args: Parameters<Client['admin']['describeCluster']>) => {
      polls += 1;
      return client.admin.describeCluster(...args);
    },
  };
  const feed = new Feed({ admin: counting } as unknown as Client, false);
  const seen: News[][] = [[], [], []];
  const three = new Promise<void>((resolve) => {
    told = resolve;
  });
  const ends = seen.map((news) =>
    feed.follow((sample) => {
      news.push(sample);
      if (seen.every(({ length }) => length === 3)) told();
    }),
  );
  await three;
  t.is(polls, 2);
  t.like(seen[2]?.[0], { isLoading: true, spaces: [] }, 'a page opens at once');
  t.like(seen[2]?.[2], {
    isLoading: false,
    isReadOnly: false,
    problems: [],
    spaces: [{ ready: 0 }, { ready: 0 }],
  });
  for (const end of ends) end();
  const { news, before } = await first(feed);
  t.like(
    before,
    { isLoading: true, spaces: [{ ready: 0 }, { ready: 0 }] },
    'it shows the last one',
  );
  t.like(news, { isLoading: false });
  t.is(polls, 3);
});

test('a user that can only read gets a sample without the cluster', async (t) => {
  const { user, client } = await startSecured(t);
  const feed = new Feed(await client(await user('ann', ['read'])), false);
  const { news } = await first(feed);
  t.like(news, { isLoading: false, spaces: [], nodes: [] });
});

test('pages are told why there is no sample', async (t) => {
  const admin = { describeCluster: () => Promise.reject(new Error('no way')) };
  const feed = new Feed({ admin } as unknown as Client, false);
  const { news } = await first(feed);
  t.deepEqual(news, { error: 'no way' });
});
