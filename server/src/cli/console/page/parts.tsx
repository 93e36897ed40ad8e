/** Small parts that several pages use, such as the age and the state of a tuple. */
import type { TupleState } from '@tuplet/client';
import type { JSX } from 'preact';
import { useCallback, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { RatedLoad } from '../../cluster-status/rates.ts';
import type { ConsoleCalls, Counts, Known, Sample, Search, ShownTuple } from '../api.ts';
import { completionsOf } from '../completions.ts';
import { go, linkTo } from './page-address.ts';
import { call } from './server-calls.ts';

/** The states in the order in which a tuple can reach them, each with what it means. */
export const states: Readonly<Record<TupleState, string>> = {
  ready: 'can be taken, when the order and the limits of its tag allow it',
  claimed: 'a worker has it',
  waiting: 'waits for tuples',
  delayed: 'becomes ready later',
  dead: 'has failed too often or for good',
  handed: 'taken, but not yet acknowledged',
};
export const stateNames = Object.keys(states) as readonly TupleState[];

const units = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
] as const;

/** Formats a duration with its largest unit, such as `3 min`. */
export function duration(ms: number): string {
  const [unit, size] = units.find(([, length]) => ms >= length) ?? ['s', 1_000];
  return `${Math.max(0, Math.floor(ms / size))} ${unit}`;
}

/** A time relative to now, with the exact one as its title. */
export function Time({ ms }: { readonly ms: number | undefined }): JSX.Element {
  if (ms === undefined) return <span class="none">–</span>;
  const leftMs = ms - Date.now();
  const date = new Date(ms);
  return (
    <time dateTime={date.toISOString()} title={exactly.format(date)}>
      {leftMs > 0 ? `in ${duration(leftMs)}` : `${duration(-leftMs)} ago`}
    </time>
  );
}

/** Created only once, because that takes much longer than formatting a value. */
const exactly = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'long' });
const grouped = new Intl.NumberFormat('en-US');

export function number(count: number): string {
  return grouped.format(count);
}

/** Such as `1 tuple` or `3 tuples`. */
export function some(count: number, what: string): string {
  return `${number(count)} ${what}${count === 1 ? '' : 's'}`;
}

/** A tuple as it is typed. Each field is isolated, so that right-to-left text keeps its place. */
export function Fields({
  fields,
  differs = [],
}: {
  readonly fields: readonly string[];
  readonly differs?: readonly number[] | undefined;
}): JSX.Element {
  return (
    <code>
      {fields.map((field, at) => {
        const Field = differs.includes(at) ? 'mark' : 'span';
        return (
          <span key={at}>
            <bdi>
              <Field>{field}</Field>
            </bdi>
            {at < fields.length - 1 && ','}
          </span>
        );
      })}
    </code>
  );
}

export function State({ state }: { readonly state: TupleState }): JSX.Element {
  return (
    <span class={`state ${state}`} title={states[state]}>
      {state}
    </span>
  );
}

/** What is known about the present state of a tuple, and about its failures. */
export function Details({ tuple }: { readonly tuple: ShownTuple }): JSX.Element {
  const { state, worker, claimedMs, dueMs, errors, crashes, reasons } = tuple;
  const failures = [
    ...(errors > 0 ? [some(errors, 'error')] : []),
    ...(crashes > 0 ? [crashes === 1 ? '1 crash' : `${number(crashes)} crashes`] : []),
  ].join(', ');
  return (
    <>
      {tuple.ending !== undefined && (
        <span>
          <bdi>{tuple.ending}</bdi>{' '}
        </span>
      )}
      {state === 'claimed' && (
        <span>
          by <bdi>{worker}</bdi>, <Time ms={claimedMs} />{' '}
        </span>
      )}
      {state === 'delayed' && (
        <span>
          ready <Time ms={dueMs} />{' '}
        </span>
      )}
      {state === 'waiting' && (
        <span>
          <bdi>{tuple.wait}</bdi>{' '}
        </span>
      )}
      {state === 'waiting' && dueMs !== undefined && (
        <span>
          times out <Time ms={dueMs} />{' '}
        </span>
      )}
      {failures !== '' && (
        <span class="failure">
          {failures}: <bdi>{reasons.at(-1)}</bdi>
        </span>
      )}
    </>
  );
}

/** Links to the tuples of a space in each state. States without tuples are left out. */
export function StateLinks({
  space,
  template,
  counts,
}: {
  readonly space: string;
  readonly template: string;
  readonly counts: Counts;
}): JSX.Element {
  return (
    <>
      {stateNames
        .filter((state) => counts[state] > 0)
        .map((state) => (
          <a key={state} class="count" href={linkTo('tuples', space, { q: template, state })}>
            {number(counts[state])} <State state={state} />
          </a>
        ))}
    </>
  );
}

