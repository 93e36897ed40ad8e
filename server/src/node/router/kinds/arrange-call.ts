/** Merges the partitions of a tag, or splits it. Only `define` makes this call. */
import type { Value } from '@tuplet/proto';
import type { CallId } from '../../../base/ids.ts';
import type { Call, CallPorts } from '../call.ts';
import type { Failure } from '../failure.ts';
import type { ArrangeRequest } from '../request.ts';
import type { RoutedSpace } from '../routing.ts';

/** Changes the layout of tags. `TagArranger` implements it. */
export interface Arranger {
  /** Whether each tag with a key should be spread as soon as it is defined. */
  readonly spreadsKeys: boolean;
  /** Resolves with whether the tag has this layout. Begins no other split or merge after the signal. */
  arrange(
    space: RoutedSpace,
    tag: Value,
    layout: ArrangeRequest['layout'],
    signal: AbortSignal,
  ): Promise<boolean>;
}

const notArranged: Failure = { reason: 'MOVE_IN_PROGRESS', message: 'the tag has kept its layout' };

export function arrangeCall(
  { ports, arranger }: { readonly ports: CallPorts; readonly arranger: Arranger | undefined },
  number: CallId,
  space: RoutedSpace,
  { tag, layout }: ArrangeRequest,
): Call {
  const ending = new AbortController();
  const end = (isDone = false): void => {
    ending.abort();
    ports.answer(number, isDone ? { kind: 'nothing' } : notArranged);
  };
  return {
    start: () => {
      if (arranger === undefined) end();
      else void arranger.arrange(space, tag, layout, ending.signal).then(end);
    },
    giveUp: end,
    abandon: () => ending.abort(),
  };
}
