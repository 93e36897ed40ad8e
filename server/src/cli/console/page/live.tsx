import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { EventTable, useEvents } from './events.tsx';
import { go, linkTo } from './page-address.ts';
import { TemplateField } from './parts.tsx';
import { call } from './server-calls.ts';

/** The events of a template as they happen. */
export function Live({
  space,
  template,
  isPast,
}: {
  readonly space: string;
  readonly template: string;
  /** Whether it begins with the events that the cluster still keeps. */
  readonly isPast: boolean;
}): JSX.Element {
  const [isPaused, setPaused] = useState(false);
  const followed = useEvents({ space, template }, { isPast, isPaused });
  const link = (text: string, past: boolean): string =>
    linkTo('live', space, { template: text, past: past ? 'yes' : undefined });
  const { events, error, isOpen } = followed;
  return (
    <>
      <h1>
        Live in <bdi>{space}</bdi>
      </h1>
      <TemplateField
        space={space}
        value={template}
        label="Follow tuples"
        action="Follow"
        words={[]}
        onSearch={async (text) =>
          link(await call('templateOf', { space, text }).catch(() => text), isPast)
        }
      />
      <div class="bar">
        <button
          type="button"
          data-key="p"
          data-does="pause or resume"
          title="Pause or resume (p)"
          onClick={() => setPaused(!isPaused)}
        >
          {isPaused ? 'Resume' : 'Pause'}
        </button>
        <label title="The cluster keeps events for 10 minutes by default">
          <input
            type="checkbox"
            checked={isPast}
            onChange={({ currentTarget }) => go(link(template, currentTarget.checked))}
          />{' '}
          With earlier events
        </label>
        <output>{isPaused ? 'Paused. Nothing is missed when you resume.' : ''}</output>
      </div>
      {error !== undefined && <pre class="error">{error}</pre>}
      {events.length > 0 ? (
        <EventTable space={space} followed={followed} />
      ) : (
        error === undefined && (
          <p class="empty">
            {isOpen
              ? 'Waiting for the next event: a tuple is written, taken, claimed, completed or has failed.'
              : 'Connecting…'}
          </p>
        )
      )}
    </>
  );
}
