/** The page *Tuples*: those of a space, by search, state, age and reason. */
import type { TupleState } from '@tuplet/client';
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Counts, JobOrder, Listed, Order, Sample, Search, TupleVersion } from '../api.ts';
import { ChangeButtons, isRecord, selectionOf } from './changes.tsx';
import { CopyCode } from './copy-code.tsx';
import { go, linkTo } from './page-address.ts';
import {
  Loading,
  number,
  OtherSpaces,
  periodOf,
  Since,
  some,
  stateNames,
  states,
  TemplateField,
  useCall,
} from './parts.tsx';
import { TupleTable } from './tuple-table.tsx';

/** Number of tuples on a page. */
const pageLength = 100;

const orders: Readonly<Record<JobOrder, string>> = {
  oldest: 'oldest first',
  newest: 'newest first',
  failures: 'most failures first',
};

/** Returns the address of this list with some changes, on its first page. */
type Link = (changes: Readonly<Record<string, string | undefined>>) => string;

export function Tuples({
  sample,
  space,
  query,
}: {
  readonly sample: Sample;
  readonly space: string;
  readonly query: URLSearchParams;
}): JSX.Element {
  const search = searchIn(space, query);
  const { q, state, reason, cause, since, from, not } = search;
  const order = orderIn(query);
  const link: Link = (changes) =>
    linkTo('tuples', space, { ...Object.fromEntries(query), page: undefined, ...changes });
  const page = Math.max(1, Number(query.get('page') ?? 1) || 1);
  const listing = {
    search,
    order: order ?? 'oldest',
    from: (page - 1) * pageLength,
    max: pageLength,
  };
  const isFiltered = (reason ?? cause ?? since ?? from ?? not) !== undefined;
  const first = q === '' || isFiltered || order ? undefined : { ...listing, isFirst: true };
  const list = useCall('tuples', listing, sample, first);
  // The first search for a field can take a while, and makes the next ones fast. So count afterwards.
  const listed = list.isPart ? undefined : list.answer;
  const isUncounted = listed !== undefined && !isFiltered && totalOf(listed.counts) === undefined;
  const counted = useCall(
    'counts',
    isUncounted ? { space, template: listed.template } : undefined,
    sample,
  );
  // The numbers that were read with the list come last, so that no tab contradicts it.
  const counts = { ...counted.answer, ...listed?.counts };
  const error = list.error ?? counted.error;
  // All pages of a list share the selection. Another search clears it.
  const at = link({});
  const [selected, setSelected] = useState<{ at: string; chosen: Chosen }>({ at, chosen: none });
  return (
    <>
      <h1>
        Tuples in <bdi>{space}</bdi>
      </h1>
      <TemplateField
        space={space}
        value={q}
        label="Find tuples"
        action="Find"
        words={stateNames}
        // To find the text `dead` instead of the state, users type it in quotes.
        onSearch={(text) =>
          link({
            ...(stateNames.some((each) => each === text) ? { q: '', state: text } : { q: text }),
            // Another tag has other columns.
            ...(typeof order === 'object' && { order: undefined }),
          })
        }
      />
      <Filters query={query} link={link} />
      {error !== undefined && <pre class="error">{error}</pre>}
      {error === undefined && (
        <StateTabs state={state} counts={counts} link={link} isCounting={!listed || !isFiltered} />
      )}
      {list.answer === undefined && error === undefined && <Loading>Searching</Loading>}
      {list.answer !== undefined && (
        <List
          key={at}
          search={search}
          order={listing.order}
          link={link}
          sample={sample}
          listed={list.answer}
          isPart={list.isPart}
          total={Math.max(list.answer.found.length, totalOf(counts, state) ?? 0)}
          chosen={selected.at === at ? selected.chosen : none}
          onChoose={(chosen) => setSelected({ at, chosen })}
          onDone={() => {
            list.reload();
            counted.reload();
          }}
        />
      )}
    </>
  );
}

/** `order=2` sorts by the field at this position, and `order=-2` begins with its highest value. */
function orderIn(query: URLSearchParams): Order | undefined {
  const text = query.get('order') ?? '';
  if (Object.hasOwn(orders, text)) return text as JobOrder;
  return /^-?\d\d?$/.test(text)
    ? { field: Math.abs(Number(text)), descending: text.startsWith('-') }
    : undefined;
}

function searchIn(space: string, query: URLSearchParams): Search {
  return {
    space,
    q: query.get('q') ?? '',
    state: stateNames.find((each) => each === query.get('state')),
    reason: query.get('reason') ?? undefined,
    cause: query.get('cause')?.trim(),
    ...periodOf(query.get('since') ?? ''),
    not: query.get('not') ?? undefined,
  };
}

