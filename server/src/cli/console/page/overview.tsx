/** The page *Overview*: problems, stuck work, kinds of jobs, charts and spaces. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Sample, ShownNode } from '../api.ts';
import { Charts, rate, Trend } from './charts.tsx';
import { Kinds, Records, searchFor } from './kinds.tsx';
import { linkTo } from './page-address.ts';
import { Count, deadIn, Loading, some, states, useCall, useRows } from './parts.tsx';

/** Only the user knows whether a job waits for too long, so "No problems" could be wrong while any job waits. */
function Calm({ spaces }: Pick<Sample, 'spaces'>): JSX.Element {
  const [most] = spaces.toSorted((one, other) => other.waiting - one.waiting);
  if (!most?.waiting) return <span class="fine">No problems</span>;
  const jobs = some(most.waiting, 'waiting job');
  return <a href={linkTo('shared', most.name)}>{`${jobs} in ${most.name}`}</a>;
}

export function Overview({
  sample,
  space,
}: {
  readonly sample: Sample;
  /** That of the charts. Undefined: all. */
  readonly space: string | undefined;
}): JSX.Element {
  const { isLoading, problems, hints, nodes, stuck } = sample;
  const dead = deadIn(sample);
  const { answer } = useCall('series', { space }, sample);
  return (
    <>
      <h1>Overview</h1>
      {isLoading && <Loading>Asking the nodes</Loading>}
      {problems.length + stuck.length + dead > 0 && (
        <ul class="problems">
          {problems.map(({ message, fix }) => (
            <li key={message}>
              <strong>{message}</strong>
              <p>{fix}</p>
            </li>
          ))}
          {stuck.map(({ space: name, tag, id, message, fix, wanted }) => (
            <li key={`${name} ${wanted ?? tag}`} class="stuck">
              <strong>{message}</strong>
              <p>
                {fix}{' '}
                {wanted !== undefined ? (
                  <a href={linkTo('shared', name, { template: wanted })}>Show the queue</a>
                ) : id === undefined ? (
                  <a href={linkTo('tuples', name, { q: searchFor(tag), state: 'ready' })}>
                    Show the jobs
                  </a>
                ) : (
                  <a href={linkTo('tuples', name, { template: searchFor(tag) }, id)}>
                    Show the oldest job
                  </a>
                )}
              </p>
            </li>
          ))}
          {dead > 0 && (
            <li>
              <strong>{some(dead, 'job')} failed for good</strong>
              <p>
                <a href={linkTo('failures')}>Show the reasons</a>
              </p>
            </li>
          )}
        </ul>
      )}
      {hints.map((hint) => (
        <p key={hint} class="hint">
          {hint}
        </p>
      ))}
      <p class="nodes">
        {nodes.length > 0 && problems.length + stuck.length + dead === 0 && (
          <Calm spaces={sample.spaces} />
        )}
        <Nodes nodes={nodes} />
      </p>
      <Kinds sample={sample} />
      <Records sample={sample} />
      <Conflicts sample={sample} />
      {answer !== undefined && answer.series.times.length > 0 && (
        <Charts series={answer.series} space={space} />
      )}
      {(!isLoading || sample.spaces.length > 0) && (
        <Spaces sample={sample} trends={answer?.trends ?? {}} />
      )}
    </>
  );
}

function Conflicts({ sample }: { readonly sample: Sample }): JSX.Element | null {
  const records = sample.spaces.flatMap(({ name, contended }) =>
    contended.map((each) => ({ ...each, space: name })),
  );
  if (records.length === 0) return null;
  return (
    <p class="records">
      <span class="hint">Records that make transactions run again:</span>{' '}
      {records.map(({ space, record, conflicts }) => (
        <span key={`${space} ${record}`} class="count">
          <bdi>{record}</bdi> in {space} ({some(conflicts, 'conflict')})
        </span>
      ))}
    </p>
  );
}

