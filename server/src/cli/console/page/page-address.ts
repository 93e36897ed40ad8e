/** The address of the page: each state has its own, so that people can send links. */
import { useEffect, useState } from 'preact/hooks';

/** The pages of a space have its name in their address. */
const spacePages = ['tuples', 'shared', 'why', 'live', 'schedules', 'history'] as const;
type SpacePage = (typeof spacePages)[number];
const otherPages = ['failures', 'cluster', 'search'] as const;
export type PageName = 'overview' | (typeof otherPages)[number] | SpacePage;

export interface Place {
  readonly page: PageName;
  readonly space: string;
  /** The tuple of the page, if it shows only one. */
  readonly id: number | undefined;
  readonly query: URLSearchParams;
}

/** The pages of a space open with the space that was shown last. */
let lastSpace = 'default';

export function isOfSpace(page: string): page is SpacePage {
  return (spacePages as readonly string[]).includes(page);
}

export function linkTo(
  page: PageName,
  space: string = lastSpace,
  query: Readonly<Record<string, string | undefined>> = {},
  id?: number,
): string {
  const set = Object.entries(query).filter(([, value]) => value !== undefined && value !== '');
  const search = new URLSearchParams(set as [string, string][]).toString();
  const path = isOfSpace(page)
    ? [page, encodeURIComponent(space), ...(id === undefined ? [] : [id])].join('/')
    : page.replace('overview', '');
  return `/${path}${search === '' ? '' : `?${search}`}`;
}

function currentPlace(): Place {
  const [, page = '', space, id] = location.pathname.split('/');
  if (space !== undefined && isOfSpace(page)) lastSpace = decodeURIComponent(space);
  return {
    page: isOfSpace(page) ? page : (otherPages.find((each) => each === page) ?? 'overview'),
    space: lastSpace,
    id: id === undefined ? undefined : Number(id),
    query: new URLSearchParams(location.search),
  };
}

export function go(link: string): void {
  history.pushState(null, '', link);
  dispatchEvent(new PopStateEvent('popstate'));
}

/** Follows links without loading the page again. */
function onClick(event: MouseEvent): void {
  const link = event.target instanceof Element ? event.target.closest('a') : null;
  const isPlain = event.button === 0 && !event.ctrlKey && !event.metaKey && !event.shiftKey;
  if (link === null || !isPlain || link.origin !== location.origin) return;
  event.preventDefault();
  go(link.href);
  scrollTo(0, 0);
}

export function usePlace(): Place {
  const [place, setPlace] = useState(currentPlace);
  useEffect(() => {
    const update = (): void => setPlace(currentPlace());
    addEventListener('popstate', update);
    addEventListener('click', onClick);
    return () => {
      removeEventListener('popstate', update);
      removeEventListener('click', onClick);
    };
  }, []);
  return place;
}
