/** Rejects an import that would harm its target, with BackupError and before it has written anything. */
import {
  type Client,
  metaOf,
  type Space,
  type TagDefinition,
  type Template,
  TupletError,
  t,
} from '@tuplet/client';
import type { Copy } from '@tuplet/client/admin';
import { scheduleTag } from '@tuplet/proto';
import { BackupError } from '../../base/backup-error.ts';
import { readSome } from '../jobs/find.ts';
import { definitionsWith } from '../language/definitions.ts';
import { tupleStates } from '../language/output.ts';
import { parseLine } from './export-line.ts';

/** See ImportOptions. */
interface Target {
  readonly file: string;
  readonly space: string | undefined;
  readonly progress?: () => void;
}

interface Known extends Pick<TagDefinition, 'tags' | 'fields'> {
  /** Its space in the file. Undefined if the target already has it. */
  readonly source?: string;
}

/** Tuples are positional, so under other names their values would become those of other fields (semantics 7.15). */
export async function checkDefinitions(
  client: Client,
  definitionLines: readonly string[],
  { file, space: into, progress }: Target,
): Promise<void> {
  const lines = definitionLines.map(parseLine).filter((line) => line.kind === 'definition');
  /** The definitions of each target space, including those of earlier lines. */
  const known = new Map<string, readonly Known[]>();
  for (const { space: source, definition } of lines) {
    const { tags, fields } = definition;
    const space = into ?? source;
    const all: readonly Known[] = known.get(space) ?? (await definitionsIn(client.space(space)));
    progress?.();
    for (const other of definitionsWith(all, tags)) {
      if (other.source !== undefined && other.source !== source)
        throw new BackupError(
          `the spaces ${other.source} and ${source} of ${file} both define tag ${tags.join()}, and would mix in space ${space}; nothing was imported; export one space with --only`,
        );
      const { fields: present = [] } = other;
      if (
        fields !== undefined &&
        present.some(({ name }, at) => name !== (fields[at]?.name ?? name))
      ) {
        const [its, theirs] = [fields, present].map((each) => each.map(({ name }) => name).join());
        throw new BackupError(
          `tag ${tags.join()} has the fields ${its} in ${file}, but ${theirs} in space ${space}; nothing was imported; import it into a new space`,
        );
      }
    }
    known.set(space, [...all, { tags, fields, source } as Known]);
  }
}

/** A second import would double the tuples without a unique key, and reset those with one. */
export async function checkNotImported(
  client: Client,
  tupleLines: readonly string[],
  { file, space: into, progress }: Target,
): Promise<void> {
  for (const line of tupleLines.map(parseLine)) {
    if (line.kind !== 'tuple' || line.copy.original.id === undefined) continue;
    if (line.copy.tuple[0] === scheduleTag) continue;
    const space = client.space(into ?? line.space);
    // If this fails, the import reports what is wrong with the line or the space.
    const harm = await harmOf(space, line.copy).catch(() => undefined);
    progress?.();
    if (harm !== undefined)
      throw new BackupError(
        `space ${space.name} already has ${harm}; nothing of ${file} was imported; continue a stopped import with --after and its last line, or import all lines anyway with --after 0`,
      );
  }
}

/** Finding out which unique keys the file shares with the space would need a read for each line. */
async function harmOf(space: Space, { tuple, original }: Copy): Promise<string | undefined> {
  const [tag] = tuple;
  if (definitionsWith(await definitionsIn(space), tuple.slice(0, 1))[0]?.unique) {
    const { tuples } = await readSome(space, [tag, t.rest] as Template, ...tupleStates);
    return tuples.length > 0 ? `tuples with tag ${tag}, which the import could replace` : undefined;
  }
  // A copy keeps the id and the age of its original.
  const { tuples } = await readSome(space, tuple as Template, ...tupleStates);
  const isThere = tuples.some((each) => {
    const { id, originalId = id, writtenAt } = metaOf(each) ?? {};
    return originalId === original.id && `${writtenAt}` === `${original.writtenAt}`;
  });
  return isThere ? 'tuples of this file, which would be doubled' : undefined;
}

function definitionsIn(space: Space): Promise<readonly TagDefinition[]> {
  return space.definitions().catch((error: unknown) => {
    if (TupletError.from(error).reason === 'SPACE_NOT_FOUND') return [];
    throw error;
  });
}
