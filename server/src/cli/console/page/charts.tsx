/** The charts of the page *Overview*. */
import type { JSX } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import type { Series } from '../api.ts';
import { duration, number } from './parts.tsx';

/** Time that a chart shows, in seconds. Less if the series is shorter. */
const shownSeconds = { min: 120, max: 900 };
const height = 110;

interface Line {
  readonly name: string;
  readonly values: readonly (number | null)[];
}

interface ChartProps {
  /** Default: the names of the lines are enough. */
  readonly title?: string;
  readonly times: readonly number[];
  readonly lines: readonly Line[];
  readonly format: (value: number) => string;
}

export function Charts({
  series,
  space,
}: {
  readonly series: Series;
  readonly space: string | undefined;
}): JSX.Element {
  const { times, writtenPerSecond, takenPerSecond, failedPerSecond, ready, oldest } = series;
  return (
    <>
      <h2>
        Last 15 minutes{' '}
        {space !== undefined && (
          <>
            in <bdi>{space}</bdi> <a href="/">show all spaces</a>
          </>
        )}
      </h2>
      <div class="charts">
        <Chart
          times={times}
          lines={[
            { name: 'written/s', values: writtenPerSecond },
            { name: 'taken/s', values: takenPerSecond },
            { name: 'failed/s', values: failedPerSecond },
          ]}
          format={rate}
        />
        <Chart
          title="Ready jobs"
          times={times}
          lines={[{ name: '', values: ready }]}
          format={number}
        />
        <Chart
          title="Oldest ready job"
          times={times}
          lines={[{ name: '', values: oldest }]}
          format={(seconds) => duration(seconds * 1_000)}
        />
      </div>
    </>
  );
}

/** Whole numbers from 10 on. */
export function rate(perSecond: number): string {
  return perSecond === 0 || perSecond >= 10 ? number(Math.round(perSecond)) : perSecond.toFixed(1);
}

/** Shows the values at the pointer, or else the last ones. All charts follow the pointer in one. */
function Chart({ title, times, lines, format }: ChartProps): JSX.Element {
  const figure = useRef<HTMLElement>(null);
  const plot = useRef<uPlot>(null);
  const [pointed, setPointed] = useState<number | null>();
  // `useEffect` would paint the caption alone first, and the page below it would jump.
  useLayoutEffect(() => {
    const parent = figure.current;
    if (parent === null) return;
    const made = new uPlot(optionsOf(parent, lines.length, { format, onPoint: setPointed }));
    plot.current = made;
    parent.append(made.root);
    const resized = new ResizeObserver(() => made.setSize({ width: widthOf(parent), height }));
    resized.observe(parent);
    const dark = matchMedia('(prefers-color-scheme: dark)');
    const redraw = (): void => made.redraw();
    dark.addEventListener('change', redraw);
    return () => {
      dark.removeEventListener('change', redraw);
      resized.disconnect();
      made.destroy();
    };
  }, []);
  useLayoutEffect(() => {
    const values = lines.map((line) => [...line.values]);
    plot.current?.setData([[...times], ...values] as uPlot.AlignedData);
  }, [times]);
  const at = pointed ?? times.length - 1;
  return (
    <figure ref={figure}>
      <figcaption>
        {title !== undefined && <strong>{title}</strong>}
        {lines.map(({ name, values }, line) => (
          <span key={name} class={`line-${line}`}>
            {name} <b>{values[at] == null ? '–' : format(values[at])}</b>
          </span>
        ))}
      </figcaption>
    </figure>
  );
}

function optionsOf(
  parent: HTMLElement,
  lines: number,
  { format, onPoint }: Pick<ChartProps, 'format'> & { onPoint(at: number | null): void },
): uPlot.Options {
  // A canvas knows no CSS variables.
  const colour = (selector: string) => () =>
    getComputedStyle(parent.querySelector(selector) ?? parent).color;
  const line = () => getComputedStyle(parent).borderTopColor;
  const axis = {
    stroke: () => getComputedStyle(parent).color,
    font: '11px system-ui',
    ticks: { show: false },
  };
  return {
    width: widthOf(parent),
    height,
    legend: { show: false },
    cursor: { sync: { key: 'charts' }, drag: { x: false }, points: { size: 5 } },
    scales: {
      x: {
        range: ({ data: [times] }) => {
          const [first = 0, last = 0] = [times[0], times.at(-1)];
          const length = Math.max(shownSeconds.min, Math.min(shownSeconds.max, last - first));
          return [last - length, last];
        },
      },
      y: { range: (_, __, max) => [0, Math.max(1, max * 1.1)] },
    },
    axes: [
      {
        ...axis,
        size: 20,
        grid: { show: false },
        incrs: [60, 120, 300],
        values: (_, times) => times.map(timeOfDay),
      },
      {
        ...axis,
        size: 46,
        space: 30,
        grid: { stroke: line, width: 1 },
        values: (_, values) => values.map(format),
      },
    ],
    series: [
      {},
      ...Array.from({ length: lines }, (_, line) => ({
        stroke: colour(`.line-${line}`),
        width: 1.5,
        points: { show: false },
      })),
    ],
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? null)] },
  };
}

function widthOf(parent: HTMLElement): number {
  return parent.clientWidth - 20;
}

function timeOfDay(seconds: number): string {
  return new Date(seconds * 1_000).toLocaleTimeString('en-GB', { timeStyle: 'short' });
}

const trendSize = { width: 80, height: 16 };

/** A small line without axes. It needs two values. */
export function Trend({ values }: { readonly values: readonly number[] }): JSX.Element {
  const { width, height: high } = trendSize;
  const max = Math.max(1, ...values);
  const points = values.map(
    (value, at) =>
      `${((width * at) / (values.length - 1)).toFixed(1)},${(high - 1 - (value / max) * (high - 2)).toFixed(1)}`,
  );
  return (
    <svg class="trend" viewBox={`0 0 ${width} ${high}`} aria-hidden="true">
      {points.length > 1 && (
        <>
          <polygon points={`0,${high} ${points.join(' ')} ${width},${high}`} />
          <polyline points={points.join(' ')} />
        </>
      )}
    </svg>
  );
}
