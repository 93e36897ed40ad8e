/** The page *Schedules* of a space: lists them, and pauses, runs or removes one. */
import type { EventKind } from '@tuplet/client';
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Sample } from '../api.ts';
import { useEvents } from './events.tsx';
import { linkTo } from './page-address.ts';
import { OtherSpaces, Time, useCall } from './parts.tsx';
import { call } from './server-calls.ts';

export function Schedules({
  sample,
  space,
}: {
  readonly sample: Sample;
  readonly space: string;
}): JSX.Element {
  const { answer, error, reload } = useCall('schedules', { space }, sample);
  const [said, setSaid] = useState<ComponentChildren>('');
  const change = async (name: string, action: 'run' | 'pause' | 'resume'): Promise<void> => {
    try {
      const done = await call('changeSchedule', { space, name, action });
      setSaid(
        typeof done === 'string' ? done : <Run key={done.id} space={space} name={name} {...done} />,
      );
    } catch (problem) {
      setSaid((problem as Error).message);
    }
    reload();
  };
  return (
    <>
      <h1>
        Schedules in <bdi>{space}</bdi>
      </h1>
      {error !== undefined && <pre class="error">{error}</pre>}
      <output>{said}</output>
      {answer?.length === 0 && (
        <div class="empty">
          {space} has no schedule. To write a tuple every Monday at 9, run{' '}
          <code>tuplet schedule create --space {space} sales '0 9 * * 1' report,sales</code>
          {/* Schedules are delayed tuples. */}
          <OtherSpaces
            sample={sample}
            space={space}
            countIn={({ delayed }) => delayed}
            linkTo={(name) => linkTo('schedules', name)}
          />
        </div>
      )}
      {answer !== undefined && answer.length > 0 && (
        <div class="table cards">
          <table>
            <thead>
              <tr>
                <th scope="col">Name</th>
                <th scope="col">Next run</th>
                {!sample.isReadOnly && <th scope="col">Actions</th>}
                <th scope="col">When</th>
                <th scope="col">Tuple</th>
              </tr>
            </thead>
            <tbody>
              {answer.map(({ name, when, tuple, nextMs, error: why }) => (
                <tr key={name}>
                  <th scope="row">
                    <bdi>{name}</bdi>
                  </th>
                  <td data-label="next run">
                    {nextMs === undefined ? pauseText(why) : <Time ms={nextMs} />}
                  </td>
                  {!sample.isReadOnly && (
                    <td class="buttons">
                      <button type="button" onClick={() => void change(name, 'run')}>
                        Run now
                      </button>
                      <button
                        type="button"
                        onClick={() => void change(name, nextMs === undefined ? 'resume' : 'pause')}
                      >
                        {nextMs === undefined ? 'Resume' : 'Pause'}
                      </button>
                    </td>
                  )}
                  <td>{when}</td>
                  <td class="tuple">
                    <code>
                      <bdi>{tuple}</bdi>
                    </code>
                  </td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </>
  );
}

function pauseText(error: string | undefined): string {
  return error === undefined ? 'paused' : `stopped: ${error}`;
}

/** Follows the job that a schedule has just written. */
function Run({
  name,
  ...job
}: {
  readonly space: string;
  readonly name: string;
  readonly id: number;
  readonly template: string;
}): JSX.Element {
  const { space, template, id } = job;
  const [last] = useEvents(job, { isPast: true, isPaused: false }).events;
  const reason = last?.reason === undefined ? '' : `: ${last.reason}`;
  const texts: Partial<Record<EventKind, string>> = {
    claimed: 'is running',
    completed: 'is done',
    taken: 'was taken',
    failed: `has failed${reason}`,
    dead: `has failed for good${reason}`,
    cancelled: 'was cancelled',
    deleted: 'was deleted',
  };
  return (
    <>
      <a href={linkTo('tuples', space, { template }, id)}>The job of {name}</a>{' '}
      {(last && texts[last.kind]) ?? 'waits for a worker'}
    </>
  );
}
