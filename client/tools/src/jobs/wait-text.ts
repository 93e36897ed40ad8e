import type { Wait } from '@tuplet/client';
import { formatTemplate } from '../language/format-template.ts';

/** Says what a job waits for, such as `step parts waits for 3 tuples that match part,17,?int`. */
export function waitText({ name, template, count }: Wait): string {
  if (name === '') return 'a transaction waits until something that it has read changes';
  if (template === undefined) return `step ${name} sleeps`;
  const tuples = count === 1 ? 'a tuple that matches' : `${count} tuples that match`;
  return `step ${name} waits for ${tuples} ${formatTemplate(template)}`;
}
