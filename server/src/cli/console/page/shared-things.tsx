/** The page *Shared things* of a space: what jobs wait for, how much there is, and which waiter is next. */
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import type { ShownQueue, ShownWaiter } from '../../jobs/wait-queues.ts';
import type { Sample } from '../api.ts';
import { linkTo } from './page-address.ts';
import {
  duration,
  Fields,
  Loading,
  number,
  OtherSpaces,
  some,
  TemplateField,
  useCall,
} from './parts.tsx';

/** An increment changes a supply, but none of the counts that make other pages ask again. In ms. */
const refreshMs = 5_000;

export function SharedThings({
  sample,
  space,
  template,
}: {
  readonly sample: Sample;
  readonly space: string;
  readonly template: string;
}): JSX.Element {
  const { answer, error, reload } = useCall('waitQueues', { space, template }, sample);
  useEffect(() => {
    const timer = setTimeout(reload, refreshMs);
    return () => clearTimeout(timer);
  }, [answer, reload]);
  return (
    <>
      <h1>
        Shared things in <bdi>{space}</bdi>
      </h1>
      <TemplateField
        space={space}
        value={template}
        label="Find a thing"
        action="Find"
        onSearch={(text) => linkTo('shared', space, { template: text })}
      />
      {error !== undefined && <pre class="error">{error}</pre>}
      {error === undefined && answer === undefined && <Loading>Asking the nodes</Loading>}
      {answer?.queues.length === 0 && (
        <div class="empty">
          No job or transaction waits for {template === '' ? 'anything' : 'this'} in {space}.
          <OtherSpaces
            sample={sample}
            space={space}
            countIn={({ waiting }) => waiting}
            linkTo={(name) => linkTo('shared', name)}
          />
        </div>
      )}
      {answer?.queues.map((queue) => (
        <Thing key={queue.template} space={space} queue={queue} />
      ))}
      {answer?.isTruncated && <p class="hint">There are more. Type a template to find them.</p>}
    </>
  );
}

/** A thing with its first waiters. `current`: the id of the job whose page shows it. */
export function Thing({
  space,
  queue,
  current,
}: {
  readonly space: string;
  readonly queue: ShownQueue;
  readonly current?: number;
}): JSX.Element {
  const { template, supply, waiting, sinceMs, blockedSinceMs, nearest, waiters, problem } = queue;
  const head = blockedSinceMs === undefined ? undefined : waiters.find(({ isWoken }) => !isWoken);
  return (
    <section class={`thing ${problem === undefined ? '' : 'stuck'}`}>
      <h2>
        <a data-row href={linkTo('tuples', space, { q: template })}>
          <code>
            <bdi>{template}</bdi>
          </code>
        </a>
      </h2>
      <p class="measures">
        <span>
          Supply{' '}
          <b>
            <bdi>{supply}</bdi>
          </b>
        </span>
        <span>
          Waiting <b>{number(waiting)}</b>
        </span>
        <span>
          Longest wait <b>{duration(Date.now() - sinceMs)}</b>
        </span>
      </p>
      {nearest && (
        <p>
          No tuple matches. The nearest one is{' '}
          <Fields fields={nearest.fields} differs={nearest.differs} />: <bdi>{nearest.why}</bdi>.
        </p>
      )}
      <div class="table cards">
        <table>
          <thead>
            <tr>
              <th scope="col">Waiter, in serving order</th>
              <th scope="col">Needs</th>
              <th scope="col">Priority</th>
              <th scope="col">Waited</th>
              <th scope="col">Note</th>
            </tr>
          </thead>
          <tbody>
            {waiters.map((waiter, at) => (
              <Row
                key={waiter.id ?? -at}
                space={space}
                waiter={waiter}
                isCurrent={current !== undefined && waiter.id === current}
                blocksSinceMs={waiter === head ? blockedSinceMs : undefined}
              />
            ))}
          </tbody>
        </table>
      </div>
      {waiting > waiters.length && (
        <p class="hint">and {some(waiting - waiters.length, 'more waiter')}</p>
      )}
    </section>
  );
}

function Row({
  space,
  waiter: { id, name, tag = '*', need, step, priority, sinceMs, isWoken },
  isCurrent,
  blocksSinceMs,
}: {
  readonly space: string;
  readonly waiter: ShownWaiter;
  readonly isCurrent: boolean;
  readonly blocksSinceMs: number | undefined;
}): JSX.Element {
  return (
    <tr class={isCurrent ? 'chosen' : ''}>
      <td class="tuple">
        {id === undefined ? (
          name
        ) : (
          <a href={linkTo('tuples', space, { template: `${tag},...` }, id)}>
            <code>
              <bdi>{name}</bdi>
            </code>
          </a>
        )}
      </td>
      <td data-label="needs">
        <code>
          <bdi>{need}</bdi>
        </code>
      </td>
      <td data-label="priority" class={priority === 0 ? 'none' : ''}>
        {priority}
      </td>
      <td data-label="waited">{duration(Date.now() - sinceMs)}</td>
      <td class="details">
        {step !== undefined && <bdi>step {step} </bdi>}
        {isWoken && (id === undefined ? 'woken' : 'woken, needs a free worker')}
        {blocksSinceMs !== undefined && (
          <mark>blocks the others for {duration(Date.now() - blocksSinceMs)}</mark>
        )}
      </td>
    </tr>
  );
}
