/** Merges the partitions of a tag, or splits it. Only `define` makes this call. */
import type { Value } from '@tuplet/proto';
import type { CallId } from '../../../../base/ids.ts';
import type { Call, CallPorts } from '../requests/call.ts';
import type { Answer, ArrangeRequest } from '../requests/request.ts';
import type { RoutedSpace } from '../routing/routing.ts';

/** `busy`: the attempts have failed, but a later one can succeed. */
export type Arranged = 'done' | 'busy' | 'too-large';

/** Changes the layout of tags. `TagArranger` implements it. */
export interface Arranger {
  /** Whether each tag with a key should be spread as soon as it is defined. */
  readonly spreadsKeys: boolean;
  /** Gives the tag this layout. Begins no other split or merge after the signal. */
  arrange(
    space: RoutedSpace,
    tag: Value,
    layout: ArrangeRequest['layout'],
    signal: AbortSignal,
  ): Promise<Arranged>;
}

const answers: Readonly<Record<Arranged, Answer>> = {
  done: { kind: 'nothing' },
  busy: {
    reason: 'MOVE_IN_PROGRESS',
    message:
      'the tag must merge first, but its partitions are busy; if this lasts, pause its workers and takes',
  },
  'too-large': { reason: 'DEFINITION_INVALID', message: 'the tag is too large to merge' },
};

export function arrangeCall(
  { ports, arranger }: { readonly ports: CallPorts; readonly arranger: Arranger | undefined },
  number: CallId,
  space: RoutedSpace,
  { tag, layout }: ArrangeRequest,
): Call {
  const ending = new AbortController();
  const end = (result: Arranged = 'busy'): void => {
    ending.abort();
    ports.answer(number, answers[result]);
  };
  return {
    start: () => {
      if (arranger === undefined) end('too-large');
      else void arranger.arrange(space, tag, layout, ending.signal).then(end);
    },
    giveUp: end,
    abandon: () => ending.abort(),
  };
}
