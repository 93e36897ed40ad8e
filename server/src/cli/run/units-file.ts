/** Loads the file of `tuplet run`, and the copy of the SDK that this file uses. */
import { createRequire } from 'node:module';
import { basename } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as sdk from '@tuplet/client';

/** An exported function. It starts one or more workers. */
export type UnitFunction = (space: sdk.Space, client: sdk.Client) => unknown;

/** A loaded file. */
export interface UnitsFile {
  readonly units: ReadonlyMap<string, UnitFunction>;
  readonly sdk: typeof sdk;
}

/** Thrown for a file that is valid JavaScript but has no units. Its stack would not help. */
export class UnitError extends Error {}

export const unitExample: string =
  "export const mails = (space) => space.worker(['mail', t.string], send)";

/** Loads the functions with these names, or all without names. Throws what the file throws. */
export async function loadUnits(file: string, names: readonly string[]): Promise<UnitsFile> {
  const imported: object = await import(pathToFileURL(file).href);
  const require = createRequire(file);
  // Node.js also lists ES modules there, but only those that `require` has loaded.
  const commonJs = require.cache[file];
  const exported: unknown = commonJs === undefined ? imported : commonJs.exports;
  const all = new Map(
    Object.entries(
      typeof exported === 'function' ? { default: exported } : Object(exported),
    ).filter((entry): entry is [string, UnitFunction] => typeof entry[1] === 'function'),
  );
  if (all.size === 0)
    throw new UnitError(`${basename(file)} exports no function; write for example: ${unitExample}`);
  const missing = names.find((name) => !all.has(name));
  if (missing !== undefined)
    throw new UnitError(
      `${basename(file)} exports no function "${missing}"; choose from ${[...all.keys()].join(', ')}`,
    );
  return {
    units: new Map([...all].filter(([name]) => names.length === 0 || names.includes(name))),
    sdk: await sdkOf(require),
  };
}

/** A client only accepts the matchers of its own SDK, and the file may have another version than this command. */
async function sdkOf(require: NodeJS.Require): Promise<typeof sdk> {
  const installed = ['tuplet', '@tuplet/client'].flatMap((name) => {
    try {
      return require.resolve(name);
    } catch {
      return [];
    }
  });
  const path = installed.find((each) => each in require.cache) ?? installed.at(-1);
  // Without an SDK in its project, the file uses no matchers.
  return path === undefined ? await import('@tuplet/client') : require(path);
}
