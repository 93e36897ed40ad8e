/**
 * Hashes the contents of a request, to tell a retry from another request with the same identity (semantics 4.11, 4.16).
 * All nodes of a cluster must compute the same digest, also during an upgrade.
 */
import {
  canonicalTuple,
  canonicalValue,
  compileTemplate,
  type Hash64,
  hashInto,
  isProblem,
  type Run,
  StoredTag,
  Writer,
} from '@tuplet/proto';

/** The fields that can differ in a retry. `id`, `conflicts`, `place` and `timeLeft` only decide which transaction goes first. */
const ignored: ReadonlySet<string> = new Set([
  'space',
  'operation',
  'requestId',
  'wait',
  'trace',
  'receipt',
  'id',
  'conflicts',
  'place',
  'timeLeft',
  // The bytes of a compiled `any_of`, which also has its canonical `keys`.
  'values',
]);

const spaceValues = 2 ** 12;
const writer = new Writer();
const hash: Hash64 = { low: 0, high: 0 };

/** Returns 52 bits. */
export function digestOf(request: object): number {
  writer.reset();
  add('', request);
  hashInto(writer.bytes, 0, writer.position, hash);
  return (hash.high % 2 ** 20) * 2 ** 32 + hash.low;
}

/**
 * Puts the space into the low bits of a session's digest. A retry can name it in another way, so only its id counts.
 * Idempotent, because a call can be made again from the same request.
 */
export function bindToSpace(operation: { digest?: number | undefined }, space: number): void {
  const { digest } = operation;
  if (digest !== undefined)
    operation.digest = digest - (digest % spaceValues) + (space % spaceValues);
}

/**
 * The id under which the outcome of a request is stored, in hex. The contents are part of it, so an id with other
 * contents is a new request. Rejecting that would need a partition that sees all uses of the id.
 */
export function storedRequestId(id: Uint8Array, request: object): string {
  const stored = Buffer.allocUnsafe(16);
  stored.writeDoubleBE(digestOf(request), 8);
  hashInto(id, 0, id.length, hash);
  stored.writeUInt32BE(hash.high, 0);
  stored.writeUInt32BE(hash.low, 4);
  return stored.toString('hex');
}

/** Leaves out fields with default values, so that a new field of the contract changes no digest. */
function add(name: string, value: unknown): void {
  if (!value || (Array.isArray(value) && value.length === 0)) return;
  writer.string(name);
  if (typeof value === 'number') writer.double(value);
  else if (typeof value !== 'object') writer.string(String(value));
  else if (value instanceof Uint8Array) addEncoded(name, value);
  else if (Array.isArray(value)) for (const item of value) add(name, item || String(item));
  else {
    if ('start' in value && 'bytes' in value) addRun(value as Run);
    else for (const key in value) if (!ignored.has(key)) add(key, value[key as keyof object]);
    writer.byte(0);
  }
}

/** Some languages encode the entries of a map in another order each time, so records must be made canonical. */
function addEncoded(name: string, encoded: Uint8Array): void {
  const canonical = encoded.includes(StoredTag.RECORD) ? canonicalOf(name, encoded) : encoded;
  if (canonical instanceof Uint8Array)
    addRun({ bytes: canonical, start: 0, end: canonical.length });
  else add(name, isProblem(canonical) ? canonical.reason : canonical);
}

function canonicalOf(name: string, encoded: Uint8Array): object {
  switch (name) {
    case 'tuple':
    case 'tuples':
    case 'bytes':
      return canonicalTuple(encoded);
    case 'tag':
    case 'key':
    case 'result':
      return canonicalValue(encoded);
    case 'template': {
      const template = compileTemplate(encoded);
      return isProblem(template) ? template : [template.alternatives, template.ranked?.length];
    }
    default:
      return encoded;
  }
}

function addRun({ bytes, start, end }: Run): void {
  hashInto(bytes, start, end, hash);
  writer.fixed32(hash.low);
  writer.fixed32(hash.high);
}
