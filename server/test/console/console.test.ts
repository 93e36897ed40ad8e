/**
 * `npm run suite browser`: Debian's Chromium uses the console of a real server. With
 * TUPLET_SCREENSHOTS=on, it also writes the pictures of the guide, and those of all pages to
 * build/screenshots.
 */
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connect, t as m, metaOf } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import axe from 'axe-core';
import { chromium } from 'playwright-core';
import { consoleCalls } from '../../src/cli/console/calls.ts';
import { Feed } from '../../src/cli/console/feed.ts';
import { startCommand } from '../process/command.ts';
import { repositoryRoot } from '../repository.ts';
import { Authority } from '../transport/authority.ts';
import { adminToken, fillLab, startScene } from './scene.ts';

const screenshots = process.env['TUPLET_SCREENSHOTS'] && join(repositoryRoot, 'build/screenshots');
const scene = await startScene();
const [parcel = []] = await scene.client.space('shop').readMany(['ship', m.rest]);
const browser = await chromium.launch({
  executablePath: process.env['CHROMIUM'] ?? '/usr/bin/chromium',
  // Chromium cannot isolate its processes as root, which CI uses.
  args: ['--no-sandbox'],
});
const size = { width: 1280, height: 720 };
const context = await browser.newContext({ viewport: size, ignoreHTTPSErrors: true });
/** All tests use this page, because a new one needs another process. */
const page = await context.newPage();
page.setDefaultTimeout(60_000);
/** What the page has reported: errors, and scripts that the policy has stopped. */
const errors: string[] = [];
page.on('pageerror', (error) => errors.push(String(error.stack)));
page.on('console', (message) => {
  // Some tests end their console, or lack a right.
  const isExpected = /net::ERR_|40[01]/.test(message.text());
  if (message.type() === 'error' && !isExpected) errors.push(message.text());
});
page.on('dialog', (dialog) => errors.push(`a script has run: ${dialog.message()}`));
test.after.always(async () => {
  await browser.close();
  await scene[Symbol.asyncDispose]();
});

const addresses = {
  job: `/tuples/shop/${metaOf(parcel)?.id}`,
  overview: '/',
  cluster: '/cluster',
  tuples: '/tuples/mail',
  dead: '/tuples/mail?state=dead',
  table: '/tuples/hall?q=seat,...&order=-3',
  why: '/why/orders',
  shared: '/shared/orders',
  live: '/live/mail?past=yes',
  schedules: '/schedules/reports',
  history: '/history/archive?q=olga',
  empty: '/tuples/default',
  failures: '/failures',
  search: '/search?q=5135',
} as const;

/** Shows an address of a console, as if it was printed. */
async function open(path: string, url: string = scene.url): Promise<void> {
  const wanted = new URL(path + new URL(url).hash, url).href;
  // Otherwise the browser stays on a page whose address only differs after the #.
  if (page.url().split('#')[0] === wanted.split('#')[0]) await page.goto('about:blank');
  await page.goto(wanted);
  await page.waitForSelector('h1');
}

/** The text that tells what an action has done. */
function said(text: string): Promise<void> {
  return page.locator('output', { hasText: text }).waitFor();
}

test.serial('the overview names the field that keeps jobs from their worker', async (t) => {
  await open('/');
  const why = 'field 1 is a whole number (5100), but';
  const stuck = page.getByRole('listitem').filter({ hasText: '18 ship jobs in shop' });
  await stuck.getByText(`${why} shipping-1 asks for a text`).waitFor();
  await page.getByRole('row', { name: /^ship in shop 18 .* 1 idle$/ }).waitFor();
  await page.locator('.records', { hasText: 'Records:' }).getByText('25 stock in shop').waitFor();
  t.is(await page.getByText('No problems').count(), 0);
  await stuck.getByRole('link').click();
  await page.getByText(`No worker asks for it. The nearest one is shipping-1: ${why}`).waitFor();
  t.deepEqual(await page.locator('.cause mark').allTextContents(), ['5100', '?string']);
  while (!(await page.title()).startsWith('ship 5100 · DHL · standard · shop')) await pause(20);
});

