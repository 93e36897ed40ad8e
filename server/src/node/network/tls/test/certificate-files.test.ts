import { EventEmitter, on, once } from 'node:events';
import { appendFileSync, copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { Authority, type CertificateOptions } from '../../../../../test/transport/authority.ts';
import { certificatesFrom } from '../certificate-files.ts';
import type { CertificatePaths } from '../parse-certificates.ts';

const ignored = (): void => undefined;

/** The verdict on these certificate files if other nodes connect to `host`. */
async function checked(paths: CertificatePaths, host = '127.0.0.1'): Promise<string> {
  const silent = { onChanged: ignored, onRejected: ignored, onEnding: ignored };
  try {
    await certificatesFrom(paths, { host, wallMs: () => Date.now(), ...silent });
    return 'good';
  } catch (error) {
    return error instanceof Error ? error.message : '';
  }
}

function signed(by: Authority, options: CertificateOptions = {}): CertificatePaths {
  return { authority: by.file, ...by.sign('node', options) };
}

test('a certificate that other nodes would reject is reported at the start, with its file', async (t) => {
  const by = Authority.for(t);
  const other = Authority.for(t);
  const says = async (message: RegExp, paths: CertificatePaths, host?: string): Promise<void> =>
    void t.regex(await checked(paths, host), message);
  await says(/^good$/, signed(by));
  await says(/^good$/, signed(by, { usage: 'serverAuth,clientAuth' }));
  await says(/by servers and by clients/, signed(by, { usage: 'serverAuth' }));
  await says(/has expired: Feb/, signed(by, { valid: ['20200101000000Z', '20200201000000Z'] }));
  await says(/not valid before Jan/, signed(by, { valid: ['20480101000000Z', '20480201000000Z'] }));
  await says(/not signed by a CA in .*ca\.pem/, { ...signed(by), authority: other.file });
  await says(/node\.key is not the key of the cert/, {
    ...signed(by),
    key: other.sign('node').key,
  });
  await says(/node\.pem must have a private key/, { ...signed(by), key: signed(by).certificate });
  await says(/node\.key has no certificate/, { ...signed(by), certificate: signed(by).key });
  await says(/nowhere cannot be read: ENOENT/, { ...signed(by), authority: '/nowhere' });
  const broken = join(by.folder, 'broken.pem');
  const list = '-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n';
  writeFileSync(broken, `${readFileSync(by.file, 'utf8')}${list}`);
  await says(/cannot use .*broken\.pem .* Failed to parse CRL/, {
    ...signed(by),
    authority: broken,
  });
  await says(
    /not valid for b, the host that other nodes connect to: it has IP Address:127\.0\.0\.1/,
    signed(by),
    'b',
  );
});

test('one of several names can match, and a wildcard replaces one label before at least two others', async (t) => {
  const by = Authority.for(t);
  const paths = signed(by, { names: 'DNS:node.example,DNS:*.tuplet.default.svc,DNS:*.tuplet' });
  t.is(await checked(paths, 'node.example'), 'good');
  t.is(await checked(paths, 'tuplet-2.tuplet.default.svc'), 'good');
  t.regex(await checked(paths, 'tuplet-2.tuplet'), /is not valid for tuplet-2.tuplet/);
  t.regex(await checked(paths, 'a.b.tuplet.default.svc'), /is not valid for/);
});

test('an intermediate CA is accepted if it is in the certificate file', async (t) => {
  const root = Authority.for(t);
  const between = Authority.for(t, root);
  const paths = { ...signed(between), authority: root.file };
  t.regex(await checked(paths), /not signed/);
  appendFileSync(paths.certificate, readFileSync(between.file));
  t.is(await checked(paths), 'good');
});

test('changed certificate files are reloaded, and the old ones stay in use if the new ones are invalid', async (t) => {
  const by = Authority.for(t);
  const other = Authority.for(t);
  const paths = signed(by);
  const log = new EventEmitter();
  const told = (message: string): void => void log.emit('told', message);
  const says = async (message: RegExp): Promise<void> => {
    for await (const [said] of on(log, 'told')) if (message.test(said)) return;
  };
  const tls = await certificatesFrom(paths, {
    host: '127.0.0.1',
    wallMs: () => Date.now(),
    onChanged: told,
    onRejected: told,
    onEnding: ignored,
    pollMs: 20,
  });
  const before = tls.current;
  const rejected = says(/the previous ones stay in use: .*node.key is not the key/);
  copyFileSync(other.sign('node').certificate, paths.certificate);
  await rejected;
  t.is(tls.current, before);
  const again = says(/reloaded certificates: .*node.pem/);
  const { certificate } = signed(by);
  await again;
  t.deepEqual(tls.current.certificate, readFileSync(certificate));
});

test('reloading on request reads the files at once, and logs errors again', async (t) => {
  const by = Authority.for(t);
  const other = Authority.for(t);
  const paths = signed(by);
  const log = new EventEmitter();
  let reload = ignored;
  const tls = await certificatesFrom(paths, {
    host: '127.0.0.1',
    wallMs: () => Date.now(),
    onChanged: (message) => void log.emit('changed', message),
    onRejected: (message) => void log.emit('rejected', message),
    onEnding: ignored,
    onReload: (run) => {
      reload = run;
    },
    pollMs: 3_600_000,
  });
  copyFileSync(other.sign('node').certificate, paths.certificate);
  for (let each = 0; each < 2; each += 1) {
    const rejected = once(log, 'rejected');
    reload();
    t.regex(String(await rejected), /node.key is not the key/);
  }
  const { certificate } = signed(by);
  const changed = once(log, 'changed');
  reload();
  await changed;
  t.deepEqual(tls.current.certificate, readFileSync(certificate));
});

/**
 * Returns how many warnings there are so many days before the end of a certificate, and the first
 * one. The certificate ends on 2040-03-01.
 */
async function warnings(
  by: Authority,
  begin: string,
  daysLeft: readonly number[],
): Promise<readonly [counts: readonly number[], first: string | undefined]> {
  const paths = signed(by, { valid: [begin, '20400301120000Z'] });
  const wallMs = (days: number): number => Date.parse('2040-03-01T12:00:00Z') - days * 86_400_000;
  const own: string[] = [];
  const polled = new EventEmitter();
  let nowMs = wallMs(daysLeft[0] ?? 0);
  await certificatesFrom(paths, {
    host: '127.0.0.1',
    wallMs: () => {
      polled.emit('poll');
      return nowMs;
    },
    onChanged: ignored,
    onRejected: ignored,
    // The CA's own certificate has expired by then, and is logged too.
    onEnding: (endings) =>
      void own.push(...endings.filter(({ isOwn }) => isOwn).map(({ message }) => message)),
    pollMs: 5,
  });
  const counts: number[] = [];
  for (const days of daysLeft) {
    nowMs = wallMs(days);
    await once(polled, 'poll');
    counts.push(own.length);
  }
  return [counts, own[0]];
}

test('a certificate that expires within 30 days is logged once a day, with file and date', async (t) => {
  const by = Authority.for(t);
  const [counts, first] = await warnings(by, '20200101000000Z', [31, 29.9, 29.5, 28.8]);
  t.deepEqual(counts, [0, 1, 1, 2]);
  t.regex(first ?? '', /^the certificate in .*node\.pem expires on 2040-03-01: replace it$/);
});

test('a certificate for six days is logged in its last two days', async (t) => {
  const by = Authority.for(t);
  t.deepEqual((await warnings(by, '20400224120000Z', [5, 2.1, 1.9]))[0], [0, 0, 1]);
});

test('a revocation list is logged before it expires, because then all clients are rejected', async (t) => {
  const by = Authority.for(t);
  const paths = signed(by, { valid: ['20200101000000Z', '20400301120000Z'] });
  // This list is valid for two days.
  appendFileSync(paths.authority, by.revoke('node'));
  const told = new Promise<readonly string[]>((resolve) => {
    void certificatesFrom(paths, {
      ...{ host: '127.0.0.1', onChanged: ignored, onRejected: ignored, pollMs: 5 },
      wallMs: () => Date.now() + 1.5 * 86_400_000,
      onEnding: (endings) => resolve(endings.map(({ message }) => message)),
    });
  });
  t.true((await told).some((each) => /^the revocation list in .*ca\.pem expires on/.test(each)));
});

test('a renewed certificate leaves the list of those that expire soon, and the others stay', async (t) => {
  const by = Authority.for(t);
  const paths = signed(by, { valid: ['20200101000000Z', '20400301120000Z'] });
  const lists = new EventEmitter();
  const options = { host: '127.0.0.1', onChanged: ignored, onRejected: ignored, pollMs: 5 };
  const first = once(lists, 'list');
  await certificatesFrom(paths, {
    ...options,
    wallMs: () => Date.parse('2040-02-20T12:00:00Z'),
    onEnding: (endings) =>
      void lists.emit(
        'list',
        endings.map(({ message }) => message),
      ),
  });
  // The CA's own certificate has expired by then.
  const filesIn = ([messages]: string[][]) => messages?.map((each) => each.match(/\w+\.pem/)?.[0]);
  t.deepEqual(filesIn(await first), ['node.pem', 'ca.pem']);
  const next = once(lists, 'list');
  signed(by, { valid: ['20200101000000Z', '20450301120000Z'] });
  t.deepEqual(filesIn(await next), ['ca.pem']);
});
