/**
 * Prints all news. The argument is the name of the reader, and each reader gets all news:
 *
 *     node client/dist/examples/fan-out.js ann
 *     node client/dist/examples/fan-out.js bob
 *     npx tuplet write 'news,hello' --lease 1h
 *
 * If you kill a reader and start it again, it continues where it was.
 */
import { open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;
const [, , name = 'ann'] = process.argv;

await using space = await open(TUPLET_SERVER, { name: `reader ${name}` });
await space.define('reader', { key: 1, unique: true });

const [, , saved] = (await space.readIfExists(['reader', name, t.string])) ?? [];
const news = space.notify(['news', t.string], { kinds: ['written'], from: saved ?? 'all' });
await news.ready;
await save();
// The position also moves while there are no news.
setInterval(save, 60_000).unref();
for await (const { tuple } of news) {
  if (tuple === undefined) continue;
  console.log(`${name} reads: ${tuple[1]}`);
  await save();
}

/** Stores the position from which this reader continues after a restart. */
async function save(): Promise<void> {
  await space.put(['reader', name, news.position ?? 'all']);
}
