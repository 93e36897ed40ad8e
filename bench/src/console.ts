/** Measures `tuplet console` in Chromium, with many tuples and spaces. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, connect, t } from '@tuplet/client';
import { chromium, type Page } from 'playwright-core';
import { familyCpuUs, processCpuUs } from './process-cpu.ts';
import { say } from './report.ts';
import { checkout, MeasuredServer } from './server-process.ts';

const spaces = 200;
const pages = 5;
/** How often each action is measured. The result is the median. */
const rounds = 7;
const measuredMs = 30_000;
/** How long a user reads a page, or types, before the next action. */
const readMs = 1_000;
/** The position of the order that is searched, as a share of all tuples. */
const middle = 0.4;
/** Longer than any pause of an overloaded machine, in ms. */
const sessionLeaseMs = 600_000;

interface Result {
  readonly tuples: number;
  readonly spaces: number;
  readonly actions: Readonly<Record<string, Action>>;
  /** CPU use of the server without a page and with several, in percent of a core. */
  readonly cpuPercent: { readonly idle: number; readonly watched: number };
}

/** The median of an action. */
interface Action {
  /** Until the page shows the result. */
  readonly ms: number;
  /** CPU time of the browser, the console and the server together. It depends less on other programs. */
  readonly cpuMs: number;
}

/** Most of the tuples are in the space `default`. */
export async function consolePages(folder: string, tuples: number): Promise<Result> {
  const server = await MeasuredServer.start(folder);
  const url = `tuplet://${server.address}`;
  const client = await connect(url, { sessionLeaseMs });
  const args = ['console', '-s', url, '--listen', '127.0.0.1:0'];
  const command = `${checkout}/server/bin/tuplet.js`;
  const browser = await chromium.launch({
    executablePath: process.env['CHROMIUM'] ?? '/usr/bin/chromium',
    args: ['--no-sandbox'],
  });
  const running = spawn(process.execPath, [command, ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  try {
    await fill(client, tuples);
    const address = await new Promise<string>((resolve) =>
      createInterface({ input: running.stdout }).on('line', (line) =>
        resolve(/^open (\S+)/.exec(line)?.[1] ?? ''),
      ),
    );
    const open = async (path = '/'): Promise<Page> => {
      const page = await (await browser.newContext()).newPage();
      page.setDefaultTimeout(300_000);
      await page.goto(new URL(path + new URL(address).hash, address).href);
      return page;
    };
    const measured = await actions(open, tuples);
    const cpu = async (): Promise<number> => {
      const [beganUs, beganMs] = [processCpuUs(server.pid), performance.now()];
      await delay(measuredMs);
      return (processCpuUs(server.pid) - beganUs) / 10 / (performance.now() - beganMs);
    };
    await delay(measuredMs / 3);
    const idle = await cpu();
    for (const path of ['/', '/cluster', '/tuples/default', '/why/default', '/live/default'])
      await open(path);
    const cpuPercent = { idle, watched: await cpu() };
    say(`${pages} pages: ${idle.toFixed(1)}% → ${cpuPercent.watched.toFixed(1)}% of a core`);
    return { tuples, spaces, actions: measured, cpuPercent };
  } finally {
    running.kill();
    await browser.close();
    await client.close();
    await server.close();
  }
}

async function fill(client: Client, tuples: number): Promise<void> {
  const names = Array.from({ length: spaces - 1 }, (_, at) => `team-${at}`);
  for (const name of names) await client.admin.createSpace(name);
  const write = async (name: string, count: number): Promise<void> => {
    const space = client.space(name);
    for (let from = 0; from < count; from += 1_000)
      await space.writeMany(
        Array.from({ length: Math.min(1_000, count - from) }, (_, at) => [
          ...['order', from + at],
          { customer: `c${at}`, eur: 12.5 },
        ]),
      );
  };
  for (const name of names) await write(name, tuples / 1_000);
  await write('default', tuples - (spaces - 1) * (tuples / 1_000));
  // Rejected orders, which can be retried.
  for (let each = 0; each < rounds; each += 1)
    await (await client.space('default').claim(['order', t.any, t.any])).fail('no', {
      retry: false,
    });
}

async function actions(
  open: (path?: string) => Promise<Page>,
  tuples: number,
): Promise<Readonly<Record<string, Action>>> {
  const times: Record<string, Action[]> = {};
  const timed = async (name: string, run: () => Promise<unknown>): Promise<void> => {
    const [beganMs, beganUs] = [performance.now(), familyCpuUs(process.pid)];
    await run();
    const ms = performance.now() - beganMs;
    const cpuMs = (familyCpuUs(process.pid) - beganUs) / 1_000;
    times[name] = [...(times[name] ?? []), { ms, cpuMs }];
  };
  const rows = 'tbody tr';
  for (let round = 0; round < rounds; round += 1) {
    const page = await open('/cluster');
    await page.waitForSelector(rows);
    await timed('first view of the overview', async () => {
      await page.goto(new URL('/', page.url()).href);
      await page.waitForSelector(`${rows}:nth-child(${spaces})`);
    });
    // People read it before they click. Meanwhile, the browser draws the charts.
    await page.waitForSelector('canvas');
    await delay(readMs);
    await timed('open the tuples of a space', async () => {
      await page.click('nav a[href^="/tuples"]');
      await page.waitForSelector(`.tabs ~ .table ${rows}`);
    });
    // The first search compares all tuples, the oldest first. This order is in the middle.
    await page.fill('.search input', `order,${Math.floor(tuples * middle) + round},...`);
    await page.focus('.search input');
    await delay(readMs);
    const when = round === 0 ? ', for the first time' : '';
    const [find, all] = [`find an order${when}`, `then, confirm that it is the only match${when}`];
    await timed(find, async () => {
      await page.keyboard.press('Enter');
      await page.waitForSelector(`${rows}:only-child`);
    });
    await timed(all, () => page.waitForSelector('.pages'));
    await timed('open one tuple', async () => {
      await page.click('[data-row]');
      await page.waitForSelector('.fields');
    });
    await timed('list the dead tuples', async () => {
      await page.goto(new URL('/tuples/default?state=dead', page.url()).href);
      await page.waitForSelector(rows);
    });
    await page.check(`${rows} [type=checkbox]`);
    await timed('retry one', async () => {
      await page.click('[data-key=r]');
      await page.waitForSelector('output:not(:empty)');
    });
    await timed('group the failures', async () => {
      await page.click('nav a[href="/failures"]');
      await page.waitForSelector(`h1:has-text("Failures") ~ :is(section, .empty)`);
    });
    await page.fill('search input', String(Math.floor(tuples * middle) + round));
    await timed(`search all spaces${when}`, async () => {
      await page.keyboard.press('Enter');
      await page.waitForSelector('h1:has-text("Search") ~ section');
    });
    await page.context().close();
  }
  const median = (all: readonly number[]): number =>
    Math.round(all.toSorted((one, other) => one - other)[all.length >> 1] ?? 0);
  return Object.fromEntries(
    Object.entries(times).map(([name, all]) => {
      const ms = median(all.map((each) => each.ms));
      const cpuMs = median(all.map((each) => each.cpuMs));
      say(`${name}: ${ms} ms (${cpuMs} ms of CPU)`);
      return [name, { ms, cpuMs }];
    }),
  );
}
