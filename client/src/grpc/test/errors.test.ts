import { Metadata, status } from '@grpc/grpc-js';
import test from 'ava';
import { errorOf } from '../../engine/server-errors.ts';
import { errorOfStatus } from '../errors.ts';

test('a service that lacks a method is not Tuplet, so the connection counts as lost', (t) => {
  const details = 'The server does not implement the method /tuplet.v1.AdminService/DescribeSpace';
  const error = errorOfStatus({ code: status.UNIMPLEMENTED, details, metadata: new Metadata() });
  t.like(error, { reason: 'CONNECTION_LOST' });
});

test('an option that an older server does not know needs an upgrade', (t) => {
  for (const reason of ['UNKNOWN_FIELD', 'ENUM_UNKNOWN'] as const) {
    const message = 'field 4 is unknown';
    const metadata = new Map<string, string>();
    const failure = {
      code: status.INVALID_ARGUMENT,
      reason,
      reasonText: reason,
      message,
      metadata,
    };
    const error = errorOf({ ...failure, retryAfterMs: undefined });
    t.like(error, { reason: 'NEEDS_UPGRADE', code: 'FAILED_PRECONDITION', definite: true });
    t.regex(error.message, /upgrade all servers.*field 4 is unknown/);
  }
});
