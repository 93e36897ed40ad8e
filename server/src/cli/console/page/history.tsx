/** The page *History* of a space: finds jobs that have ended, and tells what happened to each. */
import type { JobOutcome } from '@tuplet/client';
import type { JSX } from 'preact';
import type { Sample } from '../api.ts';
import type { ShownJob, ShownJobs } from '../history.ts';
import { go, linkTo } from './page-address.ts';
import { Fields, Loading, some, Time, useCall } from './parts.tsx';

/** Each outcome with the class of its colour. */
const outcomes: Readonly<Record<JobOutcome, string>> = {
  completed: 'claimed',
  taken: 'claimed',
  failed: 'dead',
  cancelled: 'delayed',
  dead: 'dead',
  deleted: 'gone',
  expired: 'gone',
};
const outcomeNames = Object.keys(outcomes) as readonly JobOutcome[];

/** Up to this many jobs show at once what happened to them. */
const openMax = 3;

const clock = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' });

export function HistoryPage({
  sample,
  space,
  query,
}: {
  readonly sample: Sample;
  readonly space: string;
  readonly query: URLSearchParams;
}): JSX.Element {
  const q = query.get('q') ?? '';
  const outcome = outcomeNames.find((each) => each === query.get('outcome'));
  const from = query.get('from') ?? undefined;
  const { answer, error } = useCall('finished', { space, text: q, outcome, from }, sample);
  const heading = (
    <h1>
      History of <bdi>{space}</bdi>
    </h1>
  );
  if (answer === null)
    return (
      <>
        {heading}
        <p class="empty">
          {space} does not keep finished jobs. To keep them from now on, run{' '}
          <code>tuplet space set {space} --keep-done 30d</code>
        </p>
      </>
    );
  return (
    <>
      {heading}
      <form
        class="search"
        onSubmit={(event) => {
          event.preventDefault();
          const text = String(new FormData(event.currentTarget).get('q')).trim();
          go(linkTo('history', space, { q: text, outcome }));
        }}
      >
        <input
          key={q}
          name="q"
          type="search"
          defaultValue={q}
          aria-label="Find finished jobs"
          placeholder="A value such as 4711, or a template such as order,4711,..."
          autocomplete="off"
          spellcheck={false}
          data-key="f"
          data-does="find finished jobs"
        />
        <button type="submit">Find</button>
      </form>
      <nav class="tabs" aria-label="Outcomes">
        {[undefined, ...outcomeNames].map((each) => (
          <a
            key={each ?? 'all'}
            href={linkTo('history', space, { q, outcome: each })}
            aria-current={each === outcome}
          >
            {each ?? 'all'}
          </a>
        ))}
      </nav>
      {error !== undefined && <pre class="error">{error}</pre>}
      {answer === undefined && error === undefined && <Loading>Searching</Loading>}
      {answer !== undefined && (
        <Found
          space={space}
          found={answer}
          older={linkTo('history', space, { q, outcome, from: answer.cursor })}
        />
      )}
    </>
  );
}

function Found({
  space,
  found: { jobs, cursor, sinceMs, isCut },
  older,
}: {
  readonly space: string;
  readonly found: ShownJobs;
  readonly older: string;
}): JSX.Element {
  return (
    <>
      {jobs.length === 0 ? (
        <p class="empty">
          {cursor === undefined ? 'No finished job matches.' : 'No match so far.'} Jobs that have
          not ended are among the <a href={linkTo('tuples', space)}>tuples</a>.
        </p>
      ) : (
        <FinishedTable jobs={jobs} />
      )}
      {cursor !== undefined && (
        <p>
          <a href={older}>Older jobs</a>
        </p>
      )}
      <p class={isCut ? 'problem' : 'hint'}>
        The history has all jobs since {clock.format(sinceMs)}.
        {isCut && (
          <>
            {' '}
            It has reached its size limit. To keep more, run{' '}
            <code>tuplet space set {space} --max-done-bytes SIZE</code>
          </>
        )}
      </p>
    </>
  );
}

/** `isEverywhere`: the jobs are from all spaces, and each is a link to its page. */
export function FinishedTable({
  jobs,
  isEverywhere = false,
}: {
  readonly jobs: readonly ShownJob[];
  readonly isEverywhere?: boolean;
}): JSX.Element {
  return (
    <div class="table cards">
      <table>
        <thead>
          <tr>
            <th scope="col">Ended</th>
            <th scope="col">Outcome</th>
            {isEverywhere && <th scope="col">Space</th>}
            <th scope="col">Job</th>
          </tr>
        </thead>
        <tbody>
          {jobs.map((job) => {
            const { space, id, outcome, endedMs, fields, template, failures, reason } = job;
            const why = reason || (failures > 0 ? some(failures, 'failure') : '');
            const summary = (
              <>
                <Fields fields={fields} /> <bdi class="failure">{why}</bdi>
              </>
            );
            return (
              <tr key={`${space} ${id} ${endedMs} ${outcome}`} class="finished">
                <td>
                  <Time ms={endedMs} />
                </td>
                <td>
                  <span class={`state ${outcomes[outcome]}`}>{outcome}</span>
                </td>
                {isEverywhere && <td data-label="in">{space}</td>}
                <td>
                  {isEverywhere ? (
                    <a data-row href={linkTo('tuples', space, { template }, id)}>
                      {summary}
                    </a>
                  ) : (
                    <details open={jobs.length <= openMax}>
                      <summary>{summary}</summary>
                      <Moments job={job} />
                    </details>
                  )}
                </td>
              </tr>
            );
          })}
        </tbody>
      </table>
    </div>
  );
}

/** What has happened to a job. */
export function Moments({ job: { id, moments } }: { readonly job: ShownJob }): JSX.Element {
  return (
    <ol>
      {moments.map(({ atMs, what, detail }, at) => (
        <li key={at}>
          <time class="hint" dateTime={new Date(atMs).toISOString()}>
            {clock.format(atMs)}
          </time>{' '}
          <b>{what}</b> <bdi>{what === 'written' ? `with the id ${id}` : detail}</bdi>
        </li>
      ))}
    </ol>
  );
}
