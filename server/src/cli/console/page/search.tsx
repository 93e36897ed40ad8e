/** The search in all spaces: its field on every page, and the page with jobs that wait or have ended. */
import type { JSX } from 'preact';
import type { EndedJobs, Sample } from '../api.ts';
import { FinishedTable } from './history.tsx';
import { go, linkTo } from './page-address.ts';
import { Loading, Skipped, useCall } from './parts.tsx';
import { TupleTable } from './tuple-table.tsx';

export function SearchField({ q }: { readonly q: string }): JSX.Element {
  return (
    <search>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          const text = String(new FormData(event.currentTarget).get('q')).trim();
          if (text !== '') go(linkTo('search', undefined, { q: text }));
        }}
      >
        <input
          // A new address shows its own text.
          key={q}
          name="q"
          type="search"
          defaultValue={q}
          aria-label="Search all spaces"
          placeholder="Search: 4711"
          autocomplete="off"
          spellcheck={false}
          data-key="/"
          data-does="search all spaces"
        />
      </form>
    </search>
  );
}

export function SearchPage({
  sample,
  space,
  q,
}: {
  readonly sample: Sample;
  readonly space: string;
  readonly q: string;
}): JSX.Element {
  // The server knows the spaces after its first poll of the cluster.
  const wanted = sample.isLoading && sample.spaces.length === 0 ? undefined : { space, q };
  const { answer, error } = useCall('search', wanted, sample);
  const ended = useCall('ended', answer && wanted, sample);
  return (
    <>
      <h1>
        Search for <bdi>{q}</bdi>
      </h1>
      {error !== undefined && <pre class="error">{error}</pre>}
      {answer === undefined && error === undefined && <Loading>Searching</Loading>}
      {answer?.found.length === 0 && (
        <p class="empty">
          {answer.skipped.length > 0
            ? 'No match in the spaces that were searched.'
            : 'No waiting, running or failed job matches.'}
        </p>
      )}
      {answer?.found.map(({ space: name, shown, isAll }) => (
        <section key={name}>
          <h2>
            In <bdi>{name}</bdi>{' '}
            <a href={linkTo('tuples', name, { q })}>
              {isAll ? 'select, filter or change' : 'show all'}
            </a>
          </h2>
          <TupleTable space={name} shown={shown} />
        </section>
      ))}
      <Skipped spaces={answer?.skipped} />
      {answer !== undefined && <h2>Finished</h2>}
      {ended.error !== undefined && <pre class="error">{ended.error}</pre>}
      {answer && !ended.answer && !ended.error && <Loading>Searching finished jobs</Loading>}
      {ended.answer !== undefined && <Ended q={q} answer={ended.answer} />}
    </>
  );
}

/** Number of finished jobs of one space at which the server stops. */
const endedMax = 20;

function Ended({
  q,
  answer: { found: jobs, skipped, unfinished },
}: {
  readonly q: string;
  readonly answer: EndedJobs;
}): JSX.Element {
  const isAll = skipped.length + unfinished.length === 0;
  return (
    <>
      {jobs.length > 0 ? (
        <FinishedTable jobs={jobs} isEverywhere />
      ) : (
        <p class="empty">{isAll ? 'No finished job matches.' : 'No match so far.'}</p>
      )}
      {unfinished.map((name) => (
        <p key={name} class="hint">
          The search in <bdi>{name}</bdi> stopped before its end.{' '}
          <a href={linkTo('history', name, { q })}>Search its history</a>, or try again.
        </p>
      ))}
      <Skipped spaces={skipped} />
      {jobs.length >= endedMax && (
        <p class="hint">
          There can be more. To find others, type a template, such as <code>order,17,...</code>
        </p>
      )}
      <p class="hint">
        A space without a history remembers finished jobs for up to 10 minutes. To keep them longer,
        run <code>tuplet space set NAME --keep-done 30d</code>
      </p>
    </>
  );
}
