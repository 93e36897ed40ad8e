/** Passes on the parts of an outbox message that belong to children of its receiver (protocol Y6). */

import { CompiledCut, FieldOffsets, type Template } from '@tuplet/proto';
import type { NewTuple, OutboxMessage, WaitMessage, WaitRequest } from '../../../schema/gen/log.ts';
import type { Split } from '../../../schema/gen/map.ts';
import { allNeeds, templateOf } from '../jobs/wait-table.ts';
import type { SplitParts } from './split-parts.ts';

type ForwardParts = Pick<SplitParts, 'family' | 'outbox' | 'waits'>;

const offsets = new FieldOffsets();

/** Forwards the tuples of children that the sender has not known. Returns those that stay. */
export function forward(
  state: ForwardParts,
  message: Pick<OutboxMessage, 'space' | 'tuples' | 'layout'>,
): readonly NewTuple[] {
  const { space, layout } = message;
  let staying = message.tuples;
  for (const { child, cut } of staying.length > 0 ? state.family.unknownChildren(message) : []) {
    const compiled = CompiledCut.of(cut);
    const tuples = new Set(
      staying.filter(({ slot, bytes }) => compiled.moves(space, slot, bytes, offsets.scan(bytes))),
    );
    staying = staying.filter((tuple) => !tuples.has(tuple));
    if (tuples.size > 0)
      state.outbox.add(child, { space, tuples: [...tuples], layout, isForwarded: true });
  }
  return staying;
}

/** A1: stores or removes a wait, here and in the children that can have its matches. */
export function receiveWait(state: ForwardParts, message: WaitMessage): void {
  const { family, waits, outbox } = state;
  const isRequest = message.kind === 'request';
  const last = isRequest ? waits.ofJob(message.job.tuple) : waits.get(message.job);
  const had = last === undefined ? [] : childrenWith(family.children, last);
  const has = isRequest ? childrenWith(family.children, message) : [];
  const send = ({ child }: Split, { space }: WaitRequest, wait: WaitMessage): unknown =>
    outbox.add(child, { space, tuples: [], wait, isForwarded: true });
  if (last !== undefined)
    for (const split of had)
      if (!has.includes(split)) send(split, last, { kind: 'end', job: last.job });
  if (isRequest) {
    for (const split of has) send(split, message, message);
    waits.add(message);
  } else waits.delete(message.job);
}

/** The splits whose children can have tuples that a job waits for. `splits` are those of one parent, the oldest first. */
export function childrenWith(splits: readonly Split[], wait: WaitRequest): readonly Split[] {
  const { space, slots = [] } = wait;
  // An earlier split has moved the slots from here on.
  let slotEnd = Number.POSITIVE_INFINITY;
  let templates: readonly Template[] | undefined;
  return splits.filter(({ cut }) => {
    const compiled = CompiledCut.of(cut);
    if (!compiled.concerns(space)) return false;
    if (slots.length === 0) return true;
    if (compiled.space === undefined) {
      const isMoved = slots.some((each) => each >= cut.slot && each < slotEnd);
      slotEnd = Math.min(slotEnd, cut.slot);
      return isMoved;
    }
    templates ??= allNeeds(wait).map(templateOf);
    return templates.some((template) => compiled.mayMoveMatch(template));
  });
}