test.serial('the history finds a job by a value inside it, and tells what happened', async (t) => {
  await open('/history/mail');
  await page.getByText('tuplet space set mail --keep-done 30d').waitFor();
  await open('/history/archive');
  await page.getByRole('link', { name: 'Older jobs' }).click();
  await page.getByText('olga').waitFor();
  await page.getByLabel('Find finished jobs').fill('17');
  await page.getByRole('button', { name: 'Find' }).click();
  await page.getByText('the <b>carrier</b> does not answer').waitFor();
  t.regex(page.url(), /\?q=17$/);
  const story = ['written', 'claimed', 'step', 'error', 'claimed', 'completed'];
  t.deepEqual(await page.locator('.finished li b').allTextContents(), story);
  t.regex((await page.locator('.finished ol').textContent()) ?? '', /by mailer-2:4711 at/);
  await page.getByRole('link', { name: 'cancelled' }).click();
  await page.getByText('No finished job matches').waitFor();
  await open('/search?q=olga');
  await page.getByRole('link', { name: 'order,17' }).click();
  await page.getByText('This job was completed').waitFor();
  await page.getByText('charge: {receipt: 8841}').waitFor();
});

test.serial('a user without the right to notify finds jobs in the history', async (t) => {
  await using client = await connect(scene.server, { token: scene.viewer });
  const calls = consoleCalls(client, new Feed(client, true));
  const { found } = await calls.ended({ space: 'archive', q: 'olga' });
  t.like(found, [{ outcome: 'completed' }]);
});

test.serial('idle workers are compared with the nearest tuples', async (t) => {
  await open(addresses.why);
  await page.getByText('(4711), but the template asks for a text').first().waitFor();
  t.is(await page.locator('mark').first().textContent(), '4711');
  await page.getByRole('link', { name: 'order,?int,{customer: bob}' }).click();
  await page.getByText('asks for {customer: bob}').first().waitFor();
  t.regex(page.url(), /template=order/);
  await page.goBack();
  await page.getByText('asks for a text').first().waitFor();
});

test.serial('the charts show the jobs of all spaces, or of one, without records', async (t) => {
  await open('/');
  const chart = page.getByRole('figure').filter({ hasText: 'Ready jobs' });
  // 11 mails, 3 orders and 18 parcels.
  await chart.getByText('32', { exact: true }).waitFor();
  await page.getByRole('link', { name: 'Charts of shop' }).click();
  await chart.getByText('18', { exact: true }).waitFor();
  t.is(await chart.locator('canvas').count(), 1);
  await page.getByRole('link', { name: 'show all spaces' }).click();
  await chart.getByText('32', { exact: true }).waitFor();
});

test.serial('a chart appears together with its caption', async (t) => {
  await open(addresses.cluster);
  const canvases = await page.evaluate(
    () =>
      new Promise((resolve) => {
        new MutationObserver(() => {
          const figure = document.querySelector('figure');
          if (figure !== null) resolve(figure.querySelectorAll('canvas').length);
        }).observe(document.body, { childList: true, subtree: true });
        document.querySelector<HTMLElement>('nav [href="/"]')?.click();
      }),
  );
  t.is(canvases, 1);
});

test.serial('the search keeps its text, and finds jobs that wait or are done', async (t) => {
  await open(addresses.cluster);
  await page.keyboard.press('/');
  await page.keyboard.type('5101');
  await page.keyboard.press('Enter');
  await page.getByRole('row', { name: 'ship,5101' }).getByText('ready').waitFor();
  await page.getByRole('row', { name: 'pay,5101' }).getByText('card 5101 declined').waitFor();
  t.true(page.url().endsWith('/search?q=5101'));
  t.is(await page.getByLabel('Search all spaces').inputValue(), '5101');
  await open(addresses.search);
  await page
    .getByRole('row', { name: 'completed' })
    .getByRole('link', { name: 'pay,5135' })
    .click();
  await page.getByText('This job was completed').waitFor();
});

test.serial("three clicks retry today's broken connections, but no other failures", async (t) => {
  const shop = scene.client.space('shop');
  const refund = ['refund', m.int] as const;
  await shop.writeMany(Array.from({ length: 12 }, (_, at) => ['refund', at]));
  t.teardown(() => shop.delete(refund));
  await open(addresses.overview);
  for (const reason of ['card 1 declined', ...Array(11).fill('connection reset by 10.0.0.9')])
    await (await shop.claim(refund)).fail(reason, { retry: false });
  // For the page, the day begins with the first of these failures. Partitions have their own clocks.
  const dead = await shop.readMany(refund, { states: ['dead'] });
  const times = dead.map((each) => metaOf(each)?.job?.failedAt?.toMilliseconds() ?? 0);
  await page.evaluate(
    (midnightMs) => {
      Date.prototype.setHours = () => midnightMs;
    },
    Math.min(...times),
  );
  await page.getByRole('link', { name: 'Show the reasons' }).click();
  const broken = page.getByRole('row', { name: 'connection reset by #' });
  await broken.getByRole('button', { name: "Retry today's…" }).click();
  await page.getByRole('button', { name: 'Retry 11 jobs' }).click();
  await said('Retried 11 jobs');
  t.is(await shop.count(refund, { states: ['ready'] }), 11);
  t.is(await shop.count(['pay', m.rest], { states: ['dead'] }), 35);
});

