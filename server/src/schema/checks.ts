/**
 * Checks of received messages whose fields must fit together. Each throws DecodeError.
 * The schema names them with the option `check`.
 */
import {
  canonicalValue,
  compileTemplate,
  durationMsMax,
  isCanonicalTuple,
  isProblem,
  isTraceparent,
  isTracestate,
  malformed,
  limits as sharedLimits,
  traceparentLength,
} from '@tuplet/proto';
import { isNodeAddress } from '../base/address.ts';
import { requestIdBytesMax, requestUserBytes } from '../base/limits.ts';
import { fromByteString } from './fields.ts';
import type { Need, SettledClaim, Step } from './gen/log.ts';

/** Checks that a request id has 1 to 64 bytes in hex, and the hash of its user 8. */
export function checkRequestId({
  requestId,
  user,
}: {
  readonly requestId?: string | undefined;
  readonly user?: string | undefined;
}): void {
  if (requestId !== undefined && !isHex(requestId, 1, requestIdBytesMax))
    throw malformed('a request id must be 1 to 64 bytes in lower-case hex');
  if (user !== undefined && !isHex(user, requestUserBytes, requestUserBytes))
    throw malformed('the user of a request must be 8 bytes in lower-case hex');
}

function isHex(text: string, bytesMin: number, bytesMax: number): boolean {
  const bytes = text.length / 2;
  return bytes >= bytesMin && bytes <= bytesMax && /^(?:[0-9a-f]{2})+$/.test(text);
}

/**
 * Checks that the hand-overs name tuples of their write by position, each at most once, and only
 * tuples that are ready at once.
 */
export function checkHandOvers({
  tuples,
  handOvers = [],
}: {
  readonly tuples: readonly { readonly delayMs?: unknown; readonly group?: unknown }[];
  readonly handOvers?: readonly { readonly tuple: number }[] | undefined;
}): void {
  if (handOvers.length === 0) return;
  const used = new Set<number>();
  for (const { tuple } of handOvers) {
    if (tuple >= tuples.length || used.has(tuple)) {
      throw malformed('a hand-over must name a tuple of its write, each at most once');
    }
    const { delayMs, group } = tuples[tuple] ?? {};
    if (delayMs !== undefined || group !== undefined)
      throw malformed('a hand-over must not name a delayed tuple or one of a group');
    used.add(tuple);
  }
}

const keyPattern = /^[0-9a-f]{32}$/;

/** Whether a text can be the key that a node has chosen for itself. */
export function isNodeKey(key: string): boolean {
  return keyPattern.test(key);
}

/** Checks that the key has 32 hex digits. */
export function checkNodeKey({ key }: { readonly key: string }): void {
  if (!isNodeKey(key)) throw malformed("a node's key must be 32 lower-case hex digits");
}

/** Checks that a query does not wait for more tuples than it asks for. */
export function checkQuery({ min, max }: { readonly min: number; readonly max: number }): void {
  if (min > max) throw malformed(`a query for ${max} tuples must not wait for ${min}`);
}

interface EncodedTuple {
  readonly bytes: Uint8Array;
  readonly leaseMs: number | undefined;
  readonly delayMs?: number | undefined;
  readonly trace?: string | undefined;
}

const tupleLimits = { tupleBytesMax: sharedLimits.storedBytesMax } as const;

/** Checks that a tuple is in canonical form. Later code does not check it again. */
export function checkBytes({ bytes }: Pick<EncodedTuple, 'bytes'>): void {
  if (!isCanonicalTuple(bytes, tupleLimits)) throw malformed('a tuple is not in canonical form');
}

/** Checks that a key is in a canonical tuple. */
export function checkKey({ key }: { readonly key: Uint8Array }): void {
  checkBytes({ bytes: key });
}

/** See `checkKey`. */
export function checkKeys({ keys }: { readonly keys: readonly Uint8Array[] }): void {
  for (const key of keys) checkKey({ key });
}

/** Checks that a new tuple has canonical bytes, a valid trace, and a lease and a delay of up to 100 years. */
export function checkTuple({ tuple }: { readonly tuple: EncodedTuple }): void {
  checkBytes(tuple);
  const { leaseMs = 0, delayMs = 0 } = tuple;
  if (leaseMs > durationMsMax) throw malformed(`a lease of ${leaseMs} ms is too long`);
  if (delayMs > durationMsMax) throw malformed(`a delay of ${delayMs} ms is too long`);
  if (tuple.trace !== undefined && !isTrace(tuple.trace)) throw malformed('a trace is invalid');
}

function isTrace(text: string): boolean {
  return (
    isTraceparent(text.slice(0, traceparentLength)) && isTracestate(text.slice(traceparentLength))
  );
}

/** See `checkTuple`. */
export function checkTuples({ tuples }: { readonly tuples: readonly EncodedTuple[] }): void {
  for (const tuple of tuples) checkTuple({ tuple });
}

/** See `checkTuple`. */
export function checkOutboxMessages({
  outboxMessages,
}: {
  readonly outboxMessages: readonly {
    readonly tuples: readonly EncodedTuple[];
  }[];
}): void {
  for (const message of outboxMessages) checkTuples(message);
}

/** Checks the steps that workers report. */
export function checkClaims({ claims }: { readonly claims: readonly SettledClaim[] }): void {
  for (const { settlement } of claims) if (settlement.kind === 'step') checkStep(settlement);
}

/** Checks the step of a transaction. */
export function checkClaimAction({ step }: { readonly step?: Step | undefined }): void {
  if (step !== undefined) checkStep(step);
}

/** Checks what a waiter needs, or what a step has waited for. */
export function checkNeed({ template, count }: Pick<Need, 'template' | 'count'>): void {
  if (count < 1 || isProblem(compileTemplate(fromByteString(template))))
    throw malformed('a wait must have a valid template and count');
}

function checkStep({ result, wait, tuples = [] }: Step): void {
  for (const bytes of tuples) checkBytes({ bytes });
  if (wait?.template) checkNeed(wait);
  if (result !== undefined && canonicalValue(result) !== result)
    throw malformed('the result of a step is not a value in canonical form');
}

/**
 * Checks that a delta is a canonical value, because the leader could not decode any other. The
 * leader itself rejects a delta that is not a number.
 */
export function checkDelta({ delta }: { readonly delta: Uint8Array }): void {
  if (canonicalValue(delta) !== delta) throw malformed('a delta is not a value in canonical form');
}

/** Checks that the new value of a field is canonical, because it becomes a part of a stored tuple. */
export function checkFieldValue({ value }: { readonly value: Uint8Array }): void {
  if (canonicalValue(value) !== value) throw malformed('a field is not a value in canonical form');
}

/** Checks that the address is valid, because this node will connect to it. */
export function checkAddress({ address }: { readonly address: string }): void {
  if (address !== '' && !isNodeAddress(address)) {
    throw malformed(`invalid address ${JSON.stringify(address)}: expected host:port`);
  }
}
