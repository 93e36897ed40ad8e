/**
 * Compares the messages between servers and in their files with the last release (released.json), because
 * running clusters use those. Fields can only be added, with the level from which they exist. For the
 * public API, `buf breaking` does the same.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import protobuf from 'protobufjs';

const path = join(import.meta.dirname, 'released.json');

/** All fields and enum values: what determines their bytes, by name. */
function contentsOf(messages) {
  const contents = new Map();
  const visit = (item) => {
    if (item instanceof protobuf.Enum)
      for (const [name, number] of Object.entries(item.values)) {
        const since = item.valuesOptions?.[name]?.['(value_since)'];
        contents.set(`${item.fullName}.${name}`, { shape: `${number}`, parent: item, since });
      }
    for (const field of item.fieldsArray ?? []) {
      const { id, repeated, type, resolvedType, options } = field;
      const shape = `${id} ${repeated ? 'repeated ' : ''}${resolvedType?.fullName ?? type}`;
      const since = options?.['(since)'];
      contents.set(field.fullName, { shape, parent: item, since });
    }
    for (const inner of item.nestedArray ?? []) visit(inner);
  };
  visit(messages.lookup('tuplet.internal'));
  return contents;
}

export function writeReleased(messages, level) {
  const shapes = [...contentsOf(messages)].map(([name, { shape }]) => [name, shape]).sort();
  writeFileSync(
    path,
    `${JSON.stringify({ level, ...Object.fromEntries(shapes) }, undefined, 2)}\n`,
  );
}

/**
 * Returns what is wrong: messages of the last release that have changed, and new parts of them without
 * a level. Before the first release, anything can change.
 */
export function problemsOf(messages, levelMax) {
  if (!existsSync(path)) return [];
  const { level, ...released } = JSON.parse(readFileSync(path, 'utf8'));
  const contents = contentsOf(messages);
  const problems = Object.entries(released)
    .filter(([name, shape]) => contents.get(name)?.shape !== shape)
    .map(
      ([name, shape]) =>
        `${name} was released as "${shape}" and must stay: add a new field instead`,
    );
  const isReleased = ({ fullName }) =>
    Object.keys(released).some((name) => name.startsWith(`${fullName}.`));
  for (const [name, { parent, since = 0 }] of contents) {
    const isFree = parent.options?.['(open)'] || !isReleased(parent);
    if (name in released || isFree || (since > level && since <= levelMax)) continue;
    problems.push(
      `${name} is new: servers of the last release cannot read it. Add the option (since) = ${level + 1}, or (value_since) for a value, and set levelMax in server/src/schema/levels.ts to at least that. server/src/schema/DESIGN.md tells more`,
    );
  }
  return problems;
}