test.serial('a group of failures is filtered and retried, without the others', async (t) => {
  await open(addresses.failures);
  await page.getByLabel('Failed').selectOption('24h');
  await page.getByRole('row', { name: /card # declined.* 23 / }).waitFor();
  const broken = page.getByRole('row', { name: 'connection reset by #' });
  await broken.getByRole('link').click();
  await page.getByText('1–12 of 12').waitFor();
  await page.getByLabel('Not').fill('5100');
  await page.keyboard.press('Enter');
  await page.getByText('1–11 of 11').waitFor();
  await open(addresses.failures);
  await broken.getByRole('button', { name: 'Retry all…' }).click();
  await page.getByRole('button', { name: 'Retry 12 jobs' }).click();
  await said('Retried 12 jobs');
  await broken.waitFor({ state: 'detached' });
  const shop = scene.client.space('shop');
  const retried = await shop.takeMany(['pay', m.int, m.any]);
  t.deepEqual(
    retried.map(([, order]) => order % 3),
    Array(12).fill(0),
  );
  await shop.writeMany(retried);
  for (const _ of retried)
    await (await shop.claim(['pay', m.rest])).fail('connection reset by 10.0.0.1', {
      retry: false,
    });
});

test.serial('a dead tuple is found by its address, and retried', async (t) => {
  const mail = ['mail', 'zoe@example.com', 4711];
  await scene.mail.write(mail);
  await (await scene.mail.claim(mail)).fail('550 <b>no such user</b>', { retry: false });
  await open(addresses.tuples);
  await page.getByLabel('Find tuples').fill('mail,^zoe,...');
  await page.getByRole('button', { name: 'Find' }).click();
  await page.getByText('550 <b>no such user</b>').waitFor();
  await page.getByLabel(/^Select mail/).check();
  await page.getByRole('button', { name: 'Retry' }).click();
  await said('Retried 1 job');
  await page.getByRole('link', { name: '1 job' }).click();
  await page.getByText('can be taken').waitFor();
  await scene.mail.take(mail);
  await page.reload();
  await page.getByText('This job was taken').waitFor();
  t.is(await scene.mail.count(mail), 0);
});

test.serial(
  'the page of a tuple follows its events, not only the counts of the space',
  async (t) => {
    const known = { isReadOnly: false, isLoading: false, cluster: '', points: 0 };
    const lists = {
      problems: [],
      hints: [],
      nodes: [],
      partitions: [],
      spaces: [],
      waiting: [],
      kinds: [],
      stuck: [],
    };
    // These counts never change.
    await page.addInitScript(
      (data) => {
        if (localStorage.getItem('test-sample') === null) return;
        const { set } = Object.getOwnPropertyDescriptor(EventSource.prototype, 'onmessage') ?? {};
        Object.defineProperty(EventSource.prototype, 'onmessage', {
          set(tell: (message: { readonly data: string }) => void) {
            set?.call(this, () => tell({ data }));
          },
        });
      },
      JSON.stringify({ ...known, ...lists }),
    );
    await open(addresses.tuples);
    await page.evaluate(() => localStorage.setItem('test-sample', 'on'));
    t.teardown(() => page.evaluate(() => localStorage.removeItem('test-sample')));
    const call = ['call', 4711];
    await scene.mail.write(['call', 4712], { delayMs: 600_000 });
    await scene.mail.write(call);
    await open(`${addresses.tuples}?q=call,4711`);
    await page.getByRole('link', { name: 'call,4711' }).click();
    await page.getByText('can be taken').waitFor();
    await (await scene.mail.claim(call)).fail('busy', { retryInMs: 600_000 });
    await page.getByRole('button', { name: 'Retry now' }).click();
    await said('Retried 1 job');
    await page.getByText('can be taken').waitFor();
    await (await scene.mail.claim(call)).fail('no such number', { retry: false });
    await page.getByRole('button', { name: 'Retry' }).waitFor();
    await page.getByText('1 error, 0 crashes').waitFor();
    await open(`${addresses.tuples}?q=call,...`);
    // It has not failed, but was written with a delay.
    await page.getByLabel('Select call,4712').check();
    t.true(await page.getByRole('button', { name: 'Retry' }).isDisabled());
    await page.getByLabel('Select call,4711').check();
    t.true(await page.getByRole('button', { name: 'Retry' }).isEnabled());
    t.is(await scene.mail.delete(['call', m.int]), 2);
  },
);

test.serial('all tuples that match are deleted, on all pages and only in this state', async (t) => {
  await scene.mail.writeMany(Array.from({ length: 150 }, (_, at) => ['fax', at]));
  await scene.mail.write(['fax', 150], { delayMs: 3_600_000 });
  await open(`${addresses.tuples}?q=fax,...&state=ready`);
  await page.getByText('1–100 of 150').waitFor();
  await page.getByLabel('Select all on this page').check();
  await page.getByRole('button', { name: 'Select all 150' }).click();
  await page.getByRole('button', { name: 'Delete…' }).click();
  await page.getByRole('button', { name: 'Delete 150 jobs' }).click();
  await said('Deleted 150 jobs');
  t.is(await scene.mail.count(['fax', m.int], { states: ['ready', 'delayed'] }), 1);
  await page.getByText('No ready tuple is left in this list').waitFor();
  t.is(await page.getByText('which field differs').count(), 0);
  await said('Deleted 150 jobs');
});

test.serial('a cancelled job stays for a worker, and a delete names the lost steps', async (t) => {
  const { id } = await scene.mail.write(['parcel', 1]);
  const claim = await scene.mail.claim(['parcel', 1]);
  await claim.step('charge', () => 7);
  await t.throwsAsync(claim.step('ship', () => Promise.reject(new Error('no answer'))));
  await open(`${addresses.tuples}?q=parcel,...`);
  await page.getByLabel('Select all on this page').check();
  await page.getByRole('button', { name: 'Cancel…' }).click();
  await page.getByLabel('A reason for workers').fill('fraud');
  await page.getByRole('button', { name: 'Cancel 1 job' }).click();
  await said('Cancelled 1 job. A worker will end it');
  await page.getByText('being cancelled: fraud').waitFor();
  await page.locator('a[data-row]').click();
  await page.getByText('Steps begun').waitFor();
  await page.getByRole('button', { name: 'Delete…' }).click();
  await page.getByText('These steps are lost: charge, ship.').waitFor();
  await page.getByRole('button', { name: 'Delete 1 job' }).click();
  await page.getByText('This job was deleted').waitFor();
  t.is(await scene.mail.delete({ id }), 0);
});

test.serial('a tag with named fields is a table, which a click sorts', async (t) => {
  await open('/tuples/hall?q=seat');
  const price = page.getByRole('columnheader', { name: 'price' });
  const firstRow = (...texts: string[]) =>
    page.locator('tbody tr:first-child', { hasText: texts.join('') }).waitFor();
  await firstRow('opera', '1', '2000', 'sold');
  const heads = await page.locator('th.field').allTextContents();
  t.deepEqual(heads, ['eventkey', 'idkey', 'price', 'state', 'buyer']);
  await page.getByText('state:free|sold,buyer:string|null').waitFor();
  await price.getByRole('link').click();
  await page.locator('th[aria-sort=ascending]').waitFor();
  await price.getByRole('link').click();
  await firstRow('3199', 'free', 'null');
  await page.getByLabel('Find tuples').fill('seat,buyer:null,price:<2004');
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: 'Delete all 3…' }).waitFor();
  await page.locator('a[data-row]').first().click();
  await page.getByText('price: ').waitFor();
});