function Filters({
  query,
  link,
}: {
  readonly query: URLSearchParams;
  readonly link: Link;
}): JSX.Element {
  const cause = query.get('cause');
  const field = (name: string, label: string): JSX.Element => (
    <label>
      {label}{' '}
      <input
        key={query.get(name)}
        type="search"
        defaultValue={query.get(name) ?? ''}
        autocomplete="off"
        onChange={({ currentTarget }) => go(link({ [name]: currentTarget.value.trim() }))}
      />
    </label>
  );
  const order = orderIn(query);
  const isSet =
    ['since', 'reason', 'cause', 'not'].some((name) => query.has(name)) ||
    typeof order === 'string';
  return (
    <details class="filters" open={isSet}>
      <summary>Filter and sort</summary>
      <div>
        <Since
          label="Written or failed"
          period={query.get('since') ?? ''}
          onChange={(since) => go(link({ since }))}
        />
        {cause === null ? (
          field('reason', 'Reason contains')
        ) : (
          <span>
            Reason <bdi class="failure">{cause}</bdi>{' '}
            <a href={link({ cause: '' })}>show all reasons</a>
          </span>
        )}
        {field('not', 'Not')}
        <label>
          Order{' '}
          <select
            value={query.get('order') ?? 'oldest'}
            onChange={({ currentTarget }) => go(link({ order: currentTarget.value }))}
          >
            {typeof order === 'object' && (
              <option value={query.get('order') ?? ''}>by a column</option>
            )}
            {Object.entries(orders).map(([value, text]) => (
              <option key={value} value={value}>
                {text}
              </option>
            ))}
          </select>
        </label>
      </div>
    </details>
  );
}

/** The ids of the selected tuples, or all that match. */
type Chosen = ReadonlySet<number> | 'all';
const none: Chosen = new Set();

/** The number of tuples in one state or in all. Undefined if it is not known. */
function totalOf(counts: Partial<Counts>, state?: TupleState): number | undefined {
  if (state !== undefined) return counts[state];
  const sum = stateNames.reduce((before, each) => before + (counts[each] ?? Number.NaN), 0);
  return Number.isNaN(sum) ? undefined : sum;
}

function StateTabs({
  state,
  counts,
  link,
  isCounting,
}: {
  readonly state: TupleState | undefined;
  readonly counts: Partial<Counts>;
  readonly link: Link;
  /** Whether the missing counts will come. */
  readonly isCounting: boolean;
}): JSX.Element {
  // Tuples are rarely in this state, and only for a moment.
  const shown = stateNames.filter((each) => each !== 'handed' || (counts.handed ?? 0) > 0);
  return (
    <nav class="tabs" aria-label="States">
      {[undefined, ...shown].map((each) => {
        const count = totalOf(counts, each);
        return (
          <a
            key={each ?? 'all'}
            href={link({ state: each })}
            aria-current={each === state}
            title={each && states[each]}
            class={count === 0 ? 'none' : each}
          >
            {each ?? 'all'} <b>{count === undefined ? isCounting && '…' : number(count)}</b>
          </a>
        );
      })}
    </nav>
  );
}

interface ListProps {
  readonly search: Search;
  readonly order: Order;
  readonly link: Link;
  readonly listed: Listed;
  /** Whether it only contains the oldest match, and the search for others continues. */
  readonly isPart: boolean;
  /** The number of all matches, as far as it is known. */
  readonly total: number;
  readonly sample: Sample;
  readonly chosen: Chosen;
  readonly onChoose: (chosen: Chosen) => void;
  /** Called when tuples were changed. */
  readonly onDone: () => void;
}

