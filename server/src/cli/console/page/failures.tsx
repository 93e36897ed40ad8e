/** The page *Failures*: the failed jobs of all spaces by cause, with actions for each group. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { FailureGroup } from '../../jobs/failures.ts';
import type { Sample } from '../api.ts';
import { ChangeButtons } from './changes.tsx';
import { go, linkTo } from './page-address.ts';
import { Loading, midnightMs, number, periodOf, Since, Skipped, Time, useCall } from './parts.tsx';

export function Failures({
  sample,
  space,
  period,
}: {
  readonly sample: Sample;
  readonly space: string;
  /** See `Since`. */
  readonly period: string;
}): JSX.Element {
  const wanted =
    sample.isLoading && sample.spaces.length === 0
      ? undefined
      : { space, todayMs: midnightMs(), ...periodOf(period) };
  const { answer, error, reload } = useCall('failures', wanted, sample);
  const [said, setSaid] = useState('');
  const onDone = (text: string): void => {
    setSaid(text);
    reload();
  };
  return (
    <>
      <h1>Failures</h1>
      <div class="bar">
        <Since
          label="Failed"
          period={period}
          onChange={(to) => go(linkTo('failures', space, { since: to }))}
        />
        <output>{said}</output>
      </div>
      {error !== undefined && <pre class="error">{error}</pre>}
      {answer === undefined && error === undefined && <Loading>Grouping</Loading>}
      {answer?.found.length === 0 && (
        <p class="empty">
          {answer.skipped.length > 0
            ? 'No failure in the spaces that were searched.'
            : 'No job is dead or waits for another attempt.'}
        </p>
      )}
      {answer?.found.map(({ space: name, groups, isAll }) => (
        <section key={name}>
          <h2>
            In <bdi>{name}</bdi>
          </h2>
          <div class="table cards">
            <table>
              <thead>
                <tr>
                  <th scope="col" title="Numbers, ids and addresses are shown as #">
                    Reason
                  </th>
                  <th scope="col">Jobs</th>
                  <th scope="col">Dead</th>
                  <th scope="col" title="They wait for their next attempt">
                    Retrying
                  </th>
                  <th scope="col" title="Their last failure was today">
                    Today
                  </th>
                  <th scope="col" title="The time of the newest failure">
                    Newest
                  </th>
                  {!sample.isReadOnly && <th scope="col">Actions</th>}
                </tr>
              </thead>
              <tbody>
                {groups.map((group) => (
                  <Group
                    key={group.cause}
                    space={name}
                    group={group}
                    period={period}
                    isAll={isAll}
                    onDone={sample.isReadOnly ? undefined : onDone}
                  />
                ))}
              </tbody>
            </table>
          </div>
          {!isAll && (
            <p class="hint">Only the oldest failures are counted. Actions apply to all.</p>
          )}
        </section>
      ))}
      <Skipped spaces={answer?.skipped} />
    </>
  );
}

function Group({
  space,
  group: { cause, example, dead, retrying, today, newestMs, tags },
  period,
  isAll,
  onDone,
}: {
  readonly space: string;
  readonly group: FailureGroup;
  readonly period: string;
  /** Whether all failures were counted. */
  readonly isAll: boolean;
  /** Undefined: there are no actions. */
  readonly onDone: ((said: string) => void) | undefined;
}): JSX.Element {
  const search = { space, q: '', cause, ...periodOf(period) };
  const shared = { space, isMore: !isAll, about: cause, onDone: () => undefined, onSaid: onDone };
  // Today's failures can be among those that were not counted.
  const offersToday = period === '' && (today > 0 || !isAll);
  return (
    <tr>
      <td class="tuple">
        <a data-row href={linkTo('tuples', space, { cause: cause || ' ', since: period })}>
          <bdi class="failure">{cause || 'no reason'}</bdi>
        </a>
        {example !== cause && (
          <div class="hint">
            such as <bdi>{example}</bdi>
          </div>
        )}
      </td>
      <td>
        <bdi>{tags.join(', ')}</bdi>
      </td>
      <td data-label="dead" class={dead === 0 ? 'none' : ''}>
        {number(dead)}
      </td>
      <td data-label="retrying" class={retrying === 0 ? 'none' : ''}>
        {number(retrying)}
      </td>
      <td data-label="today" class={today === 0 ? 'none' : ''}>
        {number(today)}
      </td>
      <td data-label="newest">
        <Time ms={newestMs} />
      </td>
      {onDone && (
        <td class="buttons">
          {offersToday && (
            <ChangeButtons
              {...shared}
              only="redrive"
              which="today's"
              selection={{ search: { ...search, ...periodOf('today') } }}
              count={today}
              state={undefined}
            />
          )}
          <ChangeButtons
            {...shared}
            only="redrive"
            which={period === '' ? 'all' : undefined}
            selection={{ search }}
            count={dead + retrying}
            state={undefined}
          />
          {dead > 0 && (
            <ChangeButtons
              {...shared}
              only="end"
              selection={{ search: { ...search, state: 'dead' } }}
              count={dead}
              state="dead"
            />
          )}
        </td>
      )}
    </tr>
  );
}
