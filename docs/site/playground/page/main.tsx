/** The page of the playground: the program on the left, the cluster on the right. */
import { type JSX, render } from 'preact';
import { Nodes, Stages } from './cluster.tsx';
import { Editor } from './editor.tsx';
import { type OutputLine, TabProcesses } from './processes.ts';

interface Example {
  /** The anchor of its section in Getting started. */
  readonly id: string;
  readonly title: string;
  readonly code: string;
}

/** The build puts the examples and the script of the processes into the page. */
const embedded = (id: string): string => document.getElementById(id)?.textContent ?? '';
const examples: readonly [Example, ...Example[]] = JSON.parse(embedded('examples'));
const script = URL.createObjectURL(new Blob([embedded('process')], { type: 'text/javascript' }));

const exampleInAddress = (): Example =>
  examples.find(({ id }) => `#${id}` === location.hash) ?? examples[0];

let example = exampleInAddress();
/** The visitor's versions of examples, so that a look at another one loses no edits. */
const edited = new Map<Example, string>();
/** The program that the output belongs to. */
let started = '';
let isDrawn = true;
let processes = new TabProcesses(script, changed);

const code = (): string => edited.get(example) ?? example.code;

function changed(): void {
  if (isDrawn) requestAnimationFrame(draw);
  isDrawn = false;
}

function draw(): void {
  isDrawn = true;
  render(<Playground />, document.getElementById('playground') ?? document.body);
}

function run(): void {
  started = code();
  processes.run(started);
  draw();
}

function reset(): void {
  processes.close();
  processes = new TabProcesses(script, changed);
}

function Output({ lines }: { readonly lines: readonly OutputLine[] }): JSX.Element {
  const isWaiting = processes.program === 'waiting';
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
    <div class="output" role="log" aria-label="Output" tabIndex={0}>
      <div>
        {lines.map(({ kind, text, line }) => (
          <p class={kind}>{line === undefined ? text : `Line ${line}: ${text}`}</p>
        ))}
        {isWaiting && <p class="note">Waiting for the cluster…</p>}
        {!processes.isUsed && <p class="note">Edit the program, and run it (Ctrl+Enter).</p>}
      </div>
    </div>
  );
}

function Playground(): JSX.Element {
  const [first, ...others] = examples;
  const isRunning = processes.program !== 'none';
  const stop = (): void => processes.stop({ kind: 'note', text: 'Stopped.' });
  const choose = (id: string): void => location.replace(`#${id}`);
  const edit = (text: string): void => {
    edited.set(example, text);
    draw();
  };
  return (
    <>
      <section class="program" aria-label="Your program">
        <div class="tools">
          <select
            aria-label="Example"
            value={example.id}
            onChange={({ currentTarget }) => choose(currentTarget.value)}
          >
            <option value={first.id}>{first.title}</option>
            <optgroup label="From Getting started">
              {others.map(({ id, title }) => (
                <option value={id}>{title}</option>
              ))}
            </optgroup>
          </select>
          <button type="button" title="Start again with an empty cluster" onClick={reset}>
            Reset
          </button>
          <button type="button" class={isRunning ? 'stop' : 'run'} onClick={isRunning ? stop : run}>
            {isRunning ? 'Stop' : 'Run'}
          </button>
        </div>
        <Editor
          code={code()}
          failedLine={code() === started ? processes.output.at(-1)?.line : undefined}
          onChange={edit}
        />
        <Output lines={processes.output} />
      </section>
      <div class="cluster">
        <Nodes processes={processes} />
        <Stages tuples={processes.tuples} />
      </div>
    </>
  );
}

addEventListener('hashchange', () => {
  example = exampleInAddress();
  if (processes.isUsed) reset();
  draw();
});
addEventListener('keydown', (event) => {
  if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return;
  event.preventDefault();
  run();
});
try {
  // The choice of light or dark in the rest of the site.
  const scheme = localStorage.getItem('vitepress-theme-appearance');
  if (scheme === 'light' || scheme === 'dark') document.documentElement.style.colorScheme = scheme;
} catch {
  // The browser forbids storage, so the system decides.
}
document.getElementById('playground')?.replaceChildren();
draw();
