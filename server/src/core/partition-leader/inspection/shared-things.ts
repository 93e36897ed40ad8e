/** Groups the templates of waiters into shared things, and orders their listing. */

import {
  allMatchers,
  type CompiledMatcher,
  Reader,
  type Template,
  WireType,
  Writer,
} from '@tuplet/proto';
import { type ByteString, toByteString } from '../../../schema/fields.ts';
import type { ListedQueue } from '../../../schema/gen/coordination.ts';
import { boundedSide } from '../wait-queue/number-bounds.ts';

/** The tag of `alternatives` in a Template message, and of `matchers` in a Pattern. */
const listTag = (1 << 3) | WireType.LENGTH;
/** The tags of `rest` and `pad` in a Pattern. */
const [restTag, padTag] = [0x10, 0x18];
/** An encoded Matcher that accepts every value. */
const anyMatcher = Uint8Array.of(listTag, 0);

const writer = new Writer(1_024);

/** The encoded template of the thing that a waiter wants: `withoutBounds` for bytes. */
export function thingOf(template: Template): ByteString {
  return toByteString(relaxed(template, (matcher) => boundedSide(matcher) !== undefined));
}

/** Encodes a template in which some matchers accept every value. Of a union, it drops the preference. */
export function relaxed(
  template: Template,
  isRelaxed: (matcher: CompiledMatcher, field: number) => boolean,
): Uint8Array {
  const reader = new Reader(template.bytes, template.start, template.end);
  writer.reset();
  for (let alternative = 0; reader.position < reader.end;) {
    const pattern = reader.tag() === listTag ? template.alternatives[alternative++] : undefined;
    if (pattern === undefined) {
      reader.lanes();
      continue;
    }
    const matchers = allMatchers(pattern);
    const fields = new Reader(reader.lengthDelimited());
    writer.byte(listTag);
    const mark = writer.open();
    for (let field = 0; fields.position < fields.end;) {
      const tag = fields.tag();
      if (tag === listTag) {
        const [bytes, matcher] = [fields.lengthDelimited(), matchers[field]];
        writer.byte(listTag);
        writer.lengthDelimited(matcher && isRelaxed(matcher, field) ? anyMatcher : bytes);
        field += 1;
      } else fields.uint32();
    }
    // With `pad`, a relaxed last field would accept a tuple that lacks it.
    if (pattern.rest) {
      writer.byte(pattern.padded.length > 0 ? padTag : restTag);
      writer.byte(1);
    }
    writer.close(mark);
  }
  return writer.finish();
}

/** The order of a listing. Many workflows can each wait for a tuple of their own, and must not hide the records. */
export function compareQueues(one: Sortable, other: Sortable): number {
  const byKind = Number(one.takes) - Number(other.takes);
  return byKind || other.waiting - one.waiting || one.sinceMs - other.sinceMs;
}

type Sortable = Pick<ListedQueue, 'takes' | 'waiting' | 'sinceMs'>;
