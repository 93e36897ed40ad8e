/** Reads an export once before its import, so that an incomplete or invalid file imports nothing. */

import { randomUUID } from 'node:crypto';
import { type FileHandle, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { BackupError } from '../../base/backup-error.ts';
import { closeOnDispose, fileMode } from '../../node/system/make-folders.ts';
import { type Counts, exportFormat, parseLine } from './export-line.ts';

const chunkBytes = 65_536;
/** Maximum number of tags in `lastLines`. Each costs a search in the target space. */
const lastLinesMax = 32;

export interface CheckedExport {
  /** False if some lines are outside a start mark and an end mark, so truncation cannot be detected. */
  readonly isMarked: boolean;
  readonly definitionLines: readonly string[];
  /** The last tuple line of each tag. Workers take that tuple last, so it best shows an earlier import. */
  readonly lastLines: readonly string[];
}

/** Opens a file so that it can be read twice. A pipe is first copied to a temporary file without a name. */
export async function openExport(file: string, progress?: () => void): Promise<FileHandle> {
  const source = await open(file);
  if ((await source.stat()).isFile()) return source;
  await using _source = closeOnDispose(source);
  const path = join(tmpdir(), `tuplet-import-${randomUUID()}`);
  const copy = await open(path, 'ax+', fileMode);
  try {
    await rm(path);
    for await (const chunk of source.createReadStream({ autoClose: false })) {
      await copy.appendFile(chunk);
      progress?.();
    }
    return copy;
  } catch (error) {
    await copy.close();
    throw error;
  }
}

/**
 * Reads the lines of a text file. Only `\n` ends a line. `readline` would also split at `\r` and,
 * in some versions of Node.js, at U+2028 and U+2029, which can occur inside JSON.
 */
export async function* linesOf(input: FileHandle): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  const buffer = Buffer.alloc(chunkBytes);
  let line = '';
  for (let position = 0, isEnd = false; !isEnd;) {
    const { bytesRead } = await input.read({ buffer, position });
    position += bytesRead;
    isEnd = bytesRead === 0;
    const text = decoder.decode(buffer.subarray(0, bytesRead), { stream: !isEnd });
    const [end = '', ...more] = text.split('\n');
    line += end;
    for (const next of more) {
      yield line;
      line = next;
    }
  }
  if (line !== '') yield line;
}

/** Rejects with BackupError if the file is incomplete, or has a line that `parseLine` rejects. It can have several exports, one after the other. */
export async function checkExport(
  file: string,
  input: FileHandle,
  progress?: () => void,
): Promise<CheckedExport> {
  const refusal = (problem: string, advice = 'copy or export it again'): BackupError =>
    new BackupError(`${file} ${problem}; nothing was imported; ${advice}`);
  const definitionLines: string[] = [];
  const lastLines = new Map<string, string>();
  /** The lines since the start mark. Undefined outside the marks. */
  let counts: Counts | undefined;
  let [number, isMarked, isEmpty] = [0, true, true];
  for await (const text of linesOf(input)) {
    number += 1;
    if (number % 1_000 === 0) progress?.();
    if (text.trim() === '') continue;
    const line = parseObject(text);
    if (line === undefined && isEmpty)
      throw refusal('is incomplete or not an export', 'if it is compressed, decompress it first');
    if (line === undefined) throw refusal(`is incomplete or damaged: line ${number} is not JSON`);
    isEmpty = false;
    if ('export' in line) {
      if (line.export !== exportFormat && line.export !== 1)
        throw refusal(`has the unknown format ${line.export}`, 'use the version that wrote it');
      if (counts) throw refusal(`is incomplete: the end mark is missing before line ${number}`);
      counts = { spaces: 0, definitions: 0, tuples: 0 };
    } else if ('end' in line) {
      if (!isDeepStrictEqual(line.end, counts))
        throw refusal(
          `is incomplete: line ${number} expects ${JSON.stringify(line.end)}, found ${JSON.stringify(counts) ?? 'no start mark'}`,
          'if you have added or removed lines on purpose, also remove the first and the last line of the export',
        );
      counts = undefined;
    } else {
      const kind = 'definition' in line ? 'definitions' : 'tuple' in line ? 'tuples' : 'spaces';
      if (kind === 'definitions') definitionLines.push(text);
      // Tags that are lists or records count as one.
      const [first] = Array.isArray(line.tuple) ? line.tuple : [];
      const tag = `${line.space} ${typeof first === 'object' ? '' : first}`;
      if (kind === 'tuples' && (lastLines.has(tag) || lastLines.size < lastLinesMax))
        lastLines.set(tag, text);
      if (counts) counts[kind] += 1;
      else isMarked = false;
    }
    try {
      parseLine(text);
    } catch (error) {
      const advice = 'correct the line, or import with the version that wrote it';
      throw refusal(`is invalid in line ${number}: ${(error as Error).message}`, advice);
    }
  }
  if (isEmpty) throw refusal('is incomplete: it is empty');
  if (counts) throw refusal(`is incomplete: the end mark is missing after line ${number}`);
  return { isMarked, definitionLines, lastLines: [...lastLines.values()] };
}

function parseObject(
  text: string,
): { export?: unknown; end?: unknown; space?: unknown; tuple?: unknown } | undefined {
  try {
    return Object(JSON.parse(text));
  } catch {
    return undefined;
  }
}
