/** Checks a definition as a server would, because `tuplet apply` checks the whole file before it changes anything. */

import { encodeValue, kindNames, toRate } from '@tuplet/proto';
import { Definition, type Kind } from '@tuplet/proto/contract';
import { definitionOf } from '../../edge/codecs/definition-codec.ts';
import { RejectedError } from '../../edge/codecs/rejected.ts';
import type { Definition as Given } from '../language/definitions.ts';

export function definitionProblem(given: Given): string | undefined {
  const { fields = [], key = [], weights = {}, priority = '', rate, ...others } = given;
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
}
