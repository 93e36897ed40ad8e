/**
 * Visits all pages of some websites, with a pause of one second between two visits of a website:
 *
 *     node client/dist/examples/crawler.js https://example.org/ https://example.com/
 *
 * Start it several times, and kill some of the processes: together, they still visit every page and
 * keep the pauses.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;

await using tuplet = await open(TUPLET_SERVER, { name: 'crawler' });
const { client } = tuplet;
await client.admin.createSpace('web', { maxErrors: 3, ifNotExists: true });
const web = client.space('web');
// Of the tuples ['page', host, url], workers get one at a time for each host (field 1).
await web.define('page', { key: 1, concurrency: { perKey: 1 } });
for (const url of process.argv.slice(2)) await addPage(new URL(url));

const worker = web.worker(
  ['page', t.string, t.string],
  async ([, host, url]) => {
    // Pages that link to each other are found several times.
    if ((await web.readIfExists(['visited', url])) !== undefined) return [];
    console.log(`visiting ${url}`);
    try {
      const links = await linksOf(url);
      await Promise.all(links.filter((link) => link.host === host).map(addPage));
    } finally {
      await pause(1_000); // meanwhile, no other worker gets a page of this host
    }
    return [['visited', url]];
  },
  { concurrency: 100, claimTimeoutMs: 30_000 },
);
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => worker.close());
await worker.done;

async function addPage({ host, href }: URL): Promise<void> {
  await web.write(['page', host, href]);
}

async function linksOf(page: string): Promise<URL[]> {
  const response = await fetch(page, { signal: AbortSignal.timeout(20_000) });
  if (response.status >= 500) throw new Error(`the server answered ${response.status}`);
  const html = await response.text();
  return [...html.matchAll(/href="([^"#]+)/g)]
    .map(([, link = '']) => link)
    .filter((link) => URL.canParse(link, page))
    .map((link) => new URL(link, page));
}
