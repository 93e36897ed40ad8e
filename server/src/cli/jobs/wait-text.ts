import type { Wait } from '@tuplet/client/internal';
import { formatTemplate } from '../language/format-template.ts';

/** Says what a job waits for, such as `step parts waits for 3 tuples that match part,17,?int`. */
export function waitText({ name, template, count }: Wait): string {
  const who = name === '' ? 'a transaction' : `step ${name}`;
  if (template === undefined)
    return name === '' ? `${who} waits for a change of what it has read` : `${who} sleeps`;
  const tuples = count === 1 ? 'a tuple that matches' : `${count} tuples that match`;
  return `${who} waits for ${tuples} ${formatTemplate(template)}`;
}
