/** Runs `tuplet apply`: prints the changes that a file needs, and makes them. */

import type { TagDefinition } from '@tuplet/client';
import type { Access } from '@tuplet/client/admin';
import { defined } from '../../base/defined.ts';
import type { Session } from '../connection/client-command.ts';
import { redefine } from '../language/definitions.ts';
import { parseTuple } from '../language/parse.ts';
import { say } from '../terminal/terminal.ts';
import type { Item, SpaceEntry } from './cluster-file.ts';
import { type Content, contentOf, fileOf, yamlOf } from './content.ts';
import { accessWith, type Change, changesOf, problemsIn } from './find-changes.ts';

/** Prints the spaces, roles and users of the cluster as a file. */
export async function showCluster(session: Session): Promise<void> {
  const { access } = await session.client.admin.describeAccess();
  const file = fileOf(await readContent(session, access, () => true));
  session.show(file, yamlOf(file));
}

/** Reads the definitions of only some spaces, because that asks all partitions. */
async function readContent(
  { client, signal, progress }: Session,
  access: Access,
  needsDefinitions: (space: string) => boolean,
): Promise<Content> {
  const spaces = await client.admin.listSpaces({ signal });
  const definitions = new Map<string, readonly TagDefinition[]>();
  for (const { name } of spaces.filter((each) => needsDefinitions(each.name))) {
    definitions.set(name, await client.space(name).definitions({ signal }));
    progress();
  }
  return contentOf(spaces, access, definitions);
}

/** Prints the changes that these items of files need, and makes them unless `isDry` is set. */
export async function apply(
  session: Session,
  items: readonly Item[],
  isDry: boolean,
): Promise<void> {
  const { client, signal } = session;
  // First, because it makes the node catch up, so that the spaces are current too.
  const { access } = await client.admin.describeAccess({ signal });
  const content = await readContent(session, access, (space) =>
    items.some(({ name, settings }) => name === space && 'definitions' in settings),
  );
  const changes = changesOf(items, content);
  const problems = problemsIn(items, changes, access, content);
  for (const problem of problems) say(problem);
  if (problems.length > 0) throw new Error('nothing was changed: correct the file first');
  if (session.format === 'table') for (const change of changes) session.print(textOf(change));
  const done = new Set<Change>();
  const conclude = (text: string): void => {
    const json = changes.map((change) => ({ ...jsonOf(change), done: done.has(change) }));
    session.show({ changes: json }, text);
  };
  if (changes.length === 0) return conclude('nothing to change');
  if (isDry) return conclude('dry run: nothing was changed');
  try {
    await make(session, changes, done);
  } catch (error) {
    const named = (isDone: boolean): string =>
      changes
        .filter((change) => done.has(change) === isDone)
        .map(({ item }) => `${item.kind} ${item.name}`)
        .join(', ') || 'nothing';
    conclude(`stopped before the end
  done: ${named(true)}
  not done: ${named(false)}
Correct the cause, and run the command again.`);
    throw error;
  }
  conclude('done');
}

/** Makes the changes, and adds them to `done`. */
async function make(
  session: Session,
  changes: readonly Change[],
  done: Set<Change>,
): Promise<void> {
  const {
    client: { admin },
    signal,
    progress,
  } = session;
  for (const change of changes) {
    const { item, isNew } = change;
    if (item.kind !== 'space') continue;
    const { definitions, spread, ...settings } = item.settings;
    if (isNew) {
      // A file creates the same spaces on a test server, which would spread them by default.
      const placement = { spread: settings.like === undefined ? spread === true : undefined };
      await admin.createSpace(item.name, { ...settings, ...defined(placement) }, { signal });
    } else {
      const { like, maxErrors, tupleBytesMax, ...quotas } = settings;
      await admin.setSpaceQuotas(item.name, quotas, { signal });
    }
    if (definitions !== undefined) await defineAll(session, item.name, definitions);
    done.add(change);
    progress();
  }
  // All roles and users change at once.
  const others = changes.filter(({ item }) => item.kind !== 'space');
  if (others.length === 0) return;
  const items = others.map(({ item }) => item);
  await admin.changeAccess((access) => accessWith(access, items), { signal });
  for (const change of others) done.add(change);
}

async function defineAll(
  { client, signal }: Session,
  name: string,
  definitions: NonNullable<SpaceEntry['definitions']>,
): Promise<void> {
  const space = client.space(name);
  const present = await space.definitions({ signal });
  for (const [tags, definition] of Object.entries(definitions))
    await redefine(space, present, { ...definition, tags: parseTuple(tags) }, { signal });
}

function textOf({ item, isNew, settings }: Change): string {
  const lines = settings.map(({ name, from = 'none', to = 'none' }) =>
    isNew ? `  ${name}: ${to}` : `  ${name}: ${from} → ${to}`,
  );
  return [`${isNew ? 'create' : 'change'} ${item.kind} ${item.name}`, ...lines].join('\n');
}

function jsonOf({ item: { kind, name }, isNew, settings }: Change): object {
  return { action: isNew ? 'create' : 'change', kind, name, settings };
}
