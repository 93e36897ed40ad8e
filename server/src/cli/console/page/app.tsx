/** The frame of all pages: the menu, the login, and which page is shown. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Sample } from '../api.ts';
import { Cluster } from './cluster.tsx';
import { Failures } from './failures.tsx';
import { HistoryPage } from './history.tsx';
import { Keys } from './keys.tsx';
import { Live } from './live.tsx';
import { Login } from './login.tsx';
import { Overview } from './overview.tsx';
import { go, isOfSpace, linkTo, type PageName, type Place, usePlace } from './page-address.ts';
import { deadIn, number, some } from './parts.tsx';
import { Schedules } from './schedules.tsx';
import { SearchField, SearchPage } from './search.tsx';
import { call, followSamples, hasLogin } from './server-calls.ts';
import { SharedThings } from './shared-things.tsx';
import { TuplePage } from './tuple.tsx';
import { Tuples } from './tuples.tsx';
import { Why } from './why.tsx';

const titles: Readonly<Record<PageName, string>> = {
  overview: 'Overview',
  failures: 'Failures',
  cluster: 'Cluster',
  tuples: 'Tuples',
  why: 'Why is nothing taken?',
  live: 'Live',
  schedules: 'Schedules',
  search: 'Search',
  history: 'History',
  shared: 'Shared things',
};

export function App(): JSX.Element {
  const place = usePlace();
  const [sample, setSample] = useState<Sample>();
  const [problem, setProblem] = useState<string>();
  const [isKnown, setKnown] = useState(true);
  useEffect(
    () =>
      followSamples((news) => {
        // The token of a user can end while the page is open.
        const isRejected = news && 'error' in news && news.error.startsWith('UNAUTHENTICATED');
        if (hasLogin && (news === undefined || isRejected)) setKnown(false);
        else if (news === undefined) setProblem(unknownToken);
        else if ('error' in news) setProblem(news.error);
        else {
          setSample(news);
          setProblem(undefined);
        }
      }),
    [],
  );
  const { page, space, id, query } = place;
  const q = query.get('q');
  useEffect(() => {
    // The page of a job names the job.
    if (id !== undefined) return;
    const parts = [q, titles[page], isOfSpace(page) && space, 'Tuplet'];
    document.title = parts.filter(Boolean).join(' · ');
  }, [page, space, id, q]);
  if (!isKnown) return <Login />;
  return (
    <>
      <Head place={place} sample={sample} />
      <main>
        {problem !== undefined && (
          <p class="problem" role="alert">
            {problem}
          </p>
        )}
        {sample !== undefined && <Page place={place} sample={sample} />}
      </main>
    </>
  );
}

const unknownToken =
  'This browser does not know the token of the console. Open the address that `tuplet console` has printed.';

function Page({
  place: { page, space, id, query },
  sample,
}: {
  readonly place: Place;
  readonly sample: Sample;
}): JSX.Element {
  const template = query.get('template') ?? undefined;
  switch (page) {
    case 'overview':
      return <Overview sample={sample} space={query.get('space') ?? undefined} />;
    case 'failures':
      return <Failures sample={sample} space={space} period={query.get('since') ?? ''} />;
    case 'search':
      return <SearchPage sample={sample} space={space} q={query.get('q') ?? ''} />;
    case 'cluster':
      return <Cluster sample={sample} />;
    case 'live':
      return <Live space={space} template={template ?? ''} isPast={query.has('past')} />;
    case 'why':
      return <Why sample={sample} space={space} template={template} />;
    case 'shared':
      return <SharedThings sample={sample} space={space} template={template ?? ''} />;
    case 'schedules':
      return <Schedules sample={sample} space={space} />;
    case 'history':
      return <HistoryPage sample={sample} space={space} query={query} />;
    case 'tuples':
      return id === undefined ? (
        <Tuples sample={sample} space={space} query={query} />
      ) : (
        <TuplePage key={id} sample={sample} space={space} template={template ?? ''} id={id} />
      );
  }
}

function Head({
  place: { page, space, query },
  sample,
}: {
  readonly place: Place;
  readonly sample: Sample | undefined;
}): JSX.Element {
  const known = sample?.spaces.map(({ name }) => name).sort() ?? [];
  const names = known.includes(space) ? known : [space, ...known];
  const problems = sample === undefined ? 0 : sample.problems.length + sample.stuck.length;
  const dead = sample === undefined ? 0 : deadIn(sample);
  const pages = (Object.keys(titles) as PageName[]).filter((each) => each !== 'search');
  const links = pages.map((each, at) => (
    <a
      key={each}
      href={linkTo(each, space)}
      aria-current={each === page ? 'page' : undefined}
      data-key={String(at + 1)}
      data-does={titles[each]}
    >
      {titles[each]}
      {each === 'overview' && problems > 0 && (
        <b class="badge" title={some(problems, 'problem')}>
          {problems}
        </b>
      )}
      {each === 'failures' && dead > 0 && (
        <b class="badge" title={some(dead, 'dead job')}>
          {number(dead)}
        </b>
      )}
    </a>
  ));
  return (
    <header>
      <SearchField q={page === 'search' ? (query.get('q') ?? '') : ''} />
      <nav aria-label="Pages">
        {links.slice(0, 3)}
        <label>
          <span>Space</span>
          <select
            aria-label="Space"
            value={space}
            onChange={({ currentTarget }) =>
              go(linkTo(isOfSpace(page) ? page : 'tuples', currentTarget.value))
            }
          >
            {names.map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        {links.slice(3)}
      </nav>
      <p>
        {sample?.isReadOnly && <span class="hint">read-only</span>}
        <Keys />
        {hasLogin && (
          <button type="button" class="quiet" onClick={() => void logOut()}>
            Log out
          </button>
        )}
      </p>
    </header>
  );
}

async function logOut(): Promise<void> {
  await call('logout', {});
  location.reload();
}
