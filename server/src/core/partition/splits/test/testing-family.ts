/** Splits and merges the partitions of drivers. */
import { present } from '../../../../base/assert.ts';
import type { LogIndex, PartitionId, Slot } from '../../../../base/ids.ts';
import { encodeMessage } from '../../../../base/wire-fields.ts';
import type { CloseCommand, MergeCommand, OutboxMessage } from '../../../../schema/gen/log.ts';
import type { Merge } from '../../../../schema/gen/map.ts';
import { writeChildContents } from '../../../../schema/gen/snapshot.ts';
import { Driver, home } from '../../test/testing-driver.ts';
import { contentsOf } from '../close-child.ts';
import { divide } from '../division.ts';

export const child = 3 as PartitionId;
/** A partition outside the family. */
export const elsewhere = 2 as PartitionId;
/** Tuples in this slot move to the child. */
export const slot = 100 as Slot;
export const splitCommand = {
  kind: 'split',
  attempt: 5 as LogIndex,
  child: child as PartitionId,
  cut: { slot: slot as Slot },
  voters: [1],
  layout: 1,
} as const;

/** Returns the child. `earlier`: the merge of the last partition with its number. */
export function split(parent: Driver, earlier?: Merge): Driver {
  parent.do({ kind: 'lead' });
  const { state } = parent;
  const again = earlier && {
    earlier,
    layout: earlier.layout + 1,
    attempt: (5 + earlier.layout) as LogIndex,
  };
  const command = { ...splitCommand, ...again };
  const entry = { level: parent.level, timestampMs: state.timestampMs, command };
  state.apply((state.appliedIndex + 1) as LogIndex, entry);
  const steps = divide(state, present(state.division, 'the partition splits'), new Map());
  let step = steps.next();
  while (!step.done) step = steps.next();
  return Object.assign(new Driver(), { state: step.value, timestampMs: parent.timestampMs });
}

export function closeCommand({ state }: Driver): CloseCommand {
  const contents = contentsOf(state, () => true);
  const encoded = encodeMessage(writeChildContents, contents);
  return {
    kind: 'close',
    attempt: 6 as LogIndex,
    layout: state.family.layout + 1,
    contents: encoded,
  };
}

/** Closes a child, and returns the command for its parent. */
export function close(closing: Driver): MergeCommand {
  closing.do(closeCommand(closing));
  const { parent } = present(closing.state.family.birth, 'only a child can close');
  const { number, closed } = present(closing.state.outbox.to(parent).at(-1), 'the child closes');
  return { kind: 'merge', number, closed: present(closed, 'the last message has the contents') };
}

/** Applies the next message from `elsewhere`. */
export function deliver(to: Driver, message: Partial<OutboxMessage>): void {
  const number = to.state.outbox.receivedFrom(elsewhere) + 1;
  const outboxMessages = [{ number, space: home, tuples: [], ...message }];
  to.do({ kind: 'deliver', from: elsewhere, outboxMessages });
}