test.serial('all matches of a search are deleted in two clicks, but no later ones', async (t) => {
  const letters = (count: number) => Array.from({ length: count }, (_, at) => ['letter', at]);
  await scene.mail.writeMany(letters(3));
  await open(`${addresses.tuples}?q=letter,...`);
  await page.getByRole('button', { name: 'Delete all 3…' }).click();
  await page.route(
    '**/api/change',
    async (route) => {
      await scene.mail.writeMany(letters(2));
      await route.continue();
    },
    { times: 1 },
  );
  await page.getByRole('button', { name: 'Delete 3 jobs' }).click();
  await said('Deleted 3 jobs');
  t.is(await scene.mail.delete(['letter', m.int]), 2);
});

test.serial(
  'a number alone leads to the order, also from another space, and a field to all with its value',
  async (t) => {
    await open(addresses.empty);
    await page.locator('.empty').getByRole('link', { name: 'orders (3)' }).waitFor();
    await page.getByLabel('Find tuples').fill('4712');
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: 'Search all spaces' }).click();
    await page.getByRole('link', { name: 'order,4712' }).click();
    await page.getByRole('listitem').filter({ hasText: 'customer' }).getByText('find all').click();
    await page.getByText('1–3 of 3').waitFor();
    t.regex(decodeURIComponent(page.url()), /q=order,\*,\{customer/);
  },
);

