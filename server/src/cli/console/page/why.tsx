import type { JSX } from 'preact';
import type { Sample } from '../api.ts';
import { linkTo } from './page-address.ts';
import {
  duration,
  Loading,
  OtherSpaces,
  StateLinks,
  some,
  TemplateField,
  useCall,
} from './parts.tsx';
import { TupleTable } from './tuple-table.tsx';

/** Waiting calls beside ready tuples, and which field keeps them apart. */
export function Why({
  sample,
  space,
  template,
}: {
  readonly sample: Sample;
  readonly space: string;
  readonly template: string | undefined;
}): JSX.Element {
  const waiting = sample.waiting.filter((each) => each.space === space);
  const chosen = template ?? waiting[0]?.template;
  return (
    <>
      <h1>Why is nothing taken?</h1>
      <TemplateField
        space={space}
        value={template ?? ''}
        label="Explain a template"
        action="Explain"
        onSearch={(text) => linkTo('why', space, { template: text })}
      />
      <div class="sides">
        <section>
          <h2>Idle workers</h2>
          {waiting.length === 0 && !sample.isLoading && (
            <div class="empty">
              No worker or other call waits in {space}. Start a worker, or type its template above
              to see what it would find.
              <OtherSpaces
                sample={sample}
                space={space}
                countIn={(load) => load.waitingCalls}
                linkTo={(name) => linkTo('why', name)}
              />
            </div>
          )}
          <ul class="waiting-calls">
            {waiting.map((each) => (
              <li key={`${each.template} ${each.kind} ${each.client}`}>
                <a
                  data-row
                  href={linkTo('why', space, { template: each.template })}
                  aria-current={each.template === chosen}
                >
                  <code>
                    <bdi>{each.template}</bdi>
                  </code>
                  <span>
                    {some(each.calls, each.kind)}, for {duration(each.oldestMs)}
                  </span>
                  <span>{each.client}</span>
                </a>
              </li>
            ))}
          </ul>
        </section>
        {chosen !== undefined && <Explanation sample={sample} space={space} template={chosen} />}
        {chosen === undefined &&
          (sample.isLoading ? (
            <Loading>Asking the nodes</Loading>
          ) : (
            <Ready sample={sample} space={space} />
          ))}
      </div>
    </>
  );
}

/** The oldest ready tuples, if there is no template to compare them with. */
function Ready({
  sample,
  space,
}: {
  readonly sample: Sample;
  readonly space: string;
}): JSX.Element {
  const oldest = {
    search: { space, q: '', state: 'ready' },
    order: 'oldest',
    from: 0,
    max: readyShown,
  } as const;
  const { answer, error } = useCall('tuples', oldest, sample);
  if (error !== undefined) return <pre class="error">{error}</pre>;
  const tuples = answer?.shown ?? [];
  return (
    <section>
      <h2>These tuples are ready</h2>
      {answer !== undefined && tuples.length === 0 && (
        <p class="empty">
          No tuple is ready in {space}. To write one, run{' '}
          <code>tuplet write --space {space} 'job,42'</code>
        </p>
      )}
      {tuples.length > 0 && <TupleTable space={space} shown={tuples} />}
    </section>
  );
}

const readyShown = 50;

function Explanation({
  sample,
  space,
  template,
}: {
  readonly sample: Sample;
  readonly space: string;
  readonly template: string;
}): JSX.Element {
  const { answer, error } = useCall('explain', { space, template }, sample);
  if (error !== undefined) return <pre class="error">{error}</pre>;
  if (answer === undefined) return <Loading>Comparing</Loading>;
  const { counts, misses } = answer;
  const hasOthers = Object.values(counts).some((count) => count > 0);
  return (
    <section>
      <h2>What it finds</h2>
      <p>
        <code>
          <bdi>{template}</bdi>
        </code>{' '}
        {counts.ready > 0 ? 'matches ' : `matches no ready tuple${hasOthers ? ', only ' : ''}`}
        <StateLinks space={space} template={template} counts={counts} />
      </p>
      {counts.ready === 0 && (
        <p>
          {misses[0] === undefined ? (
            `No tuple is ready in ${space}.`
          ) : (
            <>
              In the nearest ready tuple, <strong>{misses[0].why}</strong>
            </>
          )}
        </p>
      )}
      {misses.length > 0 && <TupleTable space={space} shown={misses} />}
    </section>
  );
}
