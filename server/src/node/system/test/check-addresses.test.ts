import dns from 'node:dns';
import { connect } from 'node:net';
import test from 'ava';
import { freePorts } from '../../../../test/cluster/free-ports.ts';
import { checkAddresses } from '../check-addresses.ts';

// Serial, because it replaces the lookup of host names.
test.serial('a client that connects during the check is disconnected', async (t) => {
  const [port = 0] = await freePorts(1);
  const { lookup } = dns;
  t.teardown(() => Object.assign(dns, { lookup }));
  const slowLookup = (host: string, ...others: readonly unknown[]): void => {
    const done = others.at(-1) as (error: null, ...found: unknown[]) => void;
    const address = '127.0.0.1';
    // Node.js asks for all addresses.
    const found = (): void =>
      others.length === 1 ? done(null, address, 4) : done(null, [{ address, family: 4 }]);
    if (host !== 'slow') found();
    else
      connect(port, '127.0.0.1')
        .on('error', () => undefined)
        .on('close', found)
        .resume();
  };
  Object.assign(dns, { lookup: slowLookup });
  await t.notThrowsAsync(
    checkAddresses([
      { host: '127.0.0.1', port },
      { host: 'slow', port: 0 },
    ]),
  );
});
