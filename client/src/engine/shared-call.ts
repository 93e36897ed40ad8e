/**
 * Writes, and equal takes, that are queued together share one call, and so one log entry (decision 0036). The shared call
 * only handles the easy case. It never waits, and each member that it cannot serve is then sent alone.
 */
import { malformed, manyMax } from '@tuplet/proto';
import type { CallInit, TakeRequestInit, WriteRequestInit } from '@tuplet/proto/contract';
import { errorFor, type TupletError } from '../base/error.ts';
import { Operation, type OperationInput, type Responses } from './operation.ts';

/** In bytes. Large tuples gain little from sharing, and a proxy that accepts each of them could reject them together. */
const sharedBytesMax = 60_000;

/** What a shared call does with its members. */
export interface SharedCallHost {
  /** Ends a member that has read its part of the answer. */
  succeed(member: Operation): void;
  /** Pauses a member that must continue alone. Ends it if it was cancelled. */
  detach(member: Operation): void;
  /** Sends a detached member, unless it has ended. */
  sendAlone(member: Operation): void;
  fail(member: Operation, error: TupletError): void;
}

/** Whether an operation writes a single tuple, or takes one that it will surely keep. */
export function isSingle({ request: { kind, value }, isRaced }: Operation): boolean {
  if (kind === 'write') return value.items?.length === 1;
  return kind === 'take' && !value.claimOptions && (value.limit ?? 0) <= 1 && !isRaced;
}

/** Replaces operations with shared calls where it can. Each takes the place of its first member. */
export function share(singles: readonly Operation[], host: SharedCallHost): Operation[] {
  const groups: Group[] = [];
  const open = new Map<string, Group>();
  for (const single of singles) {
    const key = sharingKey(single);
    let group = key === undefined ? undefined : open.get(key);
    if (group === undefined || !hasRoom(group, single)) {
      group = { operations: [single], bytes: 0 };
      groups.push(group);
      if (key !== undefined) open.set(key, group);
    } else group.operations.push(single);
    group.bytes += single.requestBytes;
  }
  return groups.map(({ operations }) => {
    const [first] = operations;
    if (operations.length === 1) return first;
    const Shared = first.effect === 'takes' ? SharedTake : SharedWrite;
    return new Shared(operations, host);
  });
}

type Operations = [Operation, ...Operation[]];

interface Group {
  readonly operations: Operations;
  bytes: number;
}

function hasRoom({ operations, bytes }: Group, { requestBytes }: Operation): boolean {
  return operations.length < manyMax && bytes + requestBytes <= sharedBytesMax;
}

/** Operations with equal keys can share a call. Undefined if several partitions can serve the operation. */
function sharingKey(operation: Operation): string | undefined {
  const { space, request } = operation;
  operation.partition ??= space?.partitionOf(request) ?? 0;
  if (operation.partition === 0) return undefined;
  const place = `${space?.reference.id ?? space?.reference.name} ${operation.partition}`;
  if (request.kind !== 'take') return place;
  const { template, order } = request.value;
  const matches = template && Buffer.from(template).toString('latin1');
  return `${place} ${JSON.stringify(order)} ${matches}`;
}

/** It has no timeout of its own: it ends with its last member. */
export abstract class SharedCall<
  Name extends 'write' | 'take' = 'write' | 'take',
> extends Operation<Name> {
  protected readonly host: SharedCallHost;
  /** All members, in the order of the request. Some may have ended. */
  protected readonly operations: Readonly<Operations>;
  /** Number of members that have not left. */
  #count: number;

  constructor(
    { name, request }: Pick<OperationInput<Name>, 'name' | 'request'>,
    operations: Operations,
    host: SharedCallHost,
  ) {
    const [{ space, partition }] = operations;
    super({ name, request, space, timeoutMs: Number.POSITIVE_INFINITY });
    this.partition = partition;
    this.deadlineMs = Number.POSITIVE_INFINITY;
    this.host = host;
    this.operations = operations;
    this.#count = operations.length;
    for (const operation of operations) {
      operation.stage = 'shared';
      operation.sharedCall = this;
    }
  }

  /** Notes that a member has ended early. Returns false if it was the last one. */
  removeMember(): boolean {
    this.#count -= 1;
    return this.#count > 0;
  }

  /** Lets a member continue alone. */
  protected release(member: Operation, isUndone: boolean): void {
    this.detach(member, isUndone);
    this.host.sendAlone(member);
  }

  /** The errors of the member remain indefinite if this call may have acted. */
  protected detach(member: Operation, isUndone: boolean): void {
    member.actedBefore ||= !isUndone;
    if (this.lastError?.retryable) member.lastError = this.lastError;
    this.host.detach(member);
  }
}

