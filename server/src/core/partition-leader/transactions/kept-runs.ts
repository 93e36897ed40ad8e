/** Keeps the runs of long transactions, so that each read brings only what is new (protocol T13). */
import { limits } from '@tuplet/proto';
import type { RouterId, SpaceId } from '../../../base/ids.ts';
import { decodeMessage, encodeMessage } from '../../../base/wire-fields.ts';
import type { Flush, Reading } from '../../../schema/gen/coordination.ts';
import { readPartChange, writePartChange } from '../../../schema/gen/log.ts';
import { describeRejection, type RequestRejection, rejected } from '../../../schema/rejections.ts';
import { rejectionOfMemory } from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { chargeOfChanges } from '../context/message-bytes.ts';
import { noReadSet, type OpenRead, useOf } from '../context/open-transaction-reads.ts';
import { PlannedRun } from './planned-run.ts';

/** More changes cannot fit into the message of a commit. The factor allows for their longer encoding here. In bytes. */
const keptBytesMax = 2 * limits.messageBytesMax;

const conflict = describeRejection(rejected('conflict'));
const tooLarge: RequestRejection = {
  reason: 'REQUEST_TOO_LARGE',
  message: `the changes of the transaction have more than ${limits.messageBytesMax} bytes; divide it into several`,
};

interface KeptRun {
  readonly run: PlannedRun;
  /** Checks can be guessed, so only this user can continue it. */
  readonly user: string | undefined;
  /** Each holds a part of its memory. */
  readonly charged: object[];
  /** The size of its encoded changes. */
  bytes: number;
}

export class KeptRuns {
  readonly #context: LeaderContext;
  /** Each run is registered as an empty read. So it ends like its other reads: with its commit, or after 30 s. */
  readonly #all = new Map<OpenRead, KeptRun>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  flush(from: RouterId, { call, space, transaction }: Flush): void {
    const { openReads } = this.#context;
    const flushed = transaction.flushed ?? openReads.idOf(this.#open(space, transaction));
    const run = this.planRun(space, { ...transaction, flushed });
    const rejection = run instanceof PlannedRun ? run.hasConflict && conflict : run;
    if (rejection && transaction.flushed === undefined) openReads.closeAll(space, [flushed]);
    this.#context.answer(
      from,
      call,
      rejection ? { ...rejection, kind: 'rejected' } : { kind: 'found', tuples: [], read: flushed },
    );
  }

  /** The run of a read, with all its changes. Without a flush, it serves only this read. */
  planRun(space: SpaceId, transaction: Reading): PlannedRun | RequestRejection {
    const { changes, earlier, flushed, flushUser } = transaction;
    if (flushed === undefined) {
      const run = new PlannedRun(this.#context, space, false);
      run.add(changes, earlier);
      return run;
    }
    const read = this.#context.openReads.get(space, flushed);
    const kept = read && this.#all.get(read);
    if (kept === undefined || kept.user !== flushUser) return conflict;
    // Copy the changes, or they would keep the memory of whole batches of calls.
    const encoded = kept.run
      .newChanges(changes)
      .map((each) => encodeMessage(writePartChange, each));
    const bytes = encoded.reduce((sum, { length }) => sum + length, kept.bytes);
    if (bytes > keptBytesMax) return tooLarge;
    const added = encoded.map((each) => decodeMessage(readPartChange, each));
    if (added.length > 0) {
      const use = useOf(transaction);
      const noRoom = rejectionOfMemory(this.#context, space, use, true);
      if (noRoom !== undefined) return noRoom;
      this.#context.charges.set(added, chargeOfChanges(space, use, added));
      kept.charged.push(added);
      kept.bytes = bytes;
    }
    kept.run.add(added, earlier);
    return kept.run;
  }

  #open(space: SpaceId, { flushUser, readOnlyUser }: Reading): OpenRead {
    const { openReads, charges } = this.#context;
    const read = openReads.open(space, noReadSet, readOnlyUser);
    const kept = {
      run: new PlannedRun(this.#context, space, true),
      user: flushUser,
      charged: [],
      bytes: 0,
    };
    this.#all.set(read, kept);
    read.onEnded = () => {
      this.#all.delete(read);
      kept.run.dropPlan();
      for (const holder of kept.charged) charges.release(holder);
    };
    return read;
  }
}