test.serial('everything works with a keyboard only', async (t) => {
  await scene.mail.writeMany([1, 2, 3].map((at) => ['sms', at]));
  await open('/');
  const press = async (...keys: readonly string[]): Promise<void> => {
    for (const key of keys) await page.keyboard.press(key);
  };
  await press('?');
  await page.getByText('list the keys').waitFor();
  await press('Escape', '4');
  await page.getByRole('combobox', { name: 'Space' }).selectOption('mail');
  await page.getByRole('heading', { name: 'Tuples in mail' }).waitFor();
  await page.locator('tbody tr').first().waitFor();
  await page.getByRole('heading').click();
  await press('f');
  await page.keyboard.type('sms,...');
  await press('Enter');
  await page.getByText('1–3 of 3').waitFor();
  await press('Escape', 'j', 'j', 'x', 'd');
  await page.getByRole('heading', { name: 'Delete 1 job?' }).waitFor();
  await page.keyboard.type('wrong number');
  await press('Enter');
  await said('Deleted 1 job');
  t.deepEqual(await scene.mail.readMany(['sms', m.int]), [
    ['sms', 1],
    ['sms', 3],
  ]);
  await press('j', 'Enter');
  await page.getByRole('heading', { name: /^sms 1/ }).waitFor();
});

test.serial('a key right after the one that opens a dialog is not a shortcut', async (t) => {
  await open(addresses.cluster);
  const path = await page.evaluate(async () => {
    for (const key of ['?', '1']) {
      const rendered = new Promise((resolve) => setTimeout(resolve));
      dispatchEvent(new KeyboardEvent('keydown', { key }));
      await rendered;
    }
    return location.pathname;
  });
  t.is(path, addresses.cluster);
  await page.getByRole('dialog', { name: 'Keys' }).waitFor();
});

test.serial('templates are completed, and what is selected is copied as a command', async (t) => {
  await scene.mail.writeMany(["it's", 'b'].map((text) => ['note', text]));
  await open(addresses.tuples);
  await page.keyboard.press('f');
  await page.keyboard.type('no');
  await page.locator('option[value="note,?string"]').waitFor({ state: 'attached' });
  await page.keyboard.type('te');
  await page.keyboard.press('Enter');
  await page.getByText('1–2 of 2').waitFor();
  t.is(await page.getByLabel('Find tuples').inputValue(), 'note');
  for (const key of ['Escape', 'j', 'x', 'c']) await page.keyboard.press(key);
  await page.getByLabel('What it does').selectOption('Cancel');
  await page.getByText('It finds 1 tuple now').waitFor();
  await context.grantPermissions(['clipboard-read', 'clipboard-write']);
  await page.getByRole('button', { name: 'Copy: Command line' }).press('Enter');
  await page.getByText('Copied').waitFor();
  const copied = await page.evaluate(() => navigator.clipboard.readText());
  t.is(copied, `tuplet cancel --space mail 'note,"it'\\''s"'`);
  await page.keyboard.press('Escape');
  await page.getByLabel('Find tuples').fill('dead');
  await page.keyboard.press('Enter');
  await page
    .getByRole('link', { name: /^dead/, includeHidden: false })
    .and(page.locator('[aria-current]'))
    .waitFor();
});

test.serial('a schedule is run and paused', async (t) => {
  await open(addresses.schedules);
  const stock = page.getByRole('row', { name: 'stock' });
  await stock.getByRole('button', { name: 'Run now' }).click();
  await said('waits for a worker');
  await (await scene.client.space('reports').claim(['report', 'stock'])).complete();
  await said('The job of stock is done');
  t.pass();
  await stock.getByRole('button', { name: 'Pause' }).click();
  await stock.getByText('paused').waitFor();
  await stock.getByRole('button', { name: 'Resume' }).click();
  await stock.getByText(/in \d+ min/).waitFor();
});

test.serial('hostile tuples are only shown', async (t) => {
  const space = scene.client.space('default');
  const texts = [
    '<script>alert(1)</script><img src=x onerror=alert(2)>',
    '\u0000\u001b[31m\u202eabc\u2028\ud7ff',
    'שלום עולם',
    '"></a><a href="javascript:alert(3)">',
    'x'.repeat(1_000_000),
  ];
  await space.write(['text', ...texts]);
  t.teardown(() => space.delete(['text', m.rest]));
  await open(addresses.empty);
  const harmful = page.locator('main :is(script, img, [onerror], [href^="javascript"])');
  await page.getByText('1–1 of 1').waitFor();
  t.is(await harmful.count(), 0);
  await page.locator('[data-row]').click();
  await page.getByRole('button', { name: 'Show all 1,000,00' }).click();
  await page.getByText('<script>alert(1)</script>').first().waitFor();
  t.is(await harmful.count(), 0);
});

