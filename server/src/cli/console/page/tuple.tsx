/** The page of one job: why it is still there, its fields, its failures and its events. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { Cause } from '../../jobs/why-jobs-wait.ts';
import type { Sample, ShownTuple } from '../api.ts';
import { ChangeButtons, isRecord, selectionOf } from './changes.tsx';
import { CopyCode } from './copy-code.tsx';
import { EventTable, type Followed, useEvents } from './events.tsx';
import { Moments } from './history.tsx';
import { linkTo } from './page-address.ts';
import { duration, Loading, number, State, some, states, Time, useCall } from './parts.tsx';
import { Thing } from './shared-things.tsx';

export function TuplePage({
  sample,
  space,
  template,
  id,
}: {
  readonly sample: Sample;
  readonly space: string;
  readonly template: string;
  readonly id: number;
}): JSX.Element {
  const { answer: tuple, error, reload } = useCall('tuple', { space, id }, sample);
  const followed = useEvents({ space, template, id }, { isPast: true, isPaused: false });
  const event = followed.events[0]?.place;
  // While the tuple is read again, additional events wait. Otherwise frequent ones would hide every answer.
  const before = useRef({ tuple, event });
  useEffect(() => {
    if (tuple === before.current.tuple || event === before.current.event) return;
    before.current = { tuple, event };
    reload();
  }, [tuple, event, reload]);
  // No event shows when its client acknowledges it.
  useEffect(() => {
    if (tuple?.state !== 'handed') return;
    const timer = setTimeout(reload, 1_000);
    return () => clearTimeout(timer);
  }, [tuple, reload]);
  const [last] = followed.events;
  const gone = tuple === null ? { space, id, text: '' } : undefined;
  const [finished] = useCall('finished', gone, sample).answer?.jobs ?? [];
  const end = finished
    ? { kind: finished.outcome, atMs: finished.endedMs }
    : last?.kind === 'failed'
      ? undefined
      : last;
  const fields = tuple?.fields ?? finished?.fields ?? last?.fields;
  const name = fields === undefined ? `Job ${id}` : nameOf(fields);
  useEffect(() => {
    document.title = `${name} · ${space} · Tuplet`;
  }, [name, space]);
  if (error !== undefined) return <pre class="error">{error}</pre>;
  if (tuple === undefined) return <Loading>Loading</Loading>;
  return (
    <>
      <p class="path">
        <a href={linkTo('tuples', space)}>Tuples in {space}</a>
      </p>
      <h1>
        <bdi>{name}</bdi>
        {tuple !== null && <span class="hint"> {stateText(tuple)}</span>}
      </h1>
      {tuple === null ? (
        <p class="empty">
          {end === undefined || !(end.kind in ends) ? (
            'This job is gone: it was taken, completed, cancelled or deleted, or it has expired.'
          ) : (
            <>
              This job {ends[end.kind]} <Time ms={end.atMs} />.
            </>
          )}{' '}
          You can look for <a href={linkTo('tuples', space, { q: template })}>similar ones</a>.
        </p>
      ) : (
        <>
          {tuple.cause && <Why cause={tuple.cause} fields={tuple.fields} />}
          {tuple.place && (
            <section
              class={`cause ${tuple.place.queue?.problem ? 'stuck' : ''}`}
              aria-label="Why it waits"
            >
              <p>
                <bdi>{tuple.place.text}</bdi>
              </p>
            </section>
          )}
          <div class="bar">
            {!sample.isReadOnly && (
              <ChangeButtons
                space={space}
                selection={selectionOf([tuple])}
                shown={[tuple]}
                areRecords={isRecord(sample, space, tuple)}
                count={1}
                state={tuple.state}
                onDone={reload}
              />
            )}
            <CopyCode
              wanted={{ search: { space, q: tuple.template, state: tuple.state }, ids: [id] }}
            />
          </div>
          <Facts tuple={tuple} />
          {tuple.place?.queue && <Thing space={space} queue={tuple.place.queue} current={id} />}
          <h2 title="Counted from 0, as in the keys of definitions">Fields</h2>
          <ol class="fields" start={0}>
            {tuple.fields.map((field, at) => (
              <Field
                key={at}
                name={tuple.table?.columns[at - 1]?.name}
                text={field}
                similar={similarTo(space, tuple.fields, at)}
              />
            ))}
          </ol>
        </>
      )}
      {finished === undefined ? (
        <Events space={space} followed={followed} />
      ) : (
        <section class="finished">
          <h2>What happened</h2>
          <Moments job={finished} />
        </section>
      )}
    </>
  );
}

const ends: Readonly<Record<string, string>> = {
  completed: 'was completed',
  taken: 'was taken',
  cancelled: 'was cancelled',
  expired: 'expired',
  failed: 'failed for good',
  deleted: 'was deleted',
};

/** Length of the name of a job, and of a field in it, in characters. */
const nameLength = { whole: 70, field: 30 };

/** Such as `ship 4711 · DHL · standard`. */
function nameOf([tag = '', ...fields]: readonly string[]): string {
  const name = `${short(tag)} ${fields.map(short).join(' · ')}`.trim();
  return name.length > nameLength.whole ? `${name.slice(0, nameLength.whole)}…` : name;
}

function short(field: string): string {
  const text = field.replace(/^"(.*)"$/s, '$1');
  return text.length > nameLength.field ? `${text.slice(0, nameLength.field)}…` : text;
}

function stateText({ state, writtenMs, errors, crashes, ending }: ShownTuple): string {
  if (ending !== undefined && state !== 'dead') return `${state}, ending`;
  const isUntouched = state === 'ready' && errors + crashes === 0 && writtenMs !== undefined;
  return isUntouched ? `ready, written ${duration(Date.now() - writtenMs)} ago` : state;
}

