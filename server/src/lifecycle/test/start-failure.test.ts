import test from 'ava';
import { BackupError } from '../../base/backup-error.ts';
import { DiskError } from '../../base/environment.ts';
import { FormatError } from '../../base/format-error.ts';
import { LogDamaged, SnapshotDamaged } from '../../node/storage/damage.ts';
import { StartError } from '../../node/system/start-error.ts';
import { explainStart } from '../start-failure.ts';

const place = { dataDir: '/data', listens: { '--listen': '127.0.0.1:80' } };

/** An error of Node.js. Those of the disk are the cause of a DiskError. */
function failure(code: string, syscall = 'open'): Error {
  return Object.assign(new Error(`${code}: ${syscall}`), { code, syscall });
}

function diskFailure(code: string, kind: DiskError['kind'] = 'io'): Error {
  return new DiskError(kind, code, { cause: failure(code) });
}

const damage = { file: 'log/1', offset: 0 };

/** Each cause that an operator must remove. A service manager must not restart the server. */
const permanent: readonly Error[] = [
  new StartError('CERTIFICATES', 'the certificate in node.pem has expired'),
  new StartError('JOIN_REJECTED', 'the nodes use different message formats'),
  new StartError('EXPELLED', 'node 3 was removed from the cluster'),
  new FormatError({ what: 'log', found: 'format 9', read: 'format 4' }),
  new LogDamaged('a frame is missing', damage),
  new SnapshotDamaged('a chunk is missing', damage),
  new BackupError('it is not complete'),
  failure('EACCES', 'listen'),
  ...['EACCES', 'EROFS', 'ENOTDIR', 'ENOENT', 'ENAMETOOLONG'].map((code) => diskFailure(code)),
];

/** Each cause that can end by itself. */
const temporary: readonly Error[] = [
  new StartError('CERTIFICATE_EARLY', 'the certificate in node.pem is not valid before 2040'),
  new DiskError('locked', 'another process uses the data folder'),
  diskFailure('ENOSPC', 'full'),
  diskFailure('EIO'),
  diskFailure('EMFILE'),
  failure('EADDRINUSE', 'listen'),
  failure('EADDRNOTAVAIL', 'listen'),
  failure('EAI_AGAIN', 'getaddrinfo'),
];

test('the exit code says whether a restart can help', (t) => {
  for (const error of permanent) t.is(explainStart(error, place).code, 78, error.message);
  for (const error of temporary) t.is(explainStart(error, place).code, 1, error.message);
});