/** The field for a template. Its value is a part of the address. */
export function TemplateField({
  space,
  value,
  label,
  action,
  words,
  onSearch,
}: {
  readonly space: string;
  readonly value: string;
  readonly label: string;
  /** The text of the button. */
  readonly action: string;
  /** Words that the field completes in addition to templates. */
  readonly words?: readonly string[];
  /** Returns the address for a text. */
  readonly onSearch: (text: string) => string | Promise<string>;
}): JSX.Element {
  const field = useRef<HTMLInputElement>(null);
  const [options, setOptions] = useState<readonly string[]>([]);
  const complete = async (): Promise<void> => {
    const known = await knownIn(space);
    const text = field.current?.value ?? '';
    const fitting = words?.filter((word) => text !== '' && word.startsWith(text)) ?? [];
    setOptions([...fitting, ...completionsOf(text, known)]);
  };
  const search = async (): Promise<void> => go(await onSearch(field.current?.value.trim() ?? ''));
  return (
    <form
      class="search"
      onSubmit={(event) => {
        event.preventDefault();
        void search();
      }}
    >
      <input
        ref={field}
        // A new address shows its own template.
        key={value}
        type="search"
        defaultValue={value}
        aria-label={label}
        placeholder={`${label}, such as ${words === undefined ? '' : '4711 or '}order,4711,...`}
        autocomplete="off"
        spellcheck={false}
        list="known"
        data-key="f"
        data-does={label.toLowerCase()}
        onFocus={() => void complete()}
        onInput={() => void complete()}
      />
      <datalist id="known">
        {options.map((option) => (
          <option key={option} value={option} />
        ))}
      </datalist>
      <button type="submit">{action}</button>
      <p class="hint">
        <code>*</code> any, <code>?int</code> a kind, <code>&gt;=2</code> <code>1..9</code> ranges,{' '}
        <code>^pre</code> prefix, <code>a|b</code> one of, <code>contains[a]</code> a list with a,{' '}
        <code>...</code> more fields
      </p>
    </form>
  );
}

const periods: Readonly<Record<string, readonly [text: string, ms?: number]>> = {
  '': ['at any time'],
  '1h': ['in the last hour', 3_600_000],
  today: ['today'],
  '24h': ['in the last 24 hours', 86_400_000],
  '7d': ['in the last 7 days', 604_800_000],
};

/** When this day began, in Unix ms. */
export function midnightMs(): number {
  return new Date().setHours(0, 0, 0, 0);
}

/** The filter for a period. It stays the same all day, so that pages do not ask again and again. */
export function periodOf(period: string): Pick<Search, 'since' | 'from'> {
  if (period === 'today') return { from: midnightMs() };
  return { since: Object.hasOwn(periods, period) ? periods[period]?.[1] : undefined };
}

/** Chooses within which period the jobs were written or have failed. */
export function Since({
  label,
  period,
  onChange,
}: {
  readonly label: string;
  readonly period: string;
  readonly onChange: (period: string) => void;
}): JSX.Element {
  return (
    <label>
      {label}{' '}
      <select value={period} onChange={({ currentTarget }) => onChange(currentTarget.value)}>
        {Object.entries(periods).map(([value, [text]]) => (
          <option key={value} value={value}>
            {text}
          </option>
        ))}
      </select>
    </label>
  );
}

/** Names the spaces that a call has left out. */
export function Skipped({
  spaces = [],
}: {
  readonly spaces: readonly string[] | undefined;
}): JSX.Element | null {
  if (spaces.length === 0) return null;
  const more =
    spaces.length > othersShown ? ` and ${some(spaces.length - othersShown, 'more space')}` : '';
  return <p class="hint">Not searched: {spaces.slice(0, othersShown).join(', ') + more}.</p>;
}

/** A cell with a number that is a link. `label` names it on a phone. */
export function Count({
  label,
  name = '',
  count,
  link,
}: {
  readonly label: string;
  /** The class of the cell. */
  readonly name?: string;
  readonly count: number;
  readonly link: string;
}): JSX.Element {
  // Most of the thousands of cells contain 0. Without a link, the page draws faster.
  if (count === 0) return <td class="none">0</td>;
  return (
    <td class={name} data-label={label}>
      <a href={link}>{number(count)}</a>
    </td>
  );
}

/** The number of dead tuples in all spaces. */
export function deadIn({ spaces }: Sample): number {
  return spaces.reduce((sum, { dead }) => sum + dead, 0);
}

/** Links to the other spaces with such tuples, those with the most first. */
export function OtherSpaces({
  sample,
  space,
  countIn,
  linkTo: linkOf,
}: {
  readonly sample: Sample;
  readonly space: string;
  /** Returns the number of such tuples or calls. */
  readonly countIn: (load: RatedLoad) => number;
  readonly linkTo: (space: string) => string;
}): JSX.Element | null {
  const others = sample.spaces
    .filter((load) => load.name !== space && countIn(load) > 0)
    .toSorted((one, other) => countIn(other) - countIn(one));
  if (others.length === 0) return null;
  return (
    <p>
      Look in{' '}
      {others.slice(0, othersShown).map((load) => (
        <a key={load.name} class="count" href={linkOf(load.name)}>
          {load.name} ({number(countIn(load))})
        </a>
      ))}
    </p>
  );
}

