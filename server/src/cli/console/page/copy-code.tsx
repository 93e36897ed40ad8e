/** Shows the command and the program that do the same as the page, and copies them. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { ConsoleCalls } from '../api.ts';
import { Dialog } from './dialog.tsx';
import { some } from './parts.tsx';
import { call } from './server-calls.ts';

type Answer = Awaited<ReturnType<ConsoleCalls['code']>>;

/** `wanted`: all matches, or those with these ids. */
export function CopyCode({
  wanted,
}: {
  readonly wanted: Parameters<ConsoleCalls['code']>[0];
}): JSX.Element {
  const [found, setFound] = useState<Answer | string>();
  const open = (): void => {
    call('code', wanted).then(setFound, ({ message }: Error) => setFound(message));
  };
  return (
    <>
      <button
        type="button"
        data-key="c"
        data-does="copy as code"
        title="Show a command and a program that do the same (c)"
        onClick={open}
      >
        Copy as code…
      </button>
      {found !== undefined && (
        <Dialog title="Copy as code" onClose={() => setFound(undefined)}>
          {typeof found === 'string' ? (
            <pre class="error">{found}</pre>
          ) : (
            <Codes found={found} chosen={wanted.ids?.length} />
          )}
        </Dialog>
      )}
    </>
  );
}

function Codes({
  found: { matches, codes },
  chosen = matches,
}: {
  readonly found: Answer;
  readonly chosen?: number | undefined;
}): JSX.Element {
  const [at, setAt] = useState(0);
  const code = codes[at];
  return (
    <>
      <label>
        What it does{' '}
        <select onChange={({ currentTarget }) => setAt(currentTarget.selectedIndex)}>
          {codes.map(({ name }) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </label>
      <p class={matches > chosen ? 'failure' : 'hint'}>
        It finds {some(matches, 'tuple')} now
        {matches > chosen &&
          `, not only the ${chosen} that you have selected, because it also matches similar ones`}
        .
      </p>
      <Copied title="Command line" text={code?.command ?? ''} />
      <Copied title="TypeScript" text={code?.program ?? ''} />
    </>
  );
}

function Copied({ title, text }: { readonly title: string; readonly text: string }): JSX.Element {
  const [copied, setCopied] = useState('');
  return (
    <section class="code">
      <h3>{title}</h3>
      <button
        type="button"
        aria-label={`Copy: ${title}`}
        onClick={() => void navigator.clipboard.writeText(text).then(() => setCopied(text))}
      >
        {copied === text ? 'Copied' : 'Copy'}
      </button>
      <pre tabindex={0}>{text}</pre>
    </section>
  );
}
