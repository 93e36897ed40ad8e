/** Finds the call of a message whose contents cannot be decoded, so that only this call fails. */
import { malformed, type Reader } from '@tuplet/proto';
import type { CallId, PartitionId, RouterId, Term } from '../../../base/ids.ts';
import { enter, lengthTag, varintTag } from '../../../base/wire-fields.ts';

/**
 * The first fields of a `CoordinationItem`, which contain no data of clients. An announcement has no
 * envelope: a link is of no use without it.
 */
export type Envelope =
  | {
      readonly kind: 'to-leader';
      readonly partition: PartitionId;
      readonly router: RouterId;
      readonly message: { readonly call: CallId };
    }
  | {
      readonly kind: 'from-leader';
      readonly router: RouterId;
      readonly message: {
        readonly call: CallId;
        readonly partition: PartitionId;
        readonly epoch: Term;
      };
    }
  | { readonly kind: 'rpc-call' | 'reply'; readonly call: number }
  | { readonly kind: 'between-leaders' | 'quota-use' };

/** Reads the beginning of a `CoordinationItem` of coordination.proto. Throws DecodeError. */
export function readEnvelope(reader: Reader): Envelope {
  switch (enterField(reader)) {
    case lengthTag(1): {
      const partition = readNumber(reader, 1) as PartitionId;
      const router = readNumber(reader, 2);
      enterField(reader);
      // Each kind of request begins with its call.
      enterField(reader);
      return { kind: 'to-leader', partition, router, message: { call: readNumber(reader, 1) } };
    }
    case lengthTag(2): {
      const router = readNumber(reader, 1);
      enterField(reader);
      const call = readNumber(reader, 1);
      const partition = readNumber(reader, 2) as PartitionId;
      const epoch = readNumber(reader, 3) as Term;
      return { kind: 'from-leader', router, message: { call, partition, epoch } };
    }
    case lengthTag(3):
      return { kind: 'between-leaders' };
    case lengthTag(5):
      return { kind: 'quota-use' };
    case lengthTag(6):
      return { kind: 'rpc-call', call: readNumber(reader, 1) };
    case lengthTag(7):
      return { kind: 'reply', call: readNumber(reader, 1) };
    default:
      throw malformed('an announcement is invalid, or a message has an unknown kind');
  }
}

/** Enters the nested message in the next field, and returns its tag. */
function enterField(reader: Reader): number {
  const tag = reader.tag();
  enter(reader);
  return tag;
}

function readNumber(reader: Reader, field: number): number {
  if (reader.tag() !== varintTag(field)) throw malformed('a message does not name its call');
  return reader.uint64();
}
