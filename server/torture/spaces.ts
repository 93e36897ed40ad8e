/** The simulator also has tags that an older version has spread. Here each tag is in one partition. */
import type { TemplateJson } from '../sim/check/values.ts';
import { isPinned as isPinnedIn, type SimSpace } from '../sim/workload.ts';

/** A space of the simulator without its rule. */
export function unspread(space: SimSpace): SimSpace {
  return { ...space, rule: undefined };
}

/** Whether all alternatives of a template name the same tag. */
export function isPinned(template: TemplateJson): boolean {
  return isPinnedIn({ name: '', rule: undefined, like: undefined }, template);
}
