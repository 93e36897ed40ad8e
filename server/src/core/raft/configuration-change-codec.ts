/**
 * Encodes configuration changes as payloads of entries. The format: transition, number of
 * steps (2 bytes), kind and id (8 bytes) of each step, then the context. Numbers are little-endian.
 * Changes are rare, so the format is simple rather than compact.
 *
 * The change that leaves a joint configuration has an empty payload, so that the limit of the
 * uncommitted log never blocks it.
 */
import { assert } from '../../base/assert.ts';
import {
  type Change,
  type ChangeStep,
  leavesJoint,
  StepKind,
  Transition,
} from './configuration-change.ts';
import { noBytes } from './message.ts';

const headBytes = 3;
const stepBytes = 9;
const stepsMax = 0xffff;

/** Encodes a change as the payload of an entry. */
export function encodeChange(change: Change): Uint8Array {
  const { transition, steps, context } = change;
  if (leavesJoint(change) && context.length === 0) return noBytes;
  assert(steps.length <= stepsMax, 'a change has too many steps');
  const bytes = new Uint8Array(headBytes + steps.length * stepBytes + context.length);
  const view = new DataView(bytes.buffer);
  view.setUint8(0, transition);
  view.setUint16(1, steps.length, true);
  let at = headBytes;
  for (const { kind, replica } of steps) {
    assert(Number.isSafeInteger(replica), 'an id must be a safe integer');
    view.setUint8(at, kind);
    view.setFloat64(at + 1, replica, true);
    at += stepBytes;
  }
  bytes.set(context, at);
  return bytes;
}

/**
 * Decodes a payload from `encodeChange`. Invalid content is a bug or a damaged disk,
 * and fails an assertion.
 */
export function decodeChange(bytes: Uint8Array): Change {
  if (bytes.length === 0) return { transition: Transition.auto, steps: [], context: noBytes };
  assert(bytes.length >= headBytes, 'a change must have a header');
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const transition = Object.values(Transition).find((value) => value === view.getUint8(0));
  assert(transition !== undefined, 'unknown transition in a change');
  const steps: ChangeStep[] = [];
  const count = view.getUint16(1, true);
  let at = headBytes;
  assert(bytes.length >= at + count * stepBytes, 'a change must be complete');
  for (let step = 0; step < count; step += 1) {
    const byte = view.getUint8(at);
    const kind = Object.values(StepKind).find((value) => value === byte);
    assert(kind !== undefined, 'unknown step in a change');
    const replica = view.getFloat64(at + 1, true);
    assert(Number.isSafeInteger(replica), 'an id must be a safe integer');
    steps.push({ kind, replica });
    at += stepBytes;
  }
  return { transition, steps, context: bytes.slice(at) };
}
