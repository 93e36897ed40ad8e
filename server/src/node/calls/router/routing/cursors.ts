/** Binds each cursor to its query (semantics 3.40), and encodes the cursors of pages. */
import {
  type CompiledMatcher,
  type CompiledPattern,
  hash64,
  type Run,
  type Template,
} from '@tuplet/proto';
import { unreachable } from '../../../../base/assert.ts';
import type { SpaceId } from '../../../../base/ids.ts';
import { sortKeyBytesMax } from '../../../../base/limits.ts';
import { type Failure, invalid } from '../../../../schema/failure.ts';
import type { Position } from '../../../../schema/gen/coordination.ts';

export const cursorInvalid: Failure = invalid(
  'CURSOR_INVALID',
  'page_token',
  'the cursor belongs to another query, space or cluster; keep the template, order and filters the same, or start again without a cursor',
);

/**
 * Identifies a query. Each cursor contains this string, because a position has no meaning in another query.
 * `options` has everything else that selects or sorts the results, as values of JSON.
 */
export function queryFingerprint(
  space: { readonly clusterId: string; readonly id: SpaceId },
  template: Template | undefined,
  options: object,
): string {
  const query = [space.clusterId, space.id, template?.alternatives.map(describePattern), options];
  return digest(Buffer.from(JSON.stringify(query)));
}

function describePattern({ matchers, rest, padded }: CompiledPattern): unknown {
  return [matchers.map(describeMatcher), rest, ...padded.map(describeMatcher)];
}

/** The bytes of a template would not do: protobuf libraries write the keys of a record in varying order. */
function describeMatcher(matcher: CompiledMatcher): unknown {
  const { kind } = matcher;
  switch (kind) {
    case 'any':
    case 'formal':
      return matcher;
    case 'actual':
      return digestRun(matcher);
    case 'number-range':
      return { ...matcher, lower: String(matcher.lower), upper: String(matcher.upper) };
    case 'octet-range':
      return { ...matcher, lower: digestRun(matcher.lower), upper: digestRun(matcher.upper) };
    case 'prefix':
      return { ...matcher, prefix: digestRun(matcher.prefix) };
    case 'any-of':
      return [kind, matcher.keys.map(digest)];
    case 'negation':
    case 'list-of':
      return [kind, describeMatcher(matcher.matcher)];
    case 'list':
      return [kind, describePattern(matcher.pattern)];
    case 'contains':
      return [kind, matcher.matchers.map(describeMatcher)];
    case 'record':
      return [
        kind,
        matcher.entries.map((each) => [digestRun(each.key), describeMatcher(each.matcher)]),
      ];
    default:
      return unreachable(matcher);
  }
}

function digestRun(run: Run | null): string | null {
  return run && digest(run.bytes.subarray(run.start, run.end));
}

function digest(bytes: Uint8Array): string {
  return hash64(bytes).toString(36);
}

/** The cursor of the page that follows a position. */
export function encodePageCursor(fingerprint: string, { id, key }: Position): string {
  return `${fingerprint}.${id.toString(36)}.${Buffer.from(key).toString('base64url')}`;
}

/** Undefined unless the cursor belongs to the query with this fingerprint. */
export function decodePageCursor(fingerprint: string, cursor: string): Position | undefined {
  const [, query, idText = '', keyText = ''] =
    /^(\w{1,13})\.([0-9a-z]{1,11})\.([\w-]{0,400})$/.exec(cursor) ?? [];
  const id = Number.parseInt(idText, 36);
  const key = new Uint8Array(Buffer.from(keyText, 'base64url'));
  const isValid =
    query === fingerprint && Number.isSafeInteger(id) && key.length <= sortKeyBytesMax;
  return isValid ? { id, key } : undefined;
}
