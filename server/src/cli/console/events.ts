/** Sends the events of tuples to a page as they happen. */
import {
  type Client,
  type EventKind,
  metaOf,
  type TupleEvent,
  type Writable,
} from '@tuplet/client';
import { defined } from '../../base/defined.ts';
import type { Tuple } from '../language/output.ts';
import { explain } from '../terminal/exit.ts';
import type { EventNews, ShownEvent, WantedEvents } from './api.ts';
import { fieldTexts, parseSearch, templateOf } from './tuple-texts.ts';

/** Number of events that a page gets at once. If there are more, it gets the newest. */
const eventsMax = 200;
/** How long events are collected before they are sent, in ms. */
const collectMs = 100;

type AnyEvent = TupleEvent<Tuple, EventKind>;

/**
 * Sends events until the signal aborts, or an error if it cannot. The first message says that the
 * notification has started. With the `position` of a message, another call continues after it. `send`
 * returns false if the page is not ready for another message.
 */
export async function sendEvents(
  client: Pick<Client, 'space'>,
  { space, template, id, from }: WantedEvents,
  send: (news: EventNews, position?: string) => boolean,
  signal: AbortSignal,
): Promise<void> {
  let collected: AnyEvent[] = [];
  let skipped = 0;
  let timer: NodeJS.Timeout | undefined;
  try {
    const wanted = { signal, ...defined({ from }) };
    const events = client.space(space).notify(parseSearch(template), wanted);
    const flush = (): void => {
      clearTimeout(timer);
      const isSent = send({ events: collected.map(shownEvent), skipped }, events.position);
      timer = isSent ? undefined : setTimeout(flush, collectMs);
      if (!isSent) return;
      collected = [];
      skipped = 0;
    };
    events.ready.then(flush, () => undefined);
    for await (const event of events as AsyncIterable<AnyEvent>) {
      if (id !== undefined && metaOf(event.tuple)?.id !== id) continue;
      collected.push(event);
      if (collected.length > eventsMax) {
        collected.shift();
        skipped += 1;
      }
      timer ??= setTimeout(flush, collectMs);
    }
  } catch (error) {
    if (!signal.aborted) send({ error: explain(error).text });
  } finally {
    clearTimeout(timer);
  }
}

function shownEvent({ kind, place, at, tuple, old, reason }: AnyEvent): ShownEvent {
  return {
    place: `${place.partition}.${place.revision}.${place.position}`,
    kind,
    atMs: at?.toMilliseconds(),
    id: metaOf(tuple)?.id ?? 0,
    fields: fieldTexts(tuple),
    template: templateOf(tuple),
    old: old && fieldTexts(old as readonly Writable[]),
    reason,
  };
}
