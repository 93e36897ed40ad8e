/**
 * Draws the curves that `npm run bench -- scale --json FILE` has saved. For each load, the last file counts:
 * `node bench/dist/src/scale-chart.js FILE… > bench/results/scale.svg`
 */
import { readFileSync } from 'node:fs';
import type { Sample } from './scale.ts';

const panel = { width: 400, height: 150, left: 50, top: 30, bottom: 40 };
const titles: Readonly<Record<string, string>> = {
  jobs: 'jobs a second in one queue',
  records: 'jobs a second that change their record',
  grid: 'puts and gets a second in one table',
};

function panelOf(kind: string, curve: readonly Sample[]): string {
  const { width, height } = panel;
  const step = 1_000;
  const most = step * Math.ceil(Math.max(...curve.map(({ perSecond }) => perSecond)) / step);
  const [first = 0, last = 1] = [curve[0]?.second, curve.at(-1)?.second];
  const xOf = (second: number): number => Math.round((width * (second - first)) / (last - first));
  const yOf = (perSecond: number): number => Math.round(height * (1 - perSecond / most));
  const parts = [`<text y="-14" font-weight="bold">${titles[kind]}</text>`];
  for (const level of [0, most / 2, most])
    parts.push(
      `<path d="M0 ${yOf(level)}H${width}" stroke="#ddd"/>`,
      `<text x="-6" y="${yOf(level) + 4}" text-anchor="end">${level.toLocaleString('en')}</text>`,
    );
  for (const [at, { nodes, second }] of curve.entries())
    if (nodes % 3 === 0 && nodes !== curve[at - 1]?.nodes)
      parts.push(
        `<path d="M${xOf(second)} 0V${height + 16}" stroke="#aaa"/>`,
        `<text x="${xOf(second) + 4}" y="${height + 16}">${nodes} nodes</text>`,
      );
  const points = curve.map(({ second, perSecond }) => `${xOf(second)},${yOf(perSecond)}`);
  parts.push(
    `<text x="${width}" y="${height + 32}" text-anchor="end">${last - first} seconds</text>`,
    `<polyline points="${points.join(' ')}" fill="none" stroke="#1565c0" stroke-width="2"/>`,
  );
  return parts.join('\n');
}

const saved = process.argv
  .slice(2)
  .map((file) => JSON.parse(readFileSync(file, 'utf8')).scale.result);
const runs: Record<string, { readonly curve: readonly Sample[] }> = Object.assign({}, ...saved);
const outer = {
  width: panel.left + panel.width + 20,
  height: panel.top + panel.height + panel.bottom,
};
const panels = Object.entries(runs).map(
  ([kind, { curve }], at) =>
    `<g transform="translate(${at * outer.width + panel.left} ${panel.top})">\n${panelOf(kind, curve)}\n</g>`,
);
process.stdout.write(
  `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${panels.length * outer.width} ${outer.height}" font-family="sans-serif" font-size="12">
<rect width="100%" height="100%" fill="white"/>
${panels.join('\n')}
</svg>
`,
);