function List(props: ListProps): JSX.Element {
  const { sample, search, listed, total, chosen, onChoose, onDone } = props;
  const { space, state } = search;
  const { found, shown, template, table } = listed;
  const { isReadOnly } = sample;
  const [isChanged, setChanged] = useState(false);
  const isChosen = ({ id }: TupleVersion): boolean => chosen === 'all' || chosen.has(id);
  const picked = found.filter(isChosen);
  const areAllShown = shown.length > 0 && shown.every(isChosen);
  const ids = chosen === 'all' || picked.length === 0 ? undefined : picked.map(({ id }) => id);
  const copy = <CopyCode wanted={{ search, ...(ids && { ids }) }} />;
  const [only] = picked.length === 1 ? picked : [];
  const its = shown.find(({ id }) => id === only?.id)?.template ?? template;
  const toggle = (some: readonly TupleVersion[], isOn: boolean): void => {
    const ids = new Set(picked.map(({ id }) => id));
    for (const { id } of some) isOn ? ids.add(id) : ids.delete(id);
    onChoose(ids);
  };
  return (
    <>
      {table && <code class="definition">{table.command}</code>}
      <div class="bar">
        {isReadOnly ? (
          copy
        ) : (
          <ChangeButtons
            space={space}
            selection={chosen === 'all' ? { search } : selectionOf(picked)}
            shown={shown.filter(isChosen)}
            areRecords={shown.length > 0 && shown.every((each) => isRecord(sample, space, each))}
            isMore={chosen === 'all' && listed.scanned !== undefined}
            count={chosen === 'all' ? total : picked.length}
            all={
              search.q !== '' && picked.length === 0 && total > 1 && !props.isPart
                ? { count: total, select: () => onChoose('all') }
                : undefined
            }
            noun={table ? 'tuple' : 'job'}
            state={state}
            link={only && linkTo('tuples', space, { template: its }, only.id)}
            onDone={() => {
              onChoose(none);
              setChanged(true);
              onDone();
            }}
          >
            {copy}
            {picked.length === 0 && found.length > 0 && (
              <span class="hint">Select tuples to change them</span>
            )}
            {picked.length > 0 && (
              <span>
                {some(chosen === 'all' ? total : picked.length, 'tuple')} selected{' '}
                {chosen !== 'all' && areAllShown && picked.length < total && (
                  <button type="button" class="quiet" onClick={() => onChoose('all')}>
                    Select all {number(total)}
                  </button>
                )}
              </span>
            )}
          </ChangeButtons>
        )}
      </div>
      {found.length === 0 && isChanged && (
        <p class="empty">No {state} tuple is left in this list.</p>
      )}
      {found.length === 0 && !isChanged && (
        <Nothing sample={sample} search={search} listed={listed} />
      )}
      {found.length > 0 && (
        <>
          <TupleTable
            space={space}
            shown={shown}
            columns={table && { table, order: props.order, link: (order) => props.link({ order }) }}
            choice={isReadOnly ? undefined : { isChosen, toggle }}
          />
          {props.isPart ? <Loading>Searching for others</Loading> : <Pages {...props} />}
        </>
      )}
      {listed.scanned !== undefined && (
        <p class="hint">
          Only the first {number(listed.scanned)} matches were filtered and sorted. To reach the
          others, choose a state or a narrower search.
        </p>
      )}
    </>
  );
}

function Nothing({
  sample,
  search: { space, q, state },
  listed: { template },
}: Pick<ListProps, 'sample' | 'search' | 'listed'>): JSX.Element {
  const load = sample.spaces.find(({ name }) => name === space);
  const isEmpty = load === undefined ? q === '' : totalOf(load) === 0;
  const what = state === undefined ? 'tuple' : `${state} tuple`;
  return (
    <div class="empty">
      {isEmpty ? `${space} is empty.` : `No ${what} matches in ${space}.`}
      {q === '' ? (
        <OtherSpaces
          sample={sample}
          space={space}
          countIn={(other) => totalOf({ ...other, ready: other.ready + other.records }, state) ?? 0}
          linkTo={(name) => linkTo('tuples', name, { state })}
        />
      ) : (
        <p>
          <a href={linkTo('search', space, { q })}>Search all spaces and finished jobs</a>
          {!isEmpty && (
            <>
              , or <a href={linkTo('why', space, { template })}>see which field differs</a>
            </>
          )}
          .
        </p>
      )}
      {isEmpty && q === '' && (
        <p>
          To write a tuple, run <code>tuplet write --space {space} 'job,42'</code>
        </p>
      )}
    </div>
  );
}

function Pages({ link, listed, total }: ListProps): JSX.Element {
  const { found, from, shown } = listed;
  const page = from / pageLength + 1;
  const linkOf = (to: number): string => link({ page: to === 1 ? undefined : String(to) });
  return (
    <nav class="pages" aria-label="Other tuples">
      {page > 1 && (
        <a href={linkOf(page - 1)} data-key="p" data-does="previous page">
          Previous
        </a>
      )}
      {from + shown.length < found.length && (
        <a href={linkOf(page + 1)} data-key="n" data-does="next page">
          Next
        </a>
      )}
      <span>
        {number(from + 1)}–{number(from + shown.length)} of {number(total)}
        {found.length < total &&
          `. Only ${number(found.length)} of them can be shown: to find others, use a narrower search`}
      </span>
    </nav>
  );
}
