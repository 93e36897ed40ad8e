/** The page docs/reference/sdk-features.md, from the cases of the conformance suite. */
import { features } from '../test/conformance/features.ts';
import { languages } from '../test/conformance/languages.ts';
import { cell, row, tableHead } from './markdown.ts';

const head = `# Features of the SDKs

The SDKs for [TypeScript](../../client/README.md), [Python](../../client/python/README.md) and
[Java](../../client/java/README.md) all have these features. The names are those of TypeScript: the other languages
use the same words, with their own spelling and type for durations. Their pages list additional calls, which differ:
for example, only TypeScript has \`readEach\` and the administration of a cluster, and Python has no views.

Each sentence is a case of the [conformance suite](../../client/conformance/README.md), which runs all cases in all
languages. This page is generated from it by \`npm run docs\`.
`;

/** Writes the page. */
export function sdksPage(): string {
  const names = languages.map(({ name }) => name);
  const rows = Object.entries(features).map(([feature, cases]) =>
    row(feature, ...names.map(() => '✓'), Object.keys(cases).map(cell).join('<br>')),
  );
  return [head, ...tableHead('feature', ...names, 'cases'), ...rows, ''].join('\n');
}
