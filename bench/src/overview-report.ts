/** Shows the results of `overview` as a table and as a chart. */
import { median } from './latency.ts';

/** One system with one workload. */
export interface Figure {
  readonly nodes: number;
  readonly workload: string;
  /** For operations a second, more is better. For milliseconds, less is. A ratio has no unit. */
  readonly unit: '/s' | 'ms' | '%' | '';
  readonly system: string;
  /** One for each round. */
  readonly values: readonly number[];
}

/** A Markdown table with the median and the range of each figure. */
export function tableOf(figures: readonly Figure[]): string {
  const systems = [...new Set(figures.map(({ system }) => system))];
  const rows = [...byTitle(figures)].map(([title, own]) => [
    title,
    ...systems.map((name) => {
      const { values } = own.find(({ system }) => system === name) ?? {};
      if (values === undefined) return '';
      const range = `${shown(Math.min(...values))}–${shown(Math.max(...values))}`;
      return `${shown(median(values))} (${range})`;
    }),
  ]);
  const header = ['', ...systems];
  return [header, header.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.join(' | ')} |`)
    .join('\n');
}

/** Sizes in pixels. */
const panel = { width: 440, height: 125, labelWidth: 125, barWidth: 240, rowHeight: 18 };

/** An SVG image with a panel for each row of the table, and a column of panels for each number of nodes. */
export function chartOf(figures: readonly Figure[]): string {
  const sizes = [...new Set(figures.map(({ nodes }) => nodes))];
  const workloads = [...new Set(figures.map(({ workload }) => workload))];
  const panels = [...byTitle(figures)].map(([title, own]) => {
    const { nodes = 0, workload = '' } = own[0] ?? {};
    const x = sizes.indexOf(nodes) * panel.width + 10;
    const y = workloads.indexOf(workload) * panel.height + 20;
    return `<g transform="translate(${x} ${y})">\n${panelOf(title, own)}\n</g>`;
  });
  const size = `${sizes.length * panel.width} ${workloads.length * panel.height + 10}`;
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${size}" font-family="sans-serif" font-size="12">
<rect width="100%" height="100%" fill="white"/>
${panels.join('\n')}
</svg>
`;
}

/** A bar for each median, and a line for its range. */
function panelOf(title: string, figures: readonly Figure[]): string {
  const { labelWidth, barWidth, rowHeight } = panel;
  // One stalled round must not shrink all bars, so its line is cut.
  const most = 1.3 * Math.max(...figures.map(({ values }) => median(values)));
  const widthOf = (value: number): number => Math.ceil(barWidth * Math.min(1, value / most));
  const bars = figures.map(({ system, values }, at) => {
    const [least, high] = [Math.min(...values), Math.max(...values)].map(widthOf);
    const color = system.startsWith('Tuplet') ? '#1565c0' : '#b0b0b0';
    return `<g transform="translate(${labelWidth} ${8 + at * rowHeight})">
<text x="-6" y="11" text-anchor="end">${system}</text>
<rect width="${widthOf(median(values))}" height="14" fill="${color}"/>
<path d="M${least} 7H${high}" stroke="black"/>
<text x="${(high ?? 0) + 6}" y="11">${shown(median(values))}</text>
</g>`;
  });
  const better = figures[0]?.unit === 'ms' ? 'less' : 'more';
  return [`<text font-weight="bold">${title} (${better} is better)</text>`, ...bars].join('\n');
}

function byTitle(figures: readonly Figure[]): Map<string, Figure[]> {
  const groups = new Map<string, Figure[]>();
  for (const figure of figures) {
    const { nodes, workload, unit } = figure;
    const title = `${nodes} node${nodes > 1 ? 's' : ''}: ${workload}${unit === 'ms' || unit === '%' ? ', ' : ''}${unit}`;
    groups.set(title, [...(groups.get(title) ?? []), figure]);
  }
  return groups;
}

/** Two digits, because rounds differ by more than that. */
function shown(value: number): string {
  return value.toLocaleString('en', { maximumSignificantDigits: 2 });
}
