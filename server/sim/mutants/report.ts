/** Writes the report that lists how each mutant was killed. */

import { type WorldName, worldNames } from '../worlds.ts';
import type { Verdict } from './run.ts';

const titles: Readonly<Record<WorldName, string>> = {
  node: 'One node and its clients',
  raft: 'Raft',
  partition: 'Partitions with several replicas',
  cluster: 'A cluster whose nodes come and go',
  storage: 'Log and snapshots of a node',
};

function cell(text: string): string {
  return text.replaceAll('|', '\\|').replaceAll('<', '&lt;');
}

function rowOf({ mutant, outcome, seed, checker }: Verdict): string {
  const killer = outcome === 'killed' ? `${checker} | ${seed || '–'}` : `${outcome} | `;
  return `| ${cell(mutant.name)} | ${mutant.profile ?? 'any'} | ${killer} |\n`;
}

/** The findings of a run as Markdown, world by world. */
export function tableOf(verdicts: readonly Verdict[]): string {
  const found = worldNames.filter((world) =>
    verdicts.some(({ mutant }) => (mutant.world ?? 'node') === world),
  );
  let text = `# Mutants

This report shows that the simulator finds bugs. Each row is a deliberate mistake in a copy of the build, most of
them known from other systems or papers. *Killed by* names the checker that reported it, and *seed* is a seed of
the simulator that shows it. The correct build passes at the same seed. Seeds shift when the code changes. A row
without a seed was killed by a test: either seeds hardly ever reach that mistake, or the search was cut short with
\`--seconds\` and \`--tests\`. A *profile* is the kind of faults and calls that the
seeds concentrate on.
`;
  for (const world of found) {
    const rows = verdicts.filter(({ mutant }) => (mutant.world ?? 'node') === world);
    const killed = rows.filter(({ outcome }) => outcome === 'killed').length;
    text += `\n## ${titles[world]}\n\n${killed} of ${rows.length} killed.\n\n`;
    text += '| mistake | profile | killed by | seed |\n| --- | --- | --- | ---: |\n';
    text += rows.map(rowOf).join('');
  }
  return text;
}
