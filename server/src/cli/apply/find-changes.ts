/** Finds what must change so that a cluster has the spaces, roles and users in a file. */
import type { Writable } from '@tuplet/client';
import type { Access } from '@tuplet/client/admin';
import { limits, rights as rightNumbers } from '@tuplet/proto';
import { defined } from '../../base/defined.ts';
import { spaceNameProblem, spaceSettingsProblem } from '../../core/cluster/space-checks.ts';
import { accessProblem } from '../../edge/access/users-and-roles.ts';
import { isPlain, optionsText, tagsText } from '../language/definitions.ts';
import { formatValue } from '../language/format.ts';
import { parseTuple } from '../language/parse.ts';
import type { Item, RoleEntry, SpaceEntry } from './cluster-file.ts';
import type { Content } from './content.ts';
import { definitionProblem } from './definition-problem.ts';

/** A space, role or user that the file creates or changes. */
export interface Change {
  readonly item: Item;
  readonly isNew: boolean;
  /** What changes, as texts. `from` is undefined if there was no such setting. */
  readonly settings: readonly {
    readonly name: string;
    readonly from: string | undefined;
    readonly to: string | undefined;
  }[];
}

/** Returns what must change so that the cluster is as in the file. */
export function changesOf(items: readonly Item[], content: Content): readonly Change[] {
  return items.flatMap((item) => {
    const current = content[item.kind].get(item.name);
    const before = textsOf(current ?? {});
    const after = textsOf({ ...current, ...comparable(item, content) });
    // The tags that the file does not name keep their definitions.
    for (const name of before.keys())
      if (isDefinition(name) && !after.has(name)) before.delete(name);
    const settings = [...new Set([...before.keys(), ...after.keys()])]
      .map((name) => ({ name, from: before.get(name), to: after.get(name) }))
      .filter(({ from, to }) => from !== to);
    const isNew = current === undefined;
    return isNew || settings.length > 0 ? [{ item, isNew, settings }] : [];
  });
}

/** A space can be like one that is itself like another: then all three have the same routing. */
function comparable({ kind, settings }: Item, { space }: Content): object {
  if (kind !== 'space' || settings.like === undefined) return settings;
  return { ...settings, like: space.get(settings.like)?.like ?? settings.like };
}

/** The settings as texts. Each space in the grants of a role counts as a setting, and so does each tag. */
function textsOf(settings: object): Map<string, string | undefined> {
  const { grants = {}, definitions = {}, ...others } = settings as RoleEntry & SpaceEntry;
  const all = [
    ...Object.entries(others),
    ...Object.entries(grants).map(([spaces, rights]) => [`grants.${spaces}`, rights] as const),
  ];
  const texts = new Map<string, string | undefined>(
    all.map(([name, value]) => [name, settingText(value)]),
  );
  for (const [names, definition] of Object.entries(definitions)) {
    const tags = parseTuple(names);
    const shared = tags.length > 1 ? ` (for ${tagsText(tags)})` : '';
    const text = isPlain(definition) ? undefined : optionsText(definition) + shared;
    for (const tag of tags) texts.set(`definitions.${formatValue(tag)}`, text);
  }
  return texts;
}

function isDefinition(setting: string): boolean {
  return setting.startsWith('definitions.');
}

/** The order of rights and roles does not matter. */
function settingText(value: Writable): string {
  if (!Array.isArray(value)) return formatValue(value);
  return value.map(formatValue).sort().join(', ') || 'none';
}

/** Apart from its definitions, all other settings of a space are fixed when it is created. */
const changeable: readonly string[] = [
  'maxTuples',
  'maxBytes',
  'maxWriteRate',
  'maxReaderBytes',
  'keepDone',
  'maxDoneBytes',
];

/** Returns why the file cannot be applied, each with its line. */
export function problemsIn(
  items: readonly Item[],
  changes: readonly Change[],
  access: Access,
  content: Content,
): readonly string[] {
  const spaces = new Set(content.space.keys());
  const next = accessWith(access, items);
  const invalid = items.flatMap((item) => {
    const problem = item.kind === 'space' ? spaceProblem(item, spaces) : problemOf(item, next);
    if (item.kind === 'space') spaces.add(item.name);
    return problem === undefined ? [] : `${item.place}: ${problem}`;
  });
  const fixed = changes
    .filter(({ item, isNew }) => item.kind === 'space' && !isNew)
    .flatMap(({ item, settings }) =>
      settings
        .filter(({ name }) => !changeable.includes(name) && !isDefinition(name))
        .map(
          ({ name, from, to }) =>
            `${item.place.in(name)}: space ${item.name} exists, and its ${name} cannot be changed from ${from} to ${to}`,
        ),
    );
  return [...invalid, ...fixed];
}

/** `spaces`: those in the cluster, and those above this one in the file. */
function spaceProblem(
  { name, settings }: { readonly name: string; readonly settings: SpaceEntry },
  spaces: ReadonlySet<string>,
): string | undefined {
  const { like, spread, tupleBytesMax = limits.tupleBytesDefault } = settings;
  const problem = (
    spaceNameProblem(name, 'name') ??
    spaceSettingsProblem({ like, isSpread: spread, tupleBytesMax })
  )?.message;
  if (problem !== undefined) return `space ${name}: ${problem}`;
  for (const [tags, definition] of Object.entries(settings.definitions ?? {})) {
    const mistake = definitionProblem(definition);
    if (mistake !== undefined) return `space ${name}, definition of ${tags}: ${mistake}`;
  }
  // The original of an existing space may have been dropped.
  if (like === undefined || spaces.has(like) || spaces.has(name)) return undefined;
  return `space ${name} is like ${like}, which does not exist: create it first, or name it above`;
}

/** Checks one role, or one user and whether its roles exist. */
function problemOf({ kind, name }: Item, { roles, users }: Access): string | undefined {
  if (kind === 'user') {
    const named = users.filter((user) => user.name === name);
    return accessProblem({
      roles: roles.map((role) => ({ ...role, grants: [] })),
      users: named.map((user) => ({ ...user, tokens: [] })),
    })?.message;
  }
  const named = roles.filter((role) => role.name === name);
  const numbered = named.map(({ grants, ...role }) => ({
    ...role,
    grants: grants.map((grant) => ({
      ...grant,
      rights: grant.rights.map((right) => rightNumbers[right]),
    })),
  }));
  return accessProblem({ roles: numbered, users: [] })?.message;
}

/** Returns the roles and users with the changes of the file. Tokens stay as they are. */
export function accessWith(access: Access, items: readonly Item[]): Access {
  const roles = new Map(access.roles.map((role) => [role.name, role]));
  const users = new Map(access.users.map((user) => [user.name, user]));
  for (const { kind, name, settings } of items) {
    if (kind === 'role') {
      const { admin, grants } = settings;
      const listed =
        grants && Object.entries(grants).map(([spaces, rights]) => ({ spaces, rights }));
      const role = roles.get(name) ?? { name, admin: false, grants: [] };
      roles.set(name, { ...role, ...defined({ admin, grants: listed }) });
    }
    if (kind === 'user') {
      const user = users.get(name) ?? { name, roles: [], tokens: [] };
      users.set(name, { ...user, ...settings });
    }
  }
  return { roles: [...roles.values()], users: [...users.values()] };
}