/** Why a ready job waits, with its fields above those of the nearest worker. */
function Why({
  cause: { text, isStuck, nearest },
  fields,
}: {
  readonly cause: Cause;
  readonly fields: readonly string[];
}): JSX.Element {
  const row = (title: string, texts: readonly string[]): JSX.Element => (
    <tr>
      <th scope="row">{title}</th>
      {texts.map((field, at) => {
        const Field = nearest?.differs.includes(at) ? 'mark' : 'span';
        return (
          <td key={at}>
            <Field>
              <bdi>
                {field.length > nameLength.field ? `${field.slice(0, nameLength.field)}…` : field}
              </bdi>
            </Field>
          </td>
        );
      })}
    </tr>
  );
  return (
    <section class={`cause ${isStuck ? 'stuck' : ''}`} aria-label="Why it waits">
      <p>{text}</p>
      {nearest && (
        <div tabindex={0}>
          <table>
            <tbody>
              {row('job', fields)}
              {row('worker', nearest.fields)}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}

/** What has happened to the tuple, also if it is gone. */
function Events({
  space,
  followed,
}: {
  readonly space: string;
  readonly followed: Followed;
}): JSX.Element {
  return (
    <>
      <h2 title="The cluster keeps events for 10 minutes by default">What happened lately</h2>
      {followed.error !== undefined && <pre class="error">{followed.error}</pre>}
      {followed.events.length > 0 ? (
        <EventTable space={space} followed={followed} isOfOne />
      ) : (
        <p class="hint">{followed.isOpen ? 'Nothing' : 'Loading…'}</p>
      )}
    </>
  );
}

/** What happens at the due time of a job in these states. */
const dueNames: Partial<Record<ShownTuple['state'], string>> = {
  claimed: 'Claim ends',
  waiting: 'Times out',
};

function Facts({ tuple }: { readonly tuple: ShownTuple }): JSX.Element {
  const { state, worker, claimedMs, dueMs, writtenMs, expiresMs, errors, crashes, reasons } = tuple;
  return (
    <dl class="facts">
      <Fact name="State">
        <State state={state} /> <span class="hint">{states[state]}</span>
      </Fact>
      {state === 'claimed' && (
        <Fact name="Claimed">
          <Time ms={claimedMs} /> by <bdi>{worker}</bdi>
        </Fact>
      )}
      {dueMs !== undefined && (
        <Fact name={dueNames[state] ?? 'Ready'}>
          <Time ms={dueMs} />
        </Fact>
      )}
      {tuple.wait !== undefined && (
        <Fact name="Waiting">
          <bdi>{tuple.wait}</bdi>
        </Fact>
      )}
      {tuple.ending !== undefined && (
        <Fact name="Ending">
          <bdi>{tuple.ending}</bdi>{' '}
          {state !== 'dead' && <span class="hint">A worker will end it</span>}
        </Fact>
      )}
      {tuple.input !== undefined && (
        <Fact name="This run began with">
          <bdi>{tuple.input}</bdi>
        </Fact>
      )}
      {tuple.steps.length > 0 && (
        <Fact name="Steps done">
          <bdi>{tuple.steps.join(', ')}</bdi>
        </Fact>
      )}
      {tuple.begunSteps.length > 0 && (
        <Fact name="Steps begun">
          <bdi>{tuple.begunSteps.join(', ')}</bdi>
        </Fact>
      )}
      <Fact name="Id">{tuple.id}</Fact>
      <Fact name="Written">
        <Time ms={writtenMs} />
      </Fact>
      {expiresMs !== undefined && (
        <Fact name="Expires">
          <Time ms={expiresMs} />
        </Fact>
      )}
      <Fact name="Failures">
        {errors + crashes === 0
          ? 'none'
          : `${some(errors, 'error')}, ${number(crashes)} ${crashes === 1 ? 'crash' : 'crashes'}`}
        {reasons.length > 0 && (
          <ol class="reasons">
            {reasons.map((reason, at) => (
              <li key={at}>
                <bdi>{reason}</bdi>
              </li>
            ))}
          </ol>
        )}
      </Fact>
    </dl>
  );
}

function Fact({
  name,
  children,
}: {
  readonly name: string;
  readonly children: ComponentChildren;
}): JSX.Element {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </div>
  );
}

/** The browser needs long to lay out a longer text. */
const shownLength = 5_000;

/** A link to the tuples with the same tag and the same value in this field. Undefined if it is long. */
function similarTo(space: string, fields: readonly string[], at: number): string | undefined {
  const [tag = '', value = ''] = [fields[0], fields[at]];
  if (tag.length + value.length > similarLength) return undefined;
  const others = Array.from({ length: at }, (_, each) => (each === 0 ? tag : '*'));
  return linkTo('tuples', space, { q: [...others, value, '...'].join(',') });
}

const similarLength = 200;

function Field({
  name,
  text,
  similar,
}: {
  readonly name: string | undefined;
  readonly text: string;
  readonly similar: string | undefined;
}): JSX.Element {
  const [isWhole, setWhole] = useState(text.length <= shownLength);
  return (
    <li>
      <pre>
        {name !== undefined && <span class="hint">{name}: </span>}
        <bdi>{isWhole ? text : `${text.slice(0, shownLength)}…`}</bdi>
        {similar !== undefined && (
          <a href={similar} title="Tuples with the same value">
            find all
          </a>
        )}
      </pre>
      {!isWhole && (
        <button type="button" class="quiet" onClick={() => setWhole(true)}>
          Show all {number(text.length)} characters
        </button>
      )}
    </li>
  );
}
