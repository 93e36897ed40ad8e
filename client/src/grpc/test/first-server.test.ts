import test from 'ava';
import { errorFor } from '../../base/error.ts';
import type { Dialer } from '../dialer.ts';
import { firstServer } from '../first-server.ts';

/** A server whose name begins with `down` refuses connections. Others never answer. */
const dialer = {
  dial: (address: string) => ({
    hangUp: () => {},
    unary: () =>
      address.startsWith('down')
        ? Promise.reject(errorFor('CONNECTION_LOST', 'refused'))
        : new Promise(() => {}),
  }),
} as unknown as Dialer;

test('the URL is blamed only if all its servers have failed', async (t) => {
  const connect = (...addresses: string[]) => firstServer(addresses, dialer, 1, () => {});
  await t.throwsAsync(connect('down:1', 'slow:1'), {
    message: /refused; the other servers of the URL have not answered yet$/,
  });
  await t.throwsAsync(connect('down:1', 'down:2'), { message: /refused; correct the URL/ });
});
