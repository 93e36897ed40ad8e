/** Adds the fields to a request that can change when it is sent again: space, identity and wait. */
import { durationMsMax, durationOfMs, Writer } from '@tuplet/proto';
import {
  Call,
  type CallRequestInit,
  type OperationIdInit,
  type TakeRequestInit,
} from '@tuplet/proto/contract';
import type { Operation } from './operation.ts';

/** Maximum number of bytes that this adds to a request. */
export const envelopeBytesMax = 256;

/** These fields have the same names in all requests. A codec ignores those that its request lacks. */
type Envelope = { -readonly [Name in 'space' | 'operation' | 'wait']?: TakeRequestInit[Name] };

let scratch = new Writer();
/** A larger buffer is not kept for the next request. In bytes. */
const scratchBytesMax = 1_048_576;

/** Returns the size of a request. Throws EncodeError, so a request that has a size can be sent. */
export function encodedBytes(request: CallRequestInit): number {
  const writer = scratch;
  writer.reset();
  Call.write(writer, { callId: 0, request });
  if (writer.bytes.length > scratchBytesMax) scratch = new Writer();
  return writer.position;
}

/** Prepares the request of an operation for its next attempt. */
export function setEnvelope(operation: Operation, nowMs: number): void {
  const envelope = operation.request.value as Envelope;
  envelope.space = operation.space.reference;
  envelope.operation = identify(operation);
  if (!operation.kind.canWait) return;
  const waitMs = Math.max(0, operation.waitEndMs - nowMs);
  // If the wait is longer than the contract allows, leave the field out. That means no limit.
  envelope.wait = waitMs < durationMsMax ? durationOfMs(Math.ceil(waitMs)) : undefined;
}

function identify({ session, sequence, requestId }: Operation): OperationIdInit | undefined {
  if (session === undefined) return requestId && { kind: { kind: 'requestId', value: requestId } };
  const value = { sessionId: session.id, sequence, lowWatermark: session.lowWatermark };
  return { kind: { kind: 'session', value } };
}
