/** The editor: a transparent text area above the same text in colors. */
import type { JSX } from 'preact';

const token =
  /(?<comment>\/\/.*)|(?<string>'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*"|`[^`]*`)|(?<number>\b\d[\d_.]*)|(?<keyword>(?<![.\w])(?:import|from|as|const|let|using|async|await|function|return|if|else|for|of|while|break|throw|try|catch|new|true|false)\b)|\w+|\s+|./g;

function colored(line: string): (JSX.Element | string)[] {
  return [...line.matchAll(token)].map(({ 0: text, groups = {} }) => {
    const kind = Object.keys(groups).find((name) => groups[name] !== undefined);
    return kind === undefined ? text : <span class={kind}>{text}</span>;
  });
}

/** A new line begins with the indentation of the previous one. Tab still leaves the editor. */
function indent(event: KeyboardEvent & { readonly currentTarget: HTMLTextAreaElement }): void {
  if (event.key !== 'Enter' || event.ctrlKey || event.metaKey || event.isComposing) return;
  const { value, selectionStart } = event.currentTarget;
  const line = value.slice(0, selectionStart).split('\n').at(-1) ?? '';
  const spaces = `${/^ */.exec(line)?.[0]}${/[{([]$/.test(line) ? '  ' : ''}`;
  // Unlike a new value, this can be undone.
  if (document.execCommand('insertText', false, `\n${spaces}`)) event.preventDefault();
}

export function Editor(props: {
  readonly code: string;
  readonly failedLine: number | undefined;
  readonly onChange: (code: string) => void;
}): JSX.Element {
  return (
    <div class="editor">
      <div class="sheet">
        <div aria-hidden="true">
          {props.code.split('\n').map((line, at) => (
            <div class={at + 1 === props.failedLine ? 'line failed' : 'line'}>{colored(line)}</div>
          ))}
        </div>
        <textarea
          aria-label="Program"
          value={props.code}
          spellcheck={false}
          autocapitalize="off"
          autocomplete="off"
          onInput={({ currentTarget }) => props.onChange(currentTarget.value)}
          onKeyDown={indent}
        />
      </div>
    </div>
  );
}
