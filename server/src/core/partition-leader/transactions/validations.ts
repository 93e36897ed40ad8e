/** Confirms the reads of a transaction without changes, or waits until they change (protocol T7, T9). */
import {
  type CallId,
  callKey,
  type RouterId,
  type SpaceId,
  type TupleId,
} from '../../../base/ids.ts';
import type { Answer, Validate } from '../../../schema/gen/coordination.ts';
import { describeRejection, rejected } from '../../../schema/rejections.ts';
import type { Footprint } from '../../partition/store/intents.ts';
import { lockedTooLong } from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { OpenRead } from '../context/open-reads.ts';

const changed: Answer = { kind: 'rejected', ...describeRejection(rejected('conflict')) };

export class Validations {
  readonly #context: LeaderContext;
  /** The calls that wait for a change. */
  readonly #waiting = new Map<string, { readonly from: RouterId; readonly stop: () => void }>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  receive(from: RouterId, received: Validate): void {
    const message = this.#withOwnReads(received);
    if (message.waits) this.#wait(from, message);
    else if (message.keepsHolds) this.#keepHolds(from, message);
    else this.#validate(from, message);
  }

  /** A validation ends its reads, so a user that guessed checks could abort every transaction of the space. */
  #withOwnReads(message: Validate): Validate {
    const { space, readOnlyUser } = message;
    if (readOnlyUser === undefined) return message;
    const { openReads } = this.#context;
    const reads = message.reads.map((id) => {
      const read = openReads.get(space, id);
      // No read has the counter 0.
      return read && read.readOnlyUser !== readOnlyUser ? { ...id, counter: 0 } : id;
    });
    return { ...message, reads };
  }

  /**
   * An intent that would change a read may already have committed, so the call waits for it. T10: the call wounds at
   * most one intent, or two writers could take turns forever. Its next run has holds, which block them.
   */
  #validate(from: RouterId, message: Validate, hasWounded = false): void {
    const { state, openReads, conflicts, blocked, ports } = this.#context;
    const { call, space, age } = message;
    const reads = openReads.allOf(space, message.reads);
    const intent =
      reads && state.intents.count > 0
        ? state.intents.blockerOf(footprintOfReads(space, reads))
        : undefined;
    const wounds = intent !== undefined && age < intent.age;
    if (intent !== undefined && !(wounds && hasWounded)) {
      const giveUp = (): void => this.#context.answer(from, call, lockedTooLong);
      const again = (): void => this.#validate(from, message, hasWounded || wounds);
      blocked.afterIntents([intent], age, again, giveUp);
      return;
    }
    openReads.closeAll(space, message.reads);
    if (reads !== undefined && intent === undefined)
      ports.confirm(() => this.#context.answer(from, call, { kind: 'done' }));
    else if (message.isProcedure) this.#context.answer(from, call, changed);
    else
      this.#context.answer(from, call, {
        kind: 'rejected',
        ...describeRejection(conflicts.count(space, message.reads)),
      });
  }

  /**
   * T12: gives these holds the oldest age, so that they block older transactions too. This cannot deadlock, because
   * their transaction already holds all its tuples and waits for no other.
   */
  #keepHolds(from: RouterId, { call, space, reads: ids }: Validate): void {
    const { openReads, holds } = this.#context;
    const reads = openReads.allOf(space, ids);
    const areHeld = reads?.every((read) => holds.has(read));
    for (const read of (areHeld && reads) || []) read.age = 0;
    this.#context.answer(from, call, areHeld ? { kind: 'done' } : changed);
  }

  #wait(from: RouterId, { call, space, reads }: Validate): void {
    const key = callKey(from, call);
    let isOver = false;
    const stop = this.#context.openReads.watch(space, reads, () => {
      isOver = true;
      this.#waiting.delete(key);
      this.#context.answer(from, call, changed);
    });
    if (!isOver) this.#waiting.set(key, { from, stop });
  }

  cancel(from: RouterId, call: CallId): void {
    this.#waiting.get(callKey(from, call))?.stop();
    this.#waiting.delete(callKey(from, call));
  }

  dropRouter(router: RouterId): void {
    for (const [key, { from, stop }] of this.#waiting) {
      if (from !== router) continue;
      stop();
      this.#waiting.delete(key);
    }
  }
}

/** Uses the hashes that the reads already have, because a transaction can read very many keys. */
function footprintOfReads(space: SpaceId, reads: readonly OpenRead[]): Footprint {
  const readTuples: TupleId[] = [];
  const readKeys: number[] = [];
  for (const { set } of reads) {
    readTuples.push(...set.tuples);
    readKeys.push(...set.absentHashes);
  }
  const templates = [...new Set(reads.flatMap(({ set }) => set.templates))];
  return { space, effects: [], changedKeys: [], readTuples, readKeys, templates };
}
