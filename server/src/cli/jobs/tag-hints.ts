/** Finds misspelled tags in a typed template, and in the templates of idle workers. */
import { type Client, type Template, t } from '@tuplet/client';
import { similarTags, similarUnclaimedTag, tagHint, templateBytes } from '@tuplet/client/internal';
import { say } from '../terminal/terminal.ts';
import { patternsOf, tagsIn } from './explain-mismatch.ts';
import { tagTest } from './held-back.ts';
import { idleWorkers } from './kinds.ts';
import { ifUnanswered } from './why-jobs-wait.ts';

/**
 * Prints hints for a space, or for all. Names only the workers that miss tuples of the template. Servers list tags
 * only for users with the rights to observe and to read, so other users get no hints.
 */
export async function sayTagHints(
  { admin }: Client,
  only: string | undefined,
  template: Template = [t.rest],
): Promise<void> {
  const asked = admin.describeCluster({ withSpaces: true, withWaiting: true, timeoutMs: 2_000 });
  const cluster = await asked.catch(ifUnanswered(undefined));
  if (cluster === undefined) return;
  const workers = idleWorkers(cluster);
  for (const { name: space, tags: loads } of cluster.spaces) {
    if (only !== undefined && space !== only) continue;
    for (const tag of tagsIn(patternsOf(templateBytes(template)))) {
      const [meant] = similarTags(tag, loads);
      if (meant === undefined) continue;
      const [typed, other] = [tag, meant.tag].map((each) => JSON.stringify(each));
      say(`tuplet: no tuple in space ${space} has the tag ${typed}; did you mean ${other}?`);
    }
    const here = workers.filter((each) => each.space === space);
    // One line for each tag, however many workers wait for it.
    const names = new Map(
      here.flatMap(({ name, tags }) => tags.map((tag) => [tag, name] as const)),
    );
    for (const [tag, name] of names) {
      const meant = similarUnclaimedTag(tag, loads);
      if (meant !== undefined && tagTest(template)(meant))
        say(`tuplet: ${tagHint(name, space, tag, meant)}`);
    }
  }
}
