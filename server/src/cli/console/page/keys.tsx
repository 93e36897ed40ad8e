/**
 * Keyboard shortcuts, and the list that explains them. An element with `data-key` is focused or
 * clicked by this key, and the list of keys shows its `data-does`.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { Dialog } from './dialog.tsx';

function isTyping({ target }: KeyboardEvent): boolean {
  return target instanceof HTMLElement && target.matches('input:not([type=checkbox]), select');
}

/** Moves the focus between the links of rows. */
function move(step: 1 | -1): void {
  const links = [...document.querySelectorAll<HTMLElement>('[data-row]')];
  const at = links.indexOf(document.activeElement as HTMLElement);
  const next = at < 0 ? 0 : at + step;
  links[next]?.focus();
}

function onKey(event: KeyboardEvent): void {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (document.querySelector('dialog[open]') !== null) return;
  if (isTyping(event)) {
    if (event.key === 'Escape') (event.target as HTMLElement).blur();
    return;
  }
  const target = document.querySelector<HTMLElement>(`[data-key="${CSS.escape(event.key)}"]`);
  if (target !== null) {
    if (target.matches('input:not([type=checkbox])')) target.focus();
    else target.click();
  } else if (event.key === 'j' || event.key === 'ArrowDown') move(1);
  else if (event.key === 'k' || event.key === 'ArrowUp') move(-1);
  else if (event.key === 'x')
    document.activeElement?.closest('tr')?.querySelector<HTMLElement>('[type=checkbox]')?.click();
  else return;
  event.preventDefault();
}

/** The button `?`, and the list of the keys of this page. */
export function Keys(): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  useEffect(() => {
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, []);
  return (
    <>
      <button
        type="button"
        class="quiet"
        data-key="?"
        data-does="list the keys"
        aria-label="List the keys"
        title="List the keys (?)"
        onClick={() => setOpen(true)}
      >
        ?
      </button>
      {isOpen && (
        <Dialog title="Keys" onClose={() => setOpen(false)}>
          <dl class="keys">
            {keysOfPage().map(([key, does]) => (
              <div key={key}>
                <dt>
                  <kbd>{key}</kbd>
                </dt>
                <dd>{does}</dd>
              </div>
            ))}
          </dl>
        </Dialog>
      )}
    </>
  );
}

function keysOfPage(): readonly (readonly [string, string])[] {
  const marked = [...document.querySelectorAll<HTMLElement>('[data-key]')].map(
    ({ dataset: { key = '', does = '' } }) => [key, does] as const,
  );
  const hasRows = document.querySelector('[data-row]') !== null;
  const hasBoxes = document.querySelector('tbody [type=checkbox]') !== null;
  return [
    ...marked,
    ...(hasRows ? ([['j k', 'next or previous row; Enter opens it']] as const) : []),
    ...(hasBoxes ? ([['x', 'select this row']] as const) : []),
  ];
}