class SharedWrite extends SharedCall<'write'> {
  #isWritten = false;

  constructor(operations: Operations, host: SharedCallHost) {
    const items = operations.map(({ request }) => {
      const { items: [item] = [], trace } = request.value as WriteRequestInit;
      return { tuple: item?.tuple, lease: item?.lease, delay: item?.delay, trace };
    });
    super({ name: 'write', request: { items, isShared: true } }, operations, host);
  }

  override read({ written }: Responses['write']): void {
    this.#isWritten = written.length > 0;
    if (this.#isWritten && written.length !== this.operations.length)
      throw malformed('the answer does not describe each written tuple');
    for (const [at, { tupleId, revision, leaseEnd }] of written.entries())
      this.operations[at]?.read({ tupleIds: [tupleId], revision, leaseEnd, written: [] });
  }

  override succeed(): void {
    for (const member of this.operations)
      if (this.#isWritten) this.host.succeed(member);
      else this.release(member, true);
  }

  override fail(error: TupletError): void {
    // An error that rejects the request can be about the tuple of another member.
    const isForeign = error.code === 'INVALID_ARGUMENT' || error.code === 'PERMISSION_DENIED';
    const message = 'the write was sent together with others, and its answer was lost';
    const own = isForeign ? errorFor('OUTCOME_UNKNOWN', message, { cause: error }) : error;
    for (const member of this.operations)
      if (error.definite) this.release(member, true);
      else this.host.fail(member, own);
  }
}

class SharedTake extends SharedCall<'take'> {
  #found: Responses['take']['found'] = [];
  /** The identity of its latest attempt. */
  #sent: Pick<Operation, 'session' | 'sequence'> | undefined;

  constructor(operations: Operations, host: SharedCallHost) {
    const { template, order } = operations[0].request.value as TakeRequestInit;
    const request = { template, order, limit: operations.length };
    super({ name: 'take', request }, operations, host);
  }

  override attempt(nowMs: number): CallInit {
    // A take without any wait can pause for a receipt, and so outlast the waits of the members.
    if (this.operations[0].waitMs > 0) this.waitEndMs = nowMs + 1;
    this.#sent = { session: this.session, sequence: this.sequence };
    return super.attempt(nowMs);
  }

  /** The program can exit when it has only the first tuples. */
  override get deliveredIds(): readonly number[] {
    const delivered = this.#found.filter((_, at) => this.operations[at]?.isDelivered);
    const unreceived = new Set(this.unreceived);
    return delivered.map(({ tupleId }) => tupleId).filter((id) => unreceived.has(id));
  }

  /** A member can join a race after it was sent. Only all tuples can return, so each member then takes alone. */
  override accepts(): boolean {
    return !this.operations.some(({ isRaced }) => isRaced);
  }

  override read({ found }: Responses['take']): void {
    if (found.length > this.operations.length) throw malformed('the answer has too many tuples');
    for (const [at, tuple] of found.entries())
      this.operations[at]?.read({ found: [tuple], confirmsReceipt: false });
    this.#found = found;
  }

  override succeed(): void {
    const isEmpty = this.#found.length === 0;
    for (const [at, member] of this.operations.entries()) {
      // Only an empty answer proves that nothing else matches (semantics 3.34).
      const findsNothing = isEmpty && member.waitMs === 0 && member.cancelError === undefined;
      if (findsNothing) member.read({ found: [], confirmsReceipt: false });
      if (findsNothing || at < this.#found.length) this.host.succeed(member);
      else this.release(member, !this.actedBefore);
    }
  }

  override fail({ definite }: TupletError): void {
    for (const member of this.operations) this.detach(member, definite);
    const sendAll = (): void => {
      for (const member of this.operations) this.host.sendAlone(member);
    };
    // K3: wait until this call's tuples have returned to the space, or the members could miss them.
    if (this.#sent?.session?.awaitsReturn(this.#sent.sequence, sendAll) !== true) sendAll();
  }

  override unconfirmed(tupleIds: readonly number[]): void {
    this.operations[0].unconfirmed(tupleIds);
  }
}
