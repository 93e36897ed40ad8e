/** The tables of the page *Overview* with a row for each kind of job or record. */
import type { JSX } from 'preact';
import type { Kind } from '../../jobs/kinds.ts';
import type { Sample } from '../api.ts';
import { rate } from './charts.tsx';
import { linkTo } from './page-address.ts';
import { Count, duration, number, useRows } from './parts.tsx';

/** The search for the tuples with a tag. */
export function searchFor(tag: string): string {
  return /^[a-z_][\w/-]*$/i.test(tag) ? `${tag},...` : `${JSON.stringify(tag)},...`;
}

export function Kinds({
  sample: { kinds, stuck },
}: {
  readonly sample: Sample;
}): JSX.Element | null {
  const isStuck = (kind: Kind): boolean =>
    stuck.some(({ space, tag }) => space === kind.space && tag === kind.tag);
  const jobs = useRows(kinds.filter((kind) => kind.role === 'job' || isStuck(kind)));
  if (jobs.length === 0) return null;
  return (
    <>
      <h2>Jobs</h2>
      <div class="table cards">
        <table class="numbers kinds">
          <thead>
            <tr>
              <th scope="col">Kind</th>
              <th scope="col">ready</th>
              <th scope="col" title="How long the oldest ready job has been waiting">
                oldest
              </th>
              <th scope="col" title="Claimed by a worker">
                working
              </th>
              <th scope="col" title="Waiting for other tuples">
                waiting
              </th>
              <th scope="col" title="Dead, or waiting for another attempt">
                failed
              </th>
              <th scope="col" title="Written with a delay, or queued by an order or a limit">
                later
              </th>
              <th scope="col">done/min</th>
              <th scope="col">workers</th>
            </tr>
          </thead>
          <tbody>
            {jobs.map((kind) => (
              <Row key={`${kind.space} ${kind.tag}`} kind={kind} isStuck={isStuck(kind)} />
            ))}
          </tbody>
        </table>
      </div>
    </>
  );
}

function Row({ kind, isStuck }: { readonly kind: Kind; readonly isStuck: boolean }): JSX.Element {
  const { space, tag, ready, claimed, dead, retrying, delayed, queued, oldestReadyMs } = kind;
  const { donePerMinute, idleWorkers } = kind;
  const link = (state?: string): string => linkTo('tuples', space, { q: searchFor(tag), state });
  const isBusy = claimed > 0 || Boolean(donePerMinute);
  return (
    <tr>
      <th scope="row">
        <a data-row href={link()}>
          <bdi>{tag}</bdi>
        </a>{' '}
        <span class="hint">in {space}</span>
      </th>
      <Count label="ready" count={ready} link={link('ready')} />
      <td data-label="oldest" class={oldestReadyMs === undefined ? 'none' : ''}>
        {oldestReadyMs === undefined ? (
          '–'
        ) : isStuck ? (
          <mark>{duration(oldestReadyMs)}</mark>
        ) : (
          duration(oldestReadyMs)
        )}
      </td>
      <Count label="working" count={claimed} link={link('claimed')} />
      <Count label="waiting" count={kind.waiting} link={link('waiting')} />
      <Count label="failed" name="dead" count={dead + retrying} link={linkTo('failures')} />
      <Count
        label="later"
        count={delayed - retrying + queued}
        link={link(queued > 0 ? 'ready' : 'delayed')}
      />
      <td data-label="done/min" class={donePerMinute ? '' : 'none'}>
        {donePerMinute === null ? '–' : rate(donePerMinute)}
      </td>
      <td data-label="workers" title={idleWorkers.join(', ')}>
        {idleWorkers.length > 0 ? (
          <a href={linkTo('why', space)}>{number(idleWorkers.length)} idle</a>
        ) : isBusy ? (
          'all busy'
        ) : (
          <span class={ready > 0 ? 'failure' : 'hint'}>none</span>
        )}
      </td>
    </tr>
  );
}

function tuplesIn({ records, ready, claimed, waiting, delayed, queued }: Kind): number {
  return records + ready + claimed + waiting + delayed + queued;
}

/** Number of kinds of records that are listed. */
const recordsShown = 30;

/** Records are no backlog. Other tuples that stay count as ready, because their worker may be missing. */
export function Records({ sample: { kinds, stuck } }: { readonly sample: Sample }): JSX.Element {
  const others = kinds.filter(
    (kind) => !stuck.some(({ space, tag }) => space === kind.space && tag === kind.tag),
  );
  const list = (areRecords: boolean, title: string): JSX.Element | false => {
    const found = others.filter(
      ({ role, records }) => role !== 'job' && records > 0 === areRecords,
    );
    return (
      found.length > 0 && (
        <p class="records">
          <span class="hint">{title}</span>{' '}
          {found.slice(0, recordsShown).map((kind) => (
            <a
              key={`${kind.space} ${kind.tag}`}
              class="count"
              href={linkTo('tuples', kind.space, { q: searchFor(kind.tag) })}
            >
              {number(tuplesIn(kind))} <bdi>{kind.tag}</bdi> in {kind.space}
            </a>
          ))}
          {found.length > recordsShown && `and ${number(found.length - recordsShown)} more kinds`}
        </p>
      )
    );
  };
  return (
    <>
      {list(true, 'Records:')}
      {list(false, 'Records without a unique key, or jobs that no worker has done:')}
    </>
  );
}
