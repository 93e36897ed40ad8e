/** The buttons that retry, cancel and delete tuples. They ask first, unless they retry only a few. */
import type { TupleState } from '@tuplet/client';
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Sample, Selection, ShownTuple, TupleVersion } from '../api.ts';
import { Dialog } from './dialog.tsx';
import { number, some } from './parts.tsx';
import { call } from './server-calls.ts';

type Action = 'redrive' | 'cancel' | 'delete';

/** Number of jobs that are retried without confirmation. */
const unaskedMax = 10;
/** Number of steps that the question before a delete names. */
const stepsShown = 10;

export function selectionOf(tuples: readonly TupleVersion[]): Selection {
  return {
    tuples: tuples.map(({ id, revision, state, canRetry }) => ({ id, revision, state, canRetry })),
  };
}

export function isRecord({ kinds }: Sample, space: string, { fields, state }: ShownTuple): boolean {
  if (state !== 'ready') return false;
  return kinds.some(
    (kind) => kind.space === space && kind.tag === fields[0] && kind.role === 'record',
  );
}

interface ChangeButtonsProps {
  readonly space: string;
  readonly selection: Selection;
  /** Number of selected tuples. */
  readonly count: number;
  /** Those of them that the page has read. */
  readonly shown?: readonly ShownTuple[];
  /** Whether they are no jobs. No worker would end them after a cancel. */
  readonly areRecords?: boolean;
  /** What they are called. Default: job. */
  readonly noun?: string;
  /** Whether there can be more than `count`. */
  readonly isMore?: boolean;
  /** The state of all of them. Undefined if they can have different ones. */
  readonly state: TupleState | undefined;
  /** The address of the selected tuple, if there is only one and the page shows others, too. */
  readonly link?: string | undefined;
  /** Shows only the button that retries, or those that end jobs, without keys. */
  readonly only?: 'redrive' | 'end';
  /** Follows the verb on the button for a retry, such as `all`. */
  readonly which?: string | undefined;
  /** The reason that all of them have failed with. */
  readonly about?: string;
  /** Set if nothing is selected, but one click can select all matches and ask to cancel or delete them. */
  readonly all?: { readonly count: number; readonly select: () => void } | undefined;
  readonly onDone: () => void;
  /** Gets the outcome, if the buttons can disappear with their tuples. */
  readonly onSaid?: ((text: string) => void) | undefined;
  readonly children?: ComponentChildren;
}

export function ChangeButtons(props: ChangeButtonsProps): JSX.Element {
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
      const what = pastVerbs[action];
      const next =
        action === 'cancel' && done > 0 ? `. A worker will end ${done === 1 ? 'it' : 'them'}` : '';
      const rest = next + (done < count ? `. ${number(count - done)} ${notDone[action]}` : '');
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
  const endButton = (action: 'cancel' | 'delete', title: string): JSX.Element => (
    <button
      type="button"
      class={action === 'delete' ? 'danger' : ''}
      disabled={count === 0 && !all}
      {...(!only &&
        !all && {
          'data-key': action === 'delete' ? 'd' : 'e',
          'data-does': `${action} the selected jobs`,
        })}
      title={title}
      onClick={() => {
        all?.select();
        setAsked(action);
      }}
    >
      {verbs[action]}
      {all && ` all ${number(all.count)}`}…
    </button>
  );
  return (
    <>
      {canFail && only !== 'end' && (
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
      {only !== 'redrive' &&
        !props.areRecords &&
        endButton('cancel', 'End jobs, and let workers undo their steps')}
      {only !== 'redrive' &&
        endButton('delete', 'Remove tuples for good, without undoing their steps')}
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
  shown = [],
  noun = 'job',
  onYes,
  onNo,
}: ChangeButtonsProps & {
  readonly action: Action;
  readonly onYes: (action: Action, reason: string) => Promise<void>;
  readonly onNo: () => void;
}): JSX.Element {
  const deed = `${verbs[action]} ${isMore ? 'at least ' : ''}${some(count, noun)}`;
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
        <p>{consequences[action]}</p>
        {action === 'delete' && (
          <LostSteps shown={shown} isAll={shown.length === count && !isMore} />
        )}
        {(action === 'cancel' || (action === 'delete' && state !== 'dead')) && (
          <label>
            A reason for workers and the history (optional)
            <input name="reason" maxLength={500} autocomplete="off" />
          </label>
        )}
        <p class="buttons">
          <button type="submit" class={action === 'delete' ? 'danger' : ''}>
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

/** The steps that a delete would not undo. `isAll`: the page has read all selected tuples. */
function LostSteps({
  shown,
  isAll,
}: {
  readonly shown: readonly ShownTuple[];
  readonly isAll: boolean;
}): JSX.Element | null {
  const names = new Set(shown.flatMap(({ steps, begunSteps }) => [...steps, ...begunSteps]));
  if (names.size === 0 && isAll) return null;
  const listed = [...names].slice(0, stepsShown).join(', ');
  return (
    <p class="failure">
      {names.size === 0 ? (
        'Any steps that have begun are lost'
      ) : (
        <>
          These steps are lost: <bdi>{listed}</bdi>
        </>
      )}
      {names.size > (isAll ? stepsShown : 0) && ', and possibly others'}. To let workers undo them,
      cancel instead.
    </p>
  );
}

const verbs = { redrive: 'Retry', cancel: 'Cancel', delete: 'Delete' } as const;
const pastVerbs = { redrive: 'Retried', cancel: 'Cancelled', delete: 'Deleted' } as const;

const consequences = {
  redrive: 'Workers will retry the failed ones.',
  cancel:
    'A cancelled job can write no results. It stays until a worker has ended it, so that onDead can undo its steps.',
  delete: 'A deleted tuple is gone for good, and no code runs for it.',
} as const;

const notDone = {
  redrive: 'have not failed, or have changed meanwhile',
  cancel: 'were already ending or gone, or have changed meanwhile',
  delete: 'were already gone, or have changed meanwhile',
} as const;
