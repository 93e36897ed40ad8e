/** Reads the events that the servers still keep, to tell what has happened to jobs that are gone. */
import {
  type EventKind,
  type Space,
  type Template,
  type TupleEvent,
  TupletError,
  t,
} from '@tuplet/client';
import { defined } from '../../base/defined.ts';
import type { Tuple } from '../language/output.ts';
import { pause } from '../terminal/pause.ts';

export type AnyEvent = TupleEvent<Tuple, EventKind>;

/** The events after which a tuple is gone. */
export const endKinds = ['completed', 'taken', 'cancelled', 'deleted', 'expired'] as const;

/** A stream does not say when it has sent all earlier events. It has if it is silent this long, in ms. */
const silenceMs = 150;
/** A busy space is never silent. */
const readMsMax = 2_000;
/** Number of events that are kept: the newest. */
const keptMax = 1_000;

/** The oldest first. `isAll`: the stream has not been cut short, so that no newer events are missing. */
export async function recentEvents(
  space: Space,
  template: Template,
  {
    kinds,
    test,
  }: { readonly kinds?: readonly EventKind[]; readonly test: (event: AnyEvent) => boolean },
): Promise<{ readonly events: readonly AnyEvent[]; readonly isAll: boolean }> {
  const stop = new AbortController();
  const { signal } = stop;
  const stream = space.notify(template, { from: 'oldest', signal, ...defined({ kinds }) });
  const events: AnyEvent[] = [];
  let isAll = false;
  let hasNews = false;
  const awaitSilence = async (): Promise<void> => {
    while (!isAll) {
      // The position also moves while no event matches.
      const { position } = stream;
      hasNews = false;
      const isAwake = await answers(space, signal);
      if (!(await pause(silenceMs, signal))) return;
      isAll = isAwake && position !== undefined && position === stream.position && !hasNews;
    }
    stop.abort();
  };
  const silence = awaitSilence();
  const timer = setTimeout(() => stop.abort(), readMsMax);
  try {
    for await (const event of stream as AsyncIterable<AnyEvent>) {
      hasNews = true;
      if (test(event)) events.push(event);
      if (events.length === 2 * keptMax) events.splice(0, keptMax);
    }
  } catch (error) {
    const isOvertaken = error instanceof TupletError && error.reason === 'CURSOR_COMPACTED';
    if (!isOvertaken && !signal.aborted) throw error;
  } finally {
    clearTimeout(timer);
    stop.abort();
    await silence;
  }
  return { events: events.sort((one, other) => atMsOf(one) - atMsOf(other)), isAll };
}

/** Whether the server answers a call, if only with a rejection. The silence of a slow server proves nothing. */
function answers(space: Space, signal: AbortSignal): Promise<boolean> {
  return space.readMany([t.rest], { limit: 1, signal }).then(
    () => true,
    (error: unknown) => TupletError.from(error).reason === 'PERMISSION_DENIED',
  );
}

export function atMsOf({ at }: AnyEvent): number {
  return at?.toMilliseconds() ?? 0;
}
