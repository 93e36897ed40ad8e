import type { CallId } from '../../../base/ids.ts';
import type { Failure } from '../../../schema/failure.ts';
import type { Call, CallPorts } from './requests/call.ts';

/**
 * A placeholder for a call whose space is not in this node's map, or whose session may belong to
 * another user. The router finds out, then replaces the placeholder with the real call or rejects
 * the call. Until then nothing is sent.
 */
export class MapLookupCall implements Call {
  readonly #ports: CallPorts;
  readonly #number: CallId;
  readonly #poll: () => void;
  readonly #late: Failure;
  isWaitEnded = false;

  /** `poll` finds out and then replaces this call. `late` is the failure if that takes too long. */
  constructor(ports: CallPorts, number: CallId, poll: () => void, late: Failure) {
    this.#ports = ports;
    this.#number = number;
    this.#poll = poll;
    this.#late = late;
  }

  start(): void {
    this.#poll();
  }

  endWait(): void {
    this.isWaitEnded = true;
  }

  cancel(): void {
    this.#ports.answer(this.#number, { kind: 'cancelled' });
  }

  giveUp(): void {
    this.#ports.answer(this.#number, this.#late);
  }
}