/** Writes all the time until the test ends, because nodes only know that their disk is slow if they write. */
function keepWriting(t: ExecutionContext): void {
  const reports = scene.client.space('reports');
  const timer = setInterval(() => void reports.write(['tick'], { leaseMs: 1_000 }), 50);
  t.teardown(() => clearInterval(timer));
}

test.serial('a slow node is named, and marked among the others that can be stopped', async (t) => {
  keepWriting(t);
  await open('/');
  await page.getByText(/node-3.* is slow/).waitFor();
  await page.getByRole('link', { name: 'node-3 slow' }).click();
  const rows = page.getByRole('row', { name: 'node-3' });
  await rows.first().getByText('slow', { exact: true }).waitFor();
  // The page says `slow` if there is also an alarm, for example because this machine is busy.
  t.regex((await rows.last().locator('mark').first().textContent()) ?? '', /^(\d+ ms|slow)$/);
  // On a busy machine, a partition can have no leader for a moment.
  for (const name of ['node-1', 'node-2', 'node-3'])
    await page
      .getByRole('row', { name })
      .filter({ hasText: /member.*yes/ })
      .waitFor();
  t.is(await page.locator('.table:not(.tags) tbody tr').count(), 6);
  await page
    .locator('.tags tbody tr')
    .filter({ hasText: / in \w+.*[1-9]\d*\/s/ })
    .first()
    .waitFor();
  // The leader can change between the request and reading the page.
  const isShown = async (): Promise<boolean> => {
    const { groups, nodes } = await scene.client.admin.describeCluster();
    const leader = nodes.find(({ node }) => node === groups[1]?.leader)?.name;
    const shown = page.getByTitle(`${leader} leads; replicas: node-1, node-2, node-3`);
    return (await shown.count()) > 0;
  };
  while (!(await isShown())) await pause(200);
});

test.serial('events are shown as they happen, and a pause misses none', async (t) => {
  await open('/live/mail');
  await page.getByLabel('Follow tuples').fill('letter,...');
  await page.getByRole('button', { name: 'Follow' }).click();
  await page.waitForURL(/letter/);
  await page.getByText('Waiting for the next event').waitFor();
  await scene.mail.write(['letter', 1]);
  await page.getByRole('row', { name: 'written letter,1' }).waitFor();
  await page.keyboard.press('p');
  await page.getByText('Nothing is missed').waitFor();
  await scene.mail.take(['letter', 1]);
  await page.getByRole('button', { name: 'Resume' }).click();
  await page.getByRole('row', { name: 'taken letter,1' }).waitFor();
  t.is(await page.locator('tbody tr').count(), 2);
  // The page of a tuple that is gone tells why.
  await page.getByRole('link', { name: 'letter,1' }).first().click();
  await page.getByText('This job was taken').waitFor();
  await page.getByRole('row', { name: 'taken' }).waitFor();
});

test.serial('a new template shows neither the events nor the status of the old one', async (t) => {
  await open(addresses.live);
  await page.locator('tbody tr').first().waitFor();
  // The new stream never answers.
  const stream = /api\/feed.*postcard/;
  await page.route(stream, () => undefined);
  t.teardown(() => page.unroute(stream));
  const shown = await page.evaluate(async () => {
    // This timer fires after the page has rendered, and before any `useEffect`.
    const rendered = new Promise((resolve) => setTimeout(resolve));
    history.pushState(null, '', '/live/mail?template=postcard');
    dispatchEvent(new PopStateEvent('popstate'));
    await rendered;
    return document.querySelector('tbody tr, .empty')?.textContent;
  });
  t.is(shown, 'Connecting…');
});

test.serial('six windows with Live show each event, and leave room for calls', async (t) => {
  await open('/live/mail');
  const windows = await Promise.all(Array.from({ length: 6 }, () => context.newPage()));
  t.teardown(() => Promise.all(windows.map((each) => each.close())));
  for (const each of windows) {
    each.setDefaultTimeout(60_000);
    await each.goto(new URL('/live/mail?template=fax,...', scene.url).href);
    await each.getByText('Waiting for the next event').waitFor();
  }
  await scene.mail.write(['fax', 1]);
  for (const each of windows) await each.getByRole('row', { name: 'written fax,1' }).waitFor();
  // Each search is a call.
  for (const each of windows) {
    await each.goto(new URL('/tuples/mail?q=fax,...', scene.url).href);
    await each.getByRole('link', { name: 'fax,1', exact: true }).waitFor();
  }
  t.deepEqual([...(await scene.mail.take(['fax', 1]))], ['fax', 1]);
});

