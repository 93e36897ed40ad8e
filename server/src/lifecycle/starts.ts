/**
 * The starts of a single node on its folder. A restored copy repeats the revisions that followed it, so a cursor also
 * names the start that has made it (semantics 8.9).
 */
import { randomInt } from 'node:crypto';
import type { Disk } from '../base/environment.ts';
import type { Starts } from '../node/notify/cursor.ts';
import { type JsonFile, readJson, writeJson } from './json-file.ts';

const startsFile: JsonFile = { name: 'starts.json', what: 'list of starts' };
/** A cursor of an older start counts as compacted. */
const startsMax = 1_000;

/** Adds the present start. Never rejects: without the file, for example on a full disk, no cursor is checked. */
export async function recordStart(disk: Disk): Promise<Starts | undefined> {
  const current = randomInt(1, 2 ** 48);
  const stored = await readJson(disk, startsFile).catch(() => undefined);
  const { ids: earlier } = { ids: [], ...stored };
  const ids = [current, ...(Array.isArray(earlier) ? earlier : [])].slice(0, startsMax);
  return await writeJson(disk, startsFile, { ids }).then(
    () => ({ current, known: new Set(ids) }),
    () => undefined,
  );
}