function Nodes({ nodes }: { readonly nodes: readonly ShownNode[] }): JSX.Element {
  return (
    <>
      {nodes.map(({ name, isReachable, medians, state, calls }) => (
        <a key={name} href={linkTo('cluster')} title="99% of its calls took at most this long">
          <span class={`state ${isReachable ? 'claimed' : 'dead'}`}>{name}</span>{' '}
          {medians.some(({ isSlow }) => isSlow) ? (
            <mark>slow</mark>
          ) : (
            <span class="none">{isReachable ? calls : state}</span>
          )}
        </a>
      ))}
    </>
  );
}

/** In the order of `tuplet top`. */
const otherStates = ['claimed', 'waiting', 'dead', 'delayed'] as const;

function Spaces({
  sample: { spaces },
  trends,
}: {
  readonly sample: Sample;
  readonly trends: Readonly<Record<string, readonly number[]>>;
}): JSX.Element {
  const [wanted, setWanted] = useState('');
  // Not the busiest first, because the rows would jump.
  const shown = useRows(
    spaces
      .filter(({ name }) => name.includes(wanted))
      .toSorted((one, other) => (one.name < other.name ? -1 : 1)),
  );
  return (
    <>
      <h2>Spaces</h2>
      {spaces.length > 10 && (
        <input
          type="search"
          aria-label="Filter spaces"
          placeholder="Filter spaces"
          data-key="f"
          data-does="filter spaces"
          onInput={({ currentTarget }) => setWanted(currentTarget.value)}
        />
      )}
      <div class="table cards">
        <table class="numbers">
          <thead>
            <tr>
              <th scope="col">Space</th>
              <th scope="col" title="Ready jobs in the last 15 minutes">
                trend
              </th>
              <th scope="col">ready</th>
              <th scope="col" title="Calls of workers and other programs that wait for a tuple">
                idle workers
              </th>
              {otherStates.map((state) => (
                <th key={state} scope="col" title={states[state]}>
                  {state}
                </th>
              ))}
              <th scope="col" title="Ready jobs that the order or a limit of their tag holds back">
                queued
              </th>
              <th scope="col" title="Ready tuples with a unique key that are no jobs">
                records
              </th>
              <th scope="col">written/s</th>
              <th scope="col">taken/s</th>
              <th scope="col">failed/s</th>
            </tr>
          </thead>
          <tbody>
            {shown.map((load) => (
              <tr key={load.name}>
                <th scope="row">
                  <a data-row href={linkTo('tuples', load.name)}>
                    {load.name}
                  </a>
                </th>
                <td class="wide">
                  <a
                    href={`/?space=${encodeURIComponent(load.name)}`}
                    aria-label={`Charts of ${load.name}`}
                  >
                    <Trend values={trends[load.name] ?? []} />
                  </a>
                </td>
                <Count
                  label="ready"
                  count={load.ready}
                  link={linkTo('tuples', load.name, { state: 'ready' })}
                />
                <Count
                  label="idle workers"
                  count={load.waitingCalls}
                  link={linkTo('why', load.name)}
                />
                {otherStates.map((state) => (
                  <Count
                    key={state}
                    label={state}
                    name={state}
                    count={load[state]}
                    link={linkTo('tuples', load.name, { state })}
                  />
                ))}
                <Count
                  label="queued"
                  count={load.queued}
                  link={linkTo('tuples', load.name, { state: 'ready' })}
                />
                <Count label="records" count={load.records} link={linkTo('tuples', load.name)} />
                <Rate label="written/s" perSecond={load.perSecond?.writes} />
                <Rate label="taken/s" perSecond={load.perSecond?.takes} />
                <Rate label="failed/s" perSecond={load.perSecond?.failures} />
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {shown.length === 0 && (
        <p class="empty">
          {spaces.length === 0
            ? 'No space that you can observe. Ask an administrator for the right to observe.'
            : `No space has “${wanted}” in its name.`}
        </p>
      )}
    </>
  );
}

function Rate({
  label,
  perSecond,
}: {
  readonly label: string;
  readonly perSecond: number | undefined;
}): JSX.Element {
  if (perSecond === undefined) return <td class="none">–</td>;
  return (
    <td data-label={label} class={perSecond === 0 ? 'none' : ''}>
      {rate(perSecond)}
    </td>
  );
}
