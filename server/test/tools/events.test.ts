import test, { type ExecutionContext } from 'ava';
import type { EventNews, WantedEvents } from '../../src/cli/console/api.ts';
import { sendEvents } from '../../src/cli/console/events.ts';
import { type House, startHouse } from '../contract/house.ts';

interface Page {
  /** Resolves with the next message that has events, or an error. */
  next(): Promise<EventNews>;
  /** That of the last message. */
  position: string | undefined;
  /** Whether it accepts messages. */
  isReady: boolean;
  close(): void;
}

/** Follows events. Resolves when this has started. */
async function follow(t: ExecutionContext, { client }: House, more: Partial<WantedEvents> = {}) {
  const end = new AbortController();
  const messages: EventNews[] = [];
  let told = (): void => {};
  const page: Page = {
    position: undefined,
    isReady: true,
    close: () => end.abort(),
    async next() {
      while (messages.length === 0) await new Promise<void>((resolve) => (told = resolve));
      return messages.shift() as EventNews;
    },
  };
  const send = (news: EventNews, position?: string): boolean => {
    if (!page.isReady) return false;
    page.position = position;
    messages.push(news);
    told();
    return true;
  };
  const wanted = { space: 'jobs', template: 'job,...', ...more };
  const ended = sendEvents(client, wanted, send, end.signal);
  t.teardown(() => {
    end.abort();
    return ended;
  });
  const first = await page.next();
  return { page, first };
}

const kindsIn = (news: EventNews) =>
  'error' in news
    ? news
    : news.events.map(({ kind, fields, reason = [] }) => [kind, fields.join(',')].concat(reason));

test('a page that returns gets the events that it has missed', async (t) => {
  const house = await startHouse(t);
  const { page, first } = await follow(t, house);
  t.deepEqual(first, { events: [], skipped: 0 });
  await house.space.write(['job', 1]);
  t.deepEqual(kindsIn(await page.next()), [['written', 'job,1']]);
  page.close();
  await (await house.space.claim(['job', 1])).fail('no disk', { retry: false });
  const { page: again } = await follow(t, house, { from: page.position ?? '' });
  t.deepEqual(kindsIn(await again.next()), [
    ['claimed', 'job,1'],
    ['dead', 'job,1', 'no disk'],
  ]);
});

test('the history of one tuple leaves out the others', async (t) => {
  const house = await startHouse(t);
  const { id } = await house.space.write(['job', 1]);
  await house.space.write(['job', 1]);
  await house.space.delete({ id });
  const { page } = await follow(t, house, { template: 'job,1', id, from: 'oldest' });
  t.deepEqual(kindsIn(await page.next()), [
    ['written', 'job,1'],
    ['deleted', 'job,1'],
  ]);
});

test('a page that has fallen behind gets the newest events, and how many are missing', async (t) => {
  const house = await startHouse(t);
  const { page } = await follow(t, house);
  page.isReady = false;
  await house.space.writeMany(Array.from({ length: 500 }, (_, at) => ['job', at]));
  await house.space.write(['job', 'last']);
  page.isReady = true;
  let count = 0;
  let last: unknown;
  while (last !== '"last"' && last !== 'last') {
    const news = await page.next();
    if ('error' in news) return t.fail(news.error);
    t.true(news.events.length <= 200);
    count += news.events.length + news.skipped;
    last = news.events.at(-1)?.fields[1];
  }
  t.is(count, 501);
});

test('a page learns why there are no events', async (t) => {
  const house = await startHouse(t);
  const wrong = await follow(t, house, { template: 'job,?colour' });
  t.regex(String(Object(wrong.first).error), /unknown kind \?colour/);
  const { first } = await follow(t, house, { space: 'none' });
  t.regex(String(Object(first).error), /SPACE_NOT_FOUND/);
});
