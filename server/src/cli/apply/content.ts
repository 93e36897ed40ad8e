/** The spaces, roles and users of a cluster, and the file that `tuplet apply --show` prints. */
import type { TagDefinition } from '@tuplet/client';
import type { Access, Right, SpaceDescription } from '@tuplet/client/admin';
import { doneBytesDefault, failuresMaxDefault, limits, rightNames } from '@tuplet/proto';
import { Document, isScalar, visit } from 'yaml';
import { isPlain } from '../language/definitions.ts';
import { formatTuple } from '../language/format.ts';
import { formatDuration } from '../terminal/durations-and-sizes.ts';
import type { RoleEntry, SpaceEntry, UserEntry } from './cluster-file.ts';

/** All spaces, roles and users of a cluster, with all their settings. */
export interface Content {
  readonly space: ReadonlyMap<string, SpaceEntry>;
  readonly role: ReadonlyMap<string, RoleEntry>;
  readonly user: ReadonlyMap<string, UserEntry>;
}

/** Describes a cluster with the settings of a file. Spaces come in the order of their creation. */
export function contentOf(
  spaces: readonly SpaceDescription[],
  { roles, users }: Access,
  definitions: ReadonlyMap<string, readonly TagDefinition[]> = new Map(),
): Content {
  const byAge = [...spaces].sort((one, other) => one.id - other.id);
  return {
    space: new Map(
      byAge.map(({ name, routingName: like, ...space }) => {
        const { maxTuples, maxBytes, maxWriteRate, maxErrors, tupleBytesMax, spread } = space;
        const { maxReaderBytes } = space;
        const quotas = { maxTuples, maxBytes, maxWriteRate, maxReaderBytes };
        const { keepDone = 0, maxDoneBytes = doneBytesDefault } = space;
        const history = { keepDone: formatDuration(keepDone), maxDoneBytes };
        const routing = { like, spread };
        const defined = { definitions: definitionsEntry(definitions.get(name) ?? []) };
        return [name, { ...quotas, ...history, maxErrors, tupleBytesMax, ...routing, ...defined }];
      }),
    ),
    role: new Map(
      roles.map(({ name, admin, grants }) => {
        // A role can have several grants for the same spaces.
        const rightsIn = (where: string): readonly Right[] =>
          rightNames.filter((right) =>
            grants.some((grant) => grant.spaces === where && grant.rights.includes(right)),
          );
        const bySpaces = grants.map((grant) => [grant.spaces, rightsIn(grant.spaces)]);
        return [name, { admin, grants: Object.fromEntries(bySpaces) }];
      }),
    ),
    user: new Map(users.map((each) => [each.name, { roles: each.roles }])),
  };
}

/** A file has no versions, because `tuplet apply` raises them. */
function definitionsEntry(all: readonly TagDefinition[]): NonNullable<SpaceEntry['definitions']> {
  return Object.fromEntries(
    all
      .filter((each) => !isPlain(each))
      .map(({ tags, version: _, ...options }) => [formatTuple(tags), options]),
  );
}

/** The defaults, which `fileOf` leaves out. */
const defaults: Readonly<Record<string, unknown>> = {
  maxTuples: 0,
  maxBytes: 0,
  maxWriteRate: 0,
  maxReaderBytes: 0,
  keepDone: '0',
  maxDoneBytes: doneBytesDefault,
  definitions: {},
  spread: false,
  maxErrors: failuresMaxDefault,
  tupleBytesMax: limits.tupleBytesDefault,
  admin: false,
  grants: {},
  roles: [],
};

/** Returns the file that creates this content in a new cluster. */
export function fileOf({ space, role, user }: Content): object {
  const present = new Set<string | undefined>();
  const spaces = [...space].map(([name, { like, spread, ...settings }]) => {
    // Write out the routing if the original space was dropped. A newer one may have its name.
    const routing = present.has(like) ? { like } : { spread };
    present.add(name);
    return [name, { ...settings, ...routing }] as const;
  });
  const section = (entries: Iterable<readonly [string, object]>): object =>
    Object.fromEntries(
      [...entries].map(([name, settings]) => [
        name,
        Object.fromEntries(
          Object.entries(settings).filter(
            ([key, value]) => JSON.stringify(value) !== JSON.stringify(defaults[key]),
          ),
        ),
      ]),
    );
  return { spaces: section(spaces), roles: section(role), users: section(user) };
}

export function yamlOf(file: object): string {
  const document = new Document(file);
  visit(document, {
    Seq: (_, list) => {
      list.flow = list.items.every(isScalar);
    },
  });
  return document.toString({ lineWidth: 0, flowCollectionPadding: false }).trimEnd();
}
