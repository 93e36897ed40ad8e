import test from 'ava';
import { Authority } from '../../../../../test/transport/authority.ts';
import { revocationTimes } from '../revocation-list.ts';

test('the validity of the newest revocation list of each CA is read', (t) => {
  const by = Authority.for(t);
  by.sign('client');
  const list = Buffer.from(by.revoke('client'));
  const other = Authority.for(t);
  other.sign('client');
  const lists = revocationTimes(Buffer.concat([list, list, Buffer.from(other.revoke('client'))]));
  // Both CAs have the same name.
  t.is(lists.length, 1);
  const { beginMs = 0, endMs = 0 } = lists[0] ?? {};
  t.is(endMs - beginMs, 2 * 86_400_000);
  t.true(Math.abs(Date.now() - beginMs) < 60_000);
});

test('a damaged revocation list is skipped', (t) => {
  for (const content of ['', 'MA==', 'MIIB', 'MAQwhP//'])
    t.deepEqual(
      revocationTimes(Buffer.from(`-----BEGIN X509 CRL-----\n${content}\n-----END X509 CRL-----`)),
      [],
    );
});
