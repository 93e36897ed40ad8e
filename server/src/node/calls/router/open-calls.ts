import { NumberMap, type Template } from '@tuplet/proto';
import type { CallId, SpaceId } from '../../../base/ids.ts';
import type { Failure } from '../../../schema/failure.ts';
import type { Call } from './requests/call.ts';
import type { AnswerListener, Request } from './requests/request.ts';
import type { Account, Use } from './requests/user-account.ts';

/** How many groups of waiting calls a node reports to operators, the oldest first. */
const waitingGroupsMax = 100;

/** An open call with the data that the router stores for it. */
export interface OpenCall {
  readonly number: CallId;
  /** The number in its messages. A call that begins again after a split gets a new one, and ignores late answers. */
  wireNumber: CallId;
  /** Replaced by another object if this node's map did not contain the space at first, and after a split. */
  call: Call;
  /** The number of partitions when `call` was made. */
  layout: number;
  /** Lacks the template if the call waits with a compiled one. */
  readonly request: Request;
  readonly listener: AnswerListener;
  readonly tag: number;
  readonly beganMs: number;
  /** Memory of the tuples and templates in the request, in bytes. 0 if the call waits. */
  readonly bytes: number;
  /** The account of the caller. Undefined for administrators and without access control. */
  readonly account: Account | undefined;
  /** What the call counts in that account, in bytes, and for what. */
  readonly accountBytes: number;
  readonly use: Use;
  /** Whether it began as a call that waits. The deadlines of the others are in a queue of the router. */
  readonly waits: boolean;
  /** When the wait ends. Undefined if it has no limit, or has ended. V8 would allocate an object for Infinity. */
  waitEndMs: number | undefined;
  isCancelled: boolean;
  /** Why the router ends the call. Undefined if the client cancelled it. */
  ending: Failure | undefined;
  /** Neighbours in the list of open calls. Only `OpenCalls` changes them. */
  previous: OpenCall | undefined;
  next: OpenCall | undefined;
}

/** Calls of one client that wait with the same template. */
export interface WaitingGroup {
  readonly space: SpaceId;
  readonly kind: 'read' | 'take';
  /** The encoded template. */
  readonly template: Uint8Array;
  /** Empty if unknown. */
  readonly client: string;
  /** When the oldest of these calls started. */
  readonly beganMs: number;
  calls: number;
}

/** Maximum size of a template in the report of waiting calls, in bytes. Others are left out. */
const waitingTemplateBytesMax = 4 * 1_024;

/**
 * Keeps the open calls by number, and counts them in the accounts of their users. They are also linked in the order in which
 * they started, because sorting 100,000 calls would take longer than notifying them.
 */
export class OpenCalls {
  readonly #calls: NumberMap<OpenCall> = new NumberMap();
  /** The calls whose `wireNumber` has changed, by that number. */
  readonly #renumbered = new Map<CallId, OpenCall>();
  /** Size of the requests of all open calls, in bytes. */
  bytes = 0;
  #first: OpenCall | undefined;
  #last: OpenCall | undefined;

  get size(): number {
    return this.#calls.size;
  }

  has(number: CallId): boolean {
    return this.get(number) !== undefined;
  }

  /** Finds a call by either of its numbers. */
  get(number: CallId): OpenCall | undefined {
    return this.#calls.get(number) ?? this.#renumbered.get(number);
  }

  renumber(open: OpenCall, wireNumber: CallId): void {
    this.#renumbered.delete(open.wireNumber);
    this.#renumbered.set(wireNumber, open);
    open.wireNumber = wireNumber;
  }

  /** Adds the newest call. */
  add(open: OpenCall): void {
    open.previous = this.#last;
    if (this.#last === undefined) this.#first = open;
    else this.#last.next = open;
    this.#last = open;
    this.#calls.set(open.number, open);
    this.#count(open, 1);
  }

  delete(open: OpenCall): void {
    const { number, previous, next } = open;
    if (!this.#calls.delete(number)) return;
    if (open.wireNumber !== number) this.#renumbered.delete(open.wireNumber);
    this.#count(open, -1);
    if (previous === undefined) this.#first = next;
    else previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
    // Unlink the call. If something still references it, it would keep all later calls in memory.
    open.previous = undefined;
    open.next = undefined;
  }

  clear(): void {
    this.#calls.clear();
    this.#renumbered.clear();
    this.bytes = 0;
    this.#first = undefined;
    this.#last = undefined;
  }

  /** Number of waiting reads, takes and transactions in each space. */
  waitingBySpace(): Map<SpaceId, number> {
    const counts = new Map<SpaceId, number>();
    for (let open = this.#first; open !== undefined; open = open.next) {
      const { call, request, waits, listener } = open;
      if (!waits || call.query === undefined || listener.isInternal) continue;
      if (call.query.template === undefined && request.kind !== 'commit') continue;
      const { space } = call.query;
      counts.set(space, (counts.get(space) ?? 0) + 1);
    }
    return counts;
  }

  /** The waiting calls, grouped by template and client. The oldest group comes first. */
  waiting(): readonly WaitingGroup[] {
    const groups = new Map<string, Map<Template, WaitingGroup>>();
    let count = 0;
    for (let open = this.#first; open !== undefined; open = open.next) {
      const { call, beganMs, listener, waits } = open;
      if (!waits || call.query?.template === undefined) continue;
      const { space, template } = call.query;
      const { client = '', isInternal } = listener;
      if (isInternal) continue;
      const kind = open.request.kind === 'read' ? 'read' : 'take';
      const key = `${client} ${kind} ${space}`;
      const ofClient = groups.get(key) ?? new Map<Template, WaitingGroup>();
      groups.set(key, ofClient);
      const group = ofClient.get(template);
      if (group !== undefined) group.calls += 1;
      else if (
        count < waitingGroupsMax &&
        template.end - template.start <= waitingTemplateBytesMax
      ) {
        count += 1;
        const bytes = template.bytes.slice(template.start, template.end);
        ofClient.set(template, { space, kind, template: bytes, client, beganMs, calls: 1 });
      }
    }
    const all = [...groups.values()].flatMap((ofClient) => [...ofClient.values()]);
    return all.sort((one, other) => one.beganMs - other.beganMs);
  }

  /** The numbers of all open calls, the oldest first. */
  numbers(): CallId[] {
    const numbers: CallId[] = [];
    for (let open = this.#first; open !== undefined; open = open.next) numbers.push(open.number);
    return numbers;
  }

  #count({ bytes, account, accountBytes, use }: OpenCall, calls: 1 | -1): void {
    this.bytes += calls * bytes;
    account?.add(use, calls * accountBytes);
  }
}
