/** Runs `tuplet apply`: prints the changes that a file needs, and makes them. */

import type { Session } from '../client-command.ts';
import { defined } from '../defined.ts';
import { say } from '../terminal.ts';
import { limitFromJson, ruleFromJson } from '../value-json.ts';
import { accessWith, type Change, changesOf, problemsIn, type ServerChecks } from './changes.ts';
import type { Item } from './cluster-file.ts';
import { contentOf, fileOf, yamlOf } from './content.ts';

/** Prints the spaces, roles and users of the cluster as a file. */
export async function showCluster({ client: { admin }, show }: Session): Promise<void> {
  const { access } = await admin.describeAccess();
  const file = fileOf(contentOf(await admin.listSpaces(), access));
  show(file, yamlOf(file));
}

/** Prints the changes that these items of files need, and makes them unless `isDry` is set. */
export async function apply(
  session: Session,
  items: readonly Item[],
  isDry: boolean,
  checks: ServerChecks,
): Promise<void> {
  const { client, signal } = session;
  // First, because it makes the node catch up, so that the spaces are current too.
  const { access } = await client.admin.describeAccess({ signal });
  const content = contentOf(await client.admin.listSpaces({ signal }), access);
  const changes = changesOf(items, content);
  const problems = problemsIn(items, changes, access, content, checks);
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
  { client: { admin }, signal, progress }: Session,
  changes: readonly Change[],
  done: Set<Change>,
): Promise<void> {
  for (const change of changes) {
    const { item, isNew } = change;
    if (item.kind !== 'space') continue;
    const { rules, takeLimits, fair, ...settings } = item.settings;
    const lists = { takeLimits: takeLimits?.map(limitFromJson), fair: fair?.map(limitFromJson) };
    if (isNew) {
      const all = { ...settings, ...defined({ ...lists, rules: rules?.map(ruleFromJson) }) };
      await admin.createSpace(item.name, all, { signal });
    } else {
      const { like, together, maxErrors, tupleBytesMax, ...quotas } = settings;
      const change = { ...quotas, ...defined(lists), replaceLists: true };
      await admin.setSpaceQuotas(item.name, change, { signal });
    }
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

function textOf({ item, isNew, settings }: Change): string {
  const lines = settings.map(({ name, from = 'none', to = 'none' }) =>
    isNew ? `  ${name}: ${to}` : `  ${name}: ${from} → ${to}`,
  );
  return [`${isNew ? 'create' : 'change'} ${item.kind} ${item.name}`, ...lines].join('\n');
}

function jsonOf({ item: { kind, name }, isNew, settings }: Change): object {
  return { action: isNew ? 'create' : 'change', kind, name, settings };
}
