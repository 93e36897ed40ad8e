/** Reads and writes small files in the data folder, such as `node.json`. */
import { type Disk, DiskError } from '../base/environment.ts';
import { checkFormat, dataFormat } from '../base/format-error.ts';
import { StartError } from '../node/system/start-error.ts';

/** The name of a file. `what`: its content, for errors. */
export interface JsonFile {
  readonly name: string;
  readonly what: string;
}

/** Reads a file. Undefined if it is missing. Rejects with FormatError, DiskError or StartError. */
export async function readJson(disk: Disk, file: JsonFile): Promise<object | undefined> {
  const { name, what } = file;
  if (!(await disk.list('')).includes(name)) return undefined;
  const opened = await disk.open(name);
  const bytes = await opened.read(0, await opened.size());
  await opened.close();
  const found = parsed(new TextDecoder().decode(bytes), name);
  checkFormat(what, Number(found.format ?? 0), name);
  return found;
}

/** Replaces a file atomically. Resolves when the new content is on disk. */
export async function writeJson(disk: Disk, { name }: JsonFile, content: object): Promise<void> {
  const newName = `${name}.new`;
  try {
    await disk.remove(newName);
  } catch (error) {
    if (!(error instanceof DiskError) || error.kind !== 'missing') throw error;
  }
  const file = await disk.create(newName);
  await file.write(
    0,
    new TextEncoder().encode(`${JSON.stringify({ format: dataFormat, ...content })}\n`),
  );
  await file.sync();
  await file.close();
  await disk.rename(newName, name);
  await disk.syncFolder('');
}

function parsed(text: string, name: string): { readonly format?: unknown } {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    throw new StartError('DATA_LOST', `${name} is damaged`);
  }
}
