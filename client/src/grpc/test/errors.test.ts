import { Metadata, status } from '@grpc/grpc-js';
import test from 'ava';
import { errorOf } from '../../engine/status.ts';
import { errorOfStatus } from '../errors.ts';

function errorFor(method: string) {
  const details = `The server does not implement the method ${method}`;
  return errorOfStatus({ code: status.UNIMPLEMENTED, details, metadata: new Metadata() });
}

test('a call that an older server does not know needs an upgrade', (t) => {
  const error = errorFor('/tuplet.v1.AdminService/SnapshotCluster');
  t.like(error, { reason: 'NEEDS_UPGRADE', definite: true, retryable: false });
  t.regex(error.message, /older than this program .* upgrade all servers.*SnapshotCluster/);
  for (const known of ['DescribeSpace', 'ReadGroup'])
    t.like(errorFor(`/tuplet.v1.AdminService/${known}`), { reason: 'CONNECTION_LOST' });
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
