/** Rejects an import that would harm its target, with BackupError and before it has written anything. */
import {
  type Client,
  metaOf,
  type Space,
  type TagDefinition,
  type Template,
  TupletError,
} from '@tuplet/client';
import { scheduleTag } from '@tuplet/proto';
import { definitionsWith } from '@tuplet/tools/definitions';
import { readSome } from '@tuplet/tools/jobs/find';
import { tupleStates } from '@tuplet/tools/output';
import { BackupError } from './backup-error.ts';
import { type ExportLine, parseLine } from './export-line.ts';

/** See ImportOptions. */
interface Target {
  readonly file: string;
  readonly space: string | undefined;
  readonly progress?: () => void;
}

/** Tuples are positional, so under other names their values would become those of other fields (semantics 7.15). */
export async function checkFieldNames(
  client: Client,
  definitionLines: readonly string[],
  { file, space: into, progress }: Target,
): Promise<void> {
  /** The definitions of each space, including those of earlier lines. */
  const known = new Map<string, readonly TagDefinition[]>();
  for (const line of parsed(definitionLines)) {
    if (line.kind !== 'definition' || line.definition.fields === undefined) continue;
    const { tags, fields } = line.definition;
    const space = into ?? line.space;
    const all = known.get(space) ?? (await definitionsIn(client.space(space)));
    progress?.();
    for (const { fields: present = [] } of definitionsWith(all, tags))
      if (present.some(({ name }, at) => name !== (fields[at]?.name ?? name))) {
        const [its, other] = [fields, present].map((each) => each.map(({ name }) => name).join());
        throw new BackupError(
          `tag ${tags.join()} has the fields ${its} in ${file}, but ${other} in space ${space}; nothing was imported; import it into a new space`,
        );
      }
    known.set(space, [...all, { tags, fields, version: 0 } as TagDefinition]);
  }
}

/** A second import doubles the tuples without a unique key. A copy keeps the id and the age of its original. */
export async function checkNotImported(
  client: Client,
  tupleLines: readonly string[],
  { file, space: into, progress }: Target,
): Promise<void> {
  for (const line of parsed(tupleLines)) {
    if (line.kind !== 'tuple' || line.copy.original.id === undefined) continue;
    const { tuple, original } = line.copy;
    const space = client.space(into ?? line.space);
    // If this read fails, the import reports what is wrong with the line or the space.
    const found = await readSome(space, tuple as Template, ...tupleStates).catch(() => undefined);
    progress?.();
    const isThere = found?.tuples.some((each) => {
      const { id, originalId = id, writtenAt } = metaOf(each) ?? {};
      return originalId === original.id && `${writtenAt}` === `${original.writtenAt}`;
    });
    if (!isThere || tuple[0] === scheduleTag) continue;
    if (!definitionsWith(await definitionsIn(space), tuple.slice(0, 1))[0]?.unique)
      throw new BackupError(
        `space ${space.name} already has tuples of ${file}, which would be doubled; nothing was imported; continue a stopped import with --after and its last line, or import all lines again with --after 0`,
      );
  }
}

/** Skips invalid lines, which the import reports with their numbers. */
function parsed(lines: readonly string[]): readonly ExportLine[] {
  return lines.flatMap((line) => {
    try {
      return parseLine(line);
    } catch {
      return [];
    }
  });
}

function definitionsIn(space: Space): Promise<readonly TagDefinition[]> {
  return space.definitions().catch((error: unknown) => {
    if (TupletError.from(error).reason === 'SPACE_NOT_FOUND') return [];
    throw error;
  });
}
