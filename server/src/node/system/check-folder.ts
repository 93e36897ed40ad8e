import { readdir } from 'node:fs/promises';
import { diskErrorOf } from './disk.ts';
import { StartError } from './start-error.ts';

/**
 * Files of this server, and files that file systems and administrators create in the root of an
 * empty disk.
 */
const expected = /^(lock|socket|log|snapshots|files|(node|clock|starts)\.json.*|lost\+found|\..*)$/;

/** Maximum number of file names in the message. */
const namesMax = 3;

/**
 * Checks that a folder is empty or holds the data of a server. Without this, a mistyped `--data`
 * would create a new cluster among other files. Rejects with StartError or DiskError.
 */
export async function checkFolder(folder: string): Promise<void> {
  const names = await readdir(folder).catch((error) => {
    throw diskErrorOf(error);
  });
  if (names.includes('node.json')) return;
  if ((await filesIn(`${folder}/log`)).includes('identity')) return;
  const others = names.filter((name) => !expected.test(name)).sort();
  if (others.length === 0) return;
  const more = others.length > namesMax ? ', …' : '';
  const shown = `${others.slice(0, namesMax).join(', ')}${more}`;
  throw new StartError('FOLDER_OTHER', `it contains files that are not Tuplet data (${shown})`);
}

async function filesIn(folder: string): Promise<readonly string[]> {
  try {
    return await readdir(folder);
  } catch {
    return [];
  }
}
