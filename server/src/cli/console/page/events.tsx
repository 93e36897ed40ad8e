/** The list of events, which follows the cluster until it is paused. */
import type { EventKind } from '@tuplet/client';
import type { JSX } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { ShownEvent } from '../api.ts';
import { linkTo } from './page-address.ts';
import { Fields, number } from './parts.tsx';
import { followEvents } from './server-calls.ts';

/** Number of events in the list. Older ones are removed. */
const eventsShown = 500;

/** What happened, with the colour of the state that followed. */
const kinds: Readonly<Record<EventKind, string>> = {
  written: 'ready',
  ready: 'ready',
  returned: 'ready',
  replaced: 'ready',
  claimed: 'claimed',
  completed: 'claimed',
  taken: 'claimed',
  failed: 'delayed',
  dead: 'dead',
  cancelled: 'gone',
  deleted: 'gone',
  expired: 'gone',
};

export interface Followed {
  readonly events: readonly ShownEvent[];
  /** Whether the server has answered. */
  readonly isOpen: boolean;
  readonly skipped: number;
  readonly error?: string | undefined;
}

/** Follows events, the newest first. While it is paused, it keeps its place and misses nothing. */
export function useEvents(
  {
    space,
    template,
    id,
  }: { readonly space: string; readonly template: string; readonly id?: number },
  { isPast, isPaused }: { readonly isPast: boolean; readonly isPaused: boolean },
): Followed {
  const [followed, setFollowed] = useState<Followed>(nothing);
  const position = useRef('');
  // `useEffect` would paint the old events and `isOpen` under the new address, before its stream exists.
  useLayoutEffect(() => {
    setFollowed(nothing);
    position.current = isPast ? 'oldest' : '';
  }, [space, template, id, isPast]);
  useLayoutEffect(() => {
    if (isPaused) return;
    const query = { space, template, ...(id !== undefined && { id: String(id) }) };
    const stop = followEvents({
      query,
      position,
      tell: (news) => {
        if (news === undefined) return;
        if ('error' in news) {
          // To resume begins anew, because the position may be too old.
          position.current = '';
          stop();
          setFollowed((before) => ({ ...before, error: news.error }));
        } else
          setFollowed(({ events, skipped }) => ({
            // Each partition sends its own events, so they do not arrive in order.
            events: [...news.events.toReversed(), ...events]
              .toSorted((one, other) => (other.atMs ?? 0) - (one.atMs ?? 0))
              .slice(0, eventsShown),
            skipped: skipped + news.skipped,
            isOpen: true,
          }));
      },
    });
    return stop;
  }, [space, template, id, isPast, isPaused]);
  return followed;
}

const nothing: Followed = { events: [], isOpen: false, skipped: 0 };

/** `isOfOne`: all events are those of one tuple, which the page shows already. */
export function EventTable({
  space,
  followed: { events, skipped },
  isOfOne = false,
}: {
  readonly space: string;
  readonly followed: Followed;
  readonly isOfOne?: boolean;
}): JSX.Element {
  return (
    <div class="table cards">
      <table>
        <thead>
          <tr>
            <th scope="col">Time</th>
            <th scope="col">Event</th>
            {!isOfOne && <th scope="col">Tuple</th>}
            <th scope="col">Details</th>
          </tr>
        </thead>
        <tbody>
          {events.map(({ place, kind, atMs, id, fields, template, old, reason }) => (
            <tr key={place}>
              <td>
                <Clock ms={atMs} />
              </td>
              <td>
                <span class={`state ${kinds[kind]}`}>{kind}</span>
              </td>
              {!isOfOne && (
                <td class="tuple">
                  <a data-row href={linkTo('tuples', space, { template }, id)}>
                    <Fields fields={fields} />
                  </a>
                </td>
              )}
              <td class="details">
                {old !== undefined && (
                  <>
                    was <Fields fields={old} />
                  </>
                )}
                {reason !== undefined && <bdi class="failure">{reason}</bdi>}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {skipped > 0 && (
        <p class="hint">
          {number(skipped)} events are not shown, because there were too many at once.
        </p>
      )}
    </div>
  );
}

/** The time of day in ms, with the date as its title. */
function Clock({ ms }: { readonly ms: number | undefined }): JSX.Element {
  if (ms === undefined) return <span class="none">–</span>;
  const date = new Date(ms);
  return (
    <time dateTime={date.toISOString()} title={date.toLocaleString()}>
      {date.toLocaleTimeString('en-GB')}
      <span class="none">.{String(date.getMilliseconds()).padStart(3, '0')}</span>
    </time>
  );
}
