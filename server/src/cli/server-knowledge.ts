/** What only a server knows, for commands of the package `tools`. */
import { encodeValue, kindNames, toRate } from '@tuplet/proto';
import { Definition, type Kind } from '@tuplet/proto/contract';
import type { ServerChecks } from '@tuplet/tools/apply/changes';
import { spaceNameProblem, spaceSettingsProblem } from '../core/cluster/space-checks.ts';
import { accessProblem } from '../edge/access/users-and-roles.ts';
import { definitionOf } from '../edge/api/definition-codec.ts';
import { RejectedError } from '../edge/api/rejected.ts';

/** `tuplet apply` checks the whole file before it changes anything. */
export const serverChecks: ServerChecks = {
  space: (name, settings) =>
    (spaceNameProblem(name, 'name') ?? spaceSettingsProblem(settings))?.message,
  definition: ({ fields = [], key = [], weights = {}, priority = '', rate, ...others }) => {
    const message = Definition.encode({
      ...others,
      tags: [encodeValue('tag')],
      fields: fields.map((each) => ({ ...each, kind: kindNames.indexOf(each.kind) as Kind })),
      keyFields: [key].flat().map(String),
      weights: Object.entries(weights).map(([name, weight]) => ({ key: name, weight })),
      priorityField: String(priority),
      rate: { total: toRate(rate?.total), perKey: toRate(rate?.perKey) },
    });
    try {
      definitionOf(Definition.decode(message));
      return undefined;
    } catch (error) {
      if (error instanceof RejectedError) return error.message;
      throw error;
    }
  },
  access: (access) => accessProblem(access)?.message,
};