const othersShown = 10;

function knownIn(space: string): Promise<Known> {
  // Users without the right to read get the error when they search.
  return call('known', { space }).catch(() => ({ shapes: [], kinds: [] }));
}

/** Minimum time between two updates of an open list whose space changes, in ms. */
const refreshMs = 4_000;
/** If an answer is slow, the next update waits this many times as long as the answer took. */
const refreshShare = 20;

interface Loaded<Answer> {
  readonly answer: Answer | undefined;
  /** Whether this is the answer to `sooner`, and the other one is still to come. */
  readonly isPart: boolean;
  readonly error: string | undefined;
  /** Asks again. */
  readonly reload: () => void;
}

/** Calls the server, and again when the tuples of the space or the charts have changed. */
export function useCall<Name extends Exclude<keyof ConsoleCalls, 'change' | 'changeSchedule'>>(
  name: Name,
  /** Undefined: not yet. */
  args: Parameters<ConsoleCalls[Name]>[0] | undefined,
  sample: Sample,
  /** Arguments for a part of the answer that arrives sooner. It is shown first. */
  sooner?: Parameters<ConsoleCalls[Name]>[0],
): Loaded<Awaited<ReturnType<ConsoleCalls[Name]>>> {
  type Answer = Awaited<ReturnType<ConsoleCalls[Name]>>;
  const [found, setFound] = useState<Found<Answer>>();
  const [turn, setTurn] = useState(0);
  const tookMs = useRef(0);
  const wanted = JSON.stringify(args);
  const named: { readonly space?: string | undefined } =
    args !== undefined && 'search' in args ? args.search : (args ?? {});
  const spaceChanges = useChanges(
    loadText(name, sample, named.space),
    tookMs.current * refreshShare,
  );
  const changes = name === 'series' ? sample.points : spaceChanges;
  // `wanted` stands for the arguments. `useEffect` would call the server only after the page is painted.
  useLayoutEffect(() => {
    if (args === undefined) return;
    let isCurrent = true;
    const beganMs = performance.now();
    const show = (result: Omit<Found<Answer>, 'for'>): void => {
      tookMs.current = performance.now() - beganMs;
      if (isCurrent) setFound({ for: wanted, ...result });
    };
    const ask = async (): Promise<void> => {
      if (sooner !== undefined && found?.for !== wanted)
        show({ answer: await call(name, sooner), isPart: true });
      if (isCurrent) show({ answer: await call(name, args), isPart: false });
    };
    ask().catch(({ message }: Error) => show({ error: message, isPart: false }));
    return () => {
      isCurrent = false;
    };
  }, [name, wanted, changes, turn]);
  const reload = useCallback(() => setTurn((count) => count + 1), []);
  // Never show the tuples of another address.
  const {
    answer,
    error,
    isPart = false,
  } = found !== undefined && found.for === wanted ? found : {};
  return { answer, error, isPart, reload };
}

interface Found<Answer> {
  /** The arguments as JSON. */
  readonly for: string;
  readonly answer?: Answer;
  readonly error?: string;
  readonly isPart: boolean;
}

/** A text that changes when the answer to a call may have changed. */
function loadText(name: keyof ConsoleCalls, sample: Sample, space: string | undefined): string {
  if (name === 'failures') return String(sample.spaces.map(({ dead, failed }) => dead + failed));
  // A search in all spaces is too expensive to repeat.
  if (name === 'search' || name === 'ended') return '';
  const load = sample.spaces.find((each) => each.name === space);
  if (load === undefined) return '';
  const { ready, claimed, delayed, dead, written, taken, failed, waiting, waitingCalls, records } =
    load;
  return String([
    ready,
    claimed,
    delayed,
    dead,
    written,
    taken,
    failed,
    waiting,
    waitingCalls,
    records,
  ]);
}

/** A number that grows some time after the text has changed. */
function useChanges(text: string, pauseMs: number): number {
  const seen = useRef({ text: '', atMs: 0, changes: 0 });
  const { text: before, atMs, changes } = seen.current;
  if (text === '') return changes;
  const isDue = Date.now() - atMs >= Math.max(refreshMs, pauseMs);
  if (text !== before && isDue)
    seen.current = { text, atMs: Date.now(), changes: before === '' ? changes : changes + 1 };
  return seen.current.changes;
}

/** Number of rows that fit on a large screen. */
const firstRows = 25;
/** After this time, the others follow, in ms. */
const othersMs = 100;

/** The first rows of a new table, and a moment later all of them, so that people see them sooner. */
export function useRows<Row>(rows: readonly Row[]): readonly Row[] {
  const [areAllDue, setAllDue] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setAllDue(true), othersMs);
    return () => clearTimeout(timer);
  }, []);
  return areAllDue ? rows : rows.slice(0, firstRows);
}

/** Appears only if there is something to wait for. */
export function Loading({ children }: { readonly children: string }): JSX.Element {
  return (
    <p class="hint loading" role="status">
      {children}…
    </p>
  );
}
