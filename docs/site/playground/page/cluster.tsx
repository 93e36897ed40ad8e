/** The right half of the page: the nodes, the tuples in each stage, and their counts. */
import type { JSX } from 'preact';
import type { Stage, Tag, Tuples } from '../messages.ts';
import type { TabProcesses } from './processes.ts';

const stages: readonly (readonly [Stage, string])[] = [
  ['waiting', 'Waiting'],
  ['working', 'Working'],
  ['done', 'Done'],
  ['dead', 'Dead'],
];

function summaryOf({ nodes, leaders }: TabProcesses): { text: string; tone: string } {
  const down = [...nodes.values()].filter(({ state }) => state === 'down').length;
  if (leaders.length === 0)
    return down === 0
      ? { text: 'The nodes are starting…', tone: '' }
      : { text: 'A new cluster needs all three nodes. Restart the others.', tone: 'bad' };
  if (down > 1)
    return {
      text: 'No majority: the data is safe, and writes wait up to 30 s until two nodes run.',
      tone: 'bad',
    };
  if (leaders.includes('')) return { text: 'The nodes are electing leaders…', tone: 'warn' };
  if (down === 1) return { text: 'Two of three nodes run, so the work continues.', tone: 'warn' };
  return { text: 'Every tuple is on all three nodes. Kill any of them.', tone: '' };
}

export function Nodes({ processes }: { readonly processes: TabProcesses }): JSX.Element {
  const { nodes, tuples } = processes;
  const { text, tone } = summaryOf(processes);
  const leaders = tone === 'bad' ? processes.leaders.map(() => '') : processes.leaders;
  return (
    <section aria-labelledby="nodes">
      <header>
        <h2 id="nodes">Nodes</h2>
        <p role="status" class={tone}>
          {text}
        </p>
      </header>
      <ul class="nodes">
        {[...nodes].map(([name, { state }]) => {
          const led = leaders.filter((leader) => leader === name).length;
          const tags = tuples.tags.filter(({ partition }) => leaders[partition - 1] === name);
          const action = state === 'down' ? 'Restart' : 'Kill';
          const told = { up: `leads ${led} of ${leaders.length}`, down: 'killed' };
          return (
            <li key={name} class={state} aria-label={name}>
              <h3>{name}</h3>
              <p>
                {state === 'starting' ? 'starting…' : told[state]}
                {state === 'up' && <span> partitions</span>}
              </p>
              <div class="partitions" aria-hidden="true">
                {leaders.map((leader) => (
                  <i class={leader === name ? 'led' : ''} />
                ))}
              </div>
              <p class="tags">
                {tags.length > 0 && 'leader for '}
                <b>{tags.map((tag) => tag.name).join(', ')}</b>
              </p>
              <button
                type="button"
                aria-label={`${action} ${name}`}
                onClick={() =>
                  state === 'down' ? processes.startNode(name) : processes.kill(name)
                }
              >
                {action}
              </button>
            </li>
          );
        })}
      </ul>
    </section>
  );
}

export function Stages({ tuples }: { readonly tuples: Tuples }): JSX.Element {
  const total = (stage: Stage | 'written'): number =>
    tuples.tags.reduce((sum, tag) => sum + tag[stage], 0);
  const shown = stages.filter(([stage]) => stage !== 'dead' || total(stage) > 0);
  const counted = (name: Stage | 'written'): string =>
    `${total(name).toLocaleString('en')} ${name}`;
  const sum = `${counted('written')} = ${shown.map(([stage]) => counted(stage)).join(' + ')}`;
  return (
    <section aria-labelledby="tuples">
      <header>
        <h2 id="tuples">Tuples</h2>
        <p>{tuples.tags.length === 0 ? 'None yet. Run the program.' : sum}</p>
      </header>
      <div class="stages">
        {shown.map(([stage, title]) => (
          <div key={stage} class={stage}>
            <h3>
              {title} <b>{total(stage).toLocaleString('en')}</b>
            </h3>
            <ul>
              {tuples.stages[stage].map(({ key, text, note }) => (
                <li key={key} title={text}>
                  <code>{text}</code>
                  <small>{note}</small>
                </li>
              ))}
            </ul>
          </div>
        ))}
      </div>
      {tuples.tags.length > 0 && <Counts tags={tuples.tags} />}
    </section>
  );
}

function Counts({ tags }: { readonly tags: readonly Tag[] }): JSX.Element {
  const columns = [['written', 'Written'] as const, ...stages];
  return (
    <table aria-label="Tuples by tag">
      <thead>
        <tr>
          <th scope="col">Tag</th>
          {columns.map(([, title]) => (
            <th scope="col">{title}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {tags.map((tag) => (
          <tr key={tag.name}>
            <th scope="row">{tag.name}</th>
            {columns.map(([column]) => (
              <td>{tag[column].toLocaleString('en')}</td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