test.serial('a read-only console has no buttons that change something', async (t) => {
  for (const path of [addresses.dead, addresses.schedules]) {
    await open(path, scene.readOnlyUrl);
    await page.locator('tbody tr').first().waitFor();
    const names = await page.getByRole('button').allTextContents();
    t.deepEqual(names.toSorted(), path === addresses.dead ? ['?', 'Copy as code…', 'Find'] : ['?']);
  }
});

test.serial('`tuplet console` prints the address, and runs until it is interrupted', async (t) => {
  const env = { ...process.env, TUPLET_SERVER: scene.server, TUPLET_TOKEN: adminToken };
  const running = startCommand(['console', '--listen', '127.0.0.1:0', '--read-only'], { env });
  const [line = ''] = await running.lines(1);
  const url = /^open (http:\/\/127\.0\.0\.1:\d+\/#token=\S+) /.exec(line)?.[1] ?? '';
  await page.goto(new URL('/tuples/mail', url).href);
  await page.getByText('Open the address that `tuplet console` has printed').waitFor();
  await open('/', url);
  await page.getByText('read-only').waitFor();
  running.child.kill('SIGINT');
  t.is((await running.ended).code, 0);
  await page.getByText('run `tuplet console` again').waitFor();
});

test.serial('users log in, and have the rights of their token', async (t) => {
  const by = Authority.for(t);
  const { certificate, key } = by.sign('page', { names: 'DNS:localhost' });
  const env = { ...process.env, TUPLET_SERVER: scene.server, TUPLET_TOKEN: adminToken };
  const args = ['--listen', '0.0.0.0:0', '--tls-cert', certificate, '--tls-key', key];
  const running = startCommand(['console', ...args], { env });
  const [line = ''] = await running.lines(1);
  const url = /^open (https:\/\/localhost:\d+\/) /.exec(line)?.[1] ?? '';
  await page.goto(new URL(addresses.dead, url).href);
  const token = page.getByLabel('Access token');
  await token.fill('wrong');
  await page.keyboard.press('Enter');
  await page.getByText('does not accept this token').waitFor();
  await token.fill(scene.viewer);
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: 'Tuples in mail' }).waitFor();
  await page.getByLabel('Select all on this page').check();
  await page.getByRole('button', { name: 'Retry' }).click();
  await said('PERMISSION_DENIED');
  await page.getByRole('button', { name: 'Log out' }).click();
  await token.waitFor();
  running.child.kill('SIGINT');
  t.is((await running.ended).code, 0);
});

test.serial(
  'a job that waits for a mistyped record is a problem, and leads to its queue',
  async (t) => {
    await using _ = await fillLab(scene.client);
    const picture = (path: string): Promise<unknown> | undefined =>
      screenshots === undefined ? undefined : page.screenshot({ path: join(repositoryRoot, path) });
    await open('/');
    const problem = page.getByRole('listitem').filter({ hasText: '1 job in lab has waited' });
    await problem.getByText('field 1 is North, but the waiter asks for north').waitFor();
    await picture('build/screenshots/shared-problem.png');
    await problem.getByRole('link', { name: 'Show the queue' }).click();
    await page.locator('.thing.stuck').waitFor();
    t.deepEqual(await page.locator('.thing mark').allTextContents(), ['North']);
    await page.getByRole('link', { name: 'Shared things' }).click();
    const gpus = page.locator('.thing', { hasText: 'gpus,a100,3' });
    t.is(await gpus.getByRole('heading').textContent(), 'gpus,a100,*,...');
    await gpus.getByRole('row', { name: /large-model.*blocks the others/ }).waitFor();
    const names = await gpus.locator('tbody a').allTextContents();
    t.deepEqual(
      names.map((name) => name.split(',')[1]),
      ['large-model', 'dictate', 'detect', 'segment'],
    );
    await page.setViewportSize({ width: 1100, height: 640 });
    await picture('docs/guides/console-shared.png');
    await page.setViewportSize({ width: 390, height: 900 });
    await picture('build/screenshots/shared-390.png');
    t.is(await page.evaluate(() => document.documentElement.scrollWidth), 390);
    await page.setViewportSize(size);
    await gpus.getByRole('link', { name: 'segment' }).click();
    await page.getByText('3 waiters are ahead, and the first is training,large-model').waitFor();
    t.notRegex((await page.locator('.facts').textContent()) ?? '', /Ready/);
    await picture('build/screenshots/shared-job.png');
    await open(addresses.empty);
  },
);

