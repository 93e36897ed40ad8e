/** The buttons that retry and delete tuples. They ask before they delete, or retry many. */
import type { TupleState } from '@tuplet/client';
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Selection, TupleVersion } from '../api.ts';
import { Dialog } from './dialog.tsx';
import { number, some } from './parts.tsx';
import { call } from './server.ts';

type Action = 'redrive' | 'cancel';

/** Number of jobs that are retried without confirmation. */
const unaskedMax = 10;

export function selectionOf(tuples: readonly TupleVersion[]): Selection {
  return {
    tuples: tuples.map(({ id, revision, state, canRetry }) => ({ id, revision, state, canRetry })),
  };
}

interface ChangesProps {
  readonly space: string;
  readonly selection: Selection;
  /** Number of selected tuples. */
  readonly count: number;
  /** What they are called. Default: job. */
  readonly noun?: string;
  /** Whether there can be more than `count`. */
  readonly isMore?: boolean;
  /** The state of all of them. Undefined if they can have different ones. */
  readonly state: TupleState | undefined;
  /** The address of the selected tuple, if there is only one and the page shows others, too. */
  readonly link?: string | undefined;
  /** Shows only this button, without a key. */
  readonly only?: Action;
  /** Follows the verb on the button for a retry, such as `all`. */
  readonly which?: string | undefined;
  /** The reason that all of them have failed with. */
  readonly about?: string;
  /** Set if nothing is selected, but one click can select all matches and ask to delete them. */
  readonly all?: { readonly count: number; readonly select: () => void } | undefined;
  readonly onDone: () => void;
  /** Gets the outcome, if the buttons can disappear with their tuples. */
  readonly onSaid?: ((text: string) => void) | undefined;
  readonly children?: ComponentChildren;
}

export function Changes(props: ChangesProps): JSX.Element {
  const { space, count, isMore, state, link, only, which, all, onDone, onSaid, children } = props;
  const selection =
    'search' in props.selection && !isMore ? { ...props.selection, max: count } : props.selection;
  const isMany = isMore || count > unaskedMax;
  const canFail = state === undefined || state === 'dead' || state === 'delayed';
  const canRetry = 'search' in selection || selection.tuples.some((each) => each.canRetry);
  const [said, setSaid] = useState<ComponentChildren>('');
  const [asked, setAsked] = useState<Action>();
  const change = async (action: Action, reason = ''): Promise<void> => {
    setAsked(undefined);
    try {
      const done = await call('change', { space, action, selection, ...(reason && { reason }) });
      const what = action === 'redrive' ? 'Retried' : 'Deleted';
      const rest = done < count ? `. ${number(count - done)} ${notDone[action]}` : '';
      const jobs = some(done, props.noun ?? 'job');
      onSaid?.(`${what} ${jobs}${rest}`);
      setSaid(
        <>
          {what} {link !== undefined && done === 1 ? <a href={link}>{jobs}</a> : jobs}
          {rest}
        </>,
      );
    } catch (error) {
      (onSaid ?? setSaid)((error as Error).message);
    }
    onDone();
  };
  return (
    <>
      {canFail && only !== 'cancel' && (
        <button
          type="button"
          disabled={!canRetry}
          {...(!only && { 'data-key': 'r', 'data-does': 'retry the selected jobs' })}
          title="Give failed jobs new attempts"
          onClick={() => (isMany ? setAsked('redrive') : void change('redrive'))}
        >
          {state === 'delayed' ? 'Retry now' : 'Retry'}
          {which && ` ${which}`}
          {isMany && '…'}
        </button>
      )}
      {only !== 'redrive' && (
        <button
          type="button"
          disabled={count === 0 && !all}
          {...(!only && !all && { 'data-key': 'd', 'data-does': 'delete the selected jobs' })}
          title="Delete tuples, in whatever state they are"
          onClick={() => {
            all?.select();
            setAsked('cancel');
          }}
        >
          Delete
          {all && ` all ${number(all.count)}`}…
        </button>
      )}
      {children}
      {onSaid === undefined && <output>{said}</output>}
      {asked !== undefined && (
        <Question {...props} action={asked} onYes={change} onNo={() => setAsked(undefined)} />
      )}
    </>
  );
}

function Question({
  action,
  count,
  isMore,
  state,
  about,
  noun = 'job',
  onYes,
  onNo,
}: ChangesProps & {
  readonly action: Action;
  readonly onYes: (action: Action, reason: string) => Promise<void>;
  readonly onNo: () => void;
}): JSX.Element {
  const deed = `${action === 'redrive' ? 'Retry' : 'Delete'} ${isMore ? 'at least ' : ''}${some(count, noun)}`;
  return (
    <Dialog title={`${deed}?`} onClose={onNo}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          void onYes(action, String(new FormData(event.currentTarget).get('reason') ?? ''));
        }}
      >
        {about && (
          <p>
            Reason: <bdi class="failure">{about}</bdi>
          </p>
        )}
        <p>
          {action === 'redrive'
            ? 'Workers will retry the failed ones.'
            : `This deletes ${count === 1 ? 'it' : 'them'} for good.`}
        </p>
        {action === 'cancel' && state !== 'dead' && (
          <label>
            A worker that has claimed one is told to stop, with this reason (optional)
            <input name="reason" maxLength={500} autocomplete="off" />
          </label>
        )}
        <p class="buttons">
          <button type="submit" class={action === 'cancel' ? 'danger' : ''}>
            {deed}
          </button>
          <button type="button" onClick={onNo}>
            Change nothing
          </button>
        </p>
      </form>
    </Dialog>
  );
}

const notDone = {
  redrive: 'have not failed, or have changed meanwhile',
  cancel: 'were already gone, or have changed meanwhile',
} as const;