test.serial('all pages are accessible on phones and large screens, light and dark', async (t) => {
  const devtools = await context.newCDPSession(page);
  /** Runs a script that the policy of the page does not allow. */
  const run = async (expression: string): Promise<unknown> => {
    const options = { expression, awaitPromise: true, returnByValue: true };
    return (await devtools.send('Runtime.evaluate', options)).result.value;
  };
  const violations = (rules: string): Promise<unknown> =>
    run(`axe.run({ ${rules} resultTypes: ['violations'] }).then(({ violations }) =>
      violations.map(({ id, nodes }) => id + ': ' + nodes[0].html))`);
  // These have the same elements.
  const { tuples: _, ...others } = { ...addresses, dead: `${addresses.dead}&reason=o` };
  await open(addresses.overview);
  await run(axe.source);
  for (const [name, path] of Object.entries(others)) {
    // A new page would load axe again.
    await run(`history.pushState(null, '', '${path}'); dispatchEvent(new PopStateEvent('popstate'));
      new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)))`);
    await page.locator('tbody tr, .empty').first().waitFor();
    await page.locator('.loading').waitFor({ state: 'detached' });
    // The others have no more colours or layouts.
    const isVaried = ['overview', 'job', 'failures', 'search', 'dead'].includes(name);
    for (const width of isVaried ? [390, 1024, 1600] : [390]) {
      await page.setViewportSize({ width, height: 900 });
      for (const colorScheme of isVaried ? (['light', 'dark'] as const) : (['light'] as const)) {
        const where = `${name}-${width}-${colorScheme}`;
        await page.emulateMedia({ colorScheme });
        t.deepEqual(
          await violations(colorScheme === 'dark' ? "runOnly: ['color-contrast']," : ''),
          [],
          where,
        );
        if (screenshots !== undefined)
          await page.screenshot({ path: join(screenshots, `${where}.png`) });
      }
      t.is(await run('document.documentElement.scrollWidth'), width, `${name} fits`);
      const small = `[...document.querySelectorAll('button, select')].filter((each) => each.offsetHeight > 0 && each.offsetHeight < 44).length`;
      if (width === 390) t.is(await run(small), 0, `${name} has buttons for fingers`);
    }
  }
  await page.emulateMedia({ colorScheme: 'light' });
  await page.setViewportSize(size);
});

/** The last 15 minutes of a shop, because the charts of a new console are empty. */
function pastOf(ready: number): object {
  const ages = Array.from({ length: 180 }, (_, at) => 179 - at);
  const wave = (mean: number, height: number, shift = 0) =>
    ages.map((age) => mean + height * Math.sin((age + shift) / 17) + Math.sin(age * 1.7 + shift));
  const backlog = ages.map((age) => Math.round(ready + 60 * Math.sin(age / 60) ** 2));
  return {
    series: {
      times: ages.map((age) => Date.now() / 1_000 - 5 * age),
      writtenPerSecond: wave(40, 12),
      takenPerSecond: wave(40, 11, 8),
      failedPerSecond: ages.map((age) => (age % 31 < 4 ? 2 : 0)),
      ready: backlog,
      oldest: backlog.map((count) => count / 10),
    },
    trends: { mail: backlog, orders: backlog.map((_, at) => at) },
  };
}

if (screenshots !== undefined)
  test.serial('the pictures of the guide', async (t) => {
    const json = pastOf(32);
    await page.route('**/api/series', (route) => route.fulfill({ json }));
    await page.setViewportSize({ width: 1100, height: 720 });
    for (const name of ['overview', 'job', 'failures', 'table', 'live', 'cluster'] as const) {
      if (name === 'job') await page.setViewportSize({ width: 1100, height: 460 });
      if (name === 'cluster') keepWriting(t);
      await open(addresses[name]);
      if (name === 'cluster') await page.locator('.speeds mark').first().waitFor();
      await page.locator('tbody tr').first().waitFor();
      if (name === 'overview') await page.locator('canvas').first().waitFor();
      if (name === 'overview') await page.getByText('18 ship jobs').waitFor();
      // The tuples are still being counted.
      await page.locator('.tabs', { hasText: '…' }).waitFor({ state: 'detached' });
      await page.screenshot({ path: join(repositoryRoot, `docs/guides/console-${name}.png`) });
    }
    t.pass();
  });

test.serial('the page has reported no errors', (t) => {
  t.deepEqual(errors, []);
});
