/** The limit for the replies and events that wait for a user. */
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { BareClient } from '../../../../test/gateway/client.ts';
import { startSecured } from '../../../../test/gateway/secured.ts';
import { any, template } from '../../../../test/router/bench.ts';

const { methods } = contract.TupleSpaceService;
const space = { name: 'default' };
const large = 'x'.repeat(300_000);
const counter = { space, template: template('counter', any, any) };
const increment = { ...counter, field: 1, delta: new Uint8Array([0x18, 0x02]) };

/** Ways to ask for many copies of the counter without reading them. */
const hoards: Readonly<Record<string, (client: BareClient) => void>> = {
  Exchange(client) {
    const exchange = client.exchange();
    exchange.stream.pause();
    for (let callId = 1; callId <= 200; callId += 1)
      exchange.send({ callId, request: { kind: 'read', value: counter } });
  },
  Notify(client) {
    const from = { kind: 'oldest', value: {} } as const;
    for (let count = 0; count < 4; count += 1) {
      const { stream } = client.notify({ space, from });
      // The end of the test breaks the connection.
      stream.removeAllListeners('error').on('error', () => undefined);
      stream.pause();
    }
  },
};

for (const [name, hoard] of Object.entries(hoards))
  test(`unread messages of ${name} count for all connections of their user, and no other [10.14]`, async (t) => {
    const node = await startSecured(t);
    const connect = (token: string): BareClient => {
      const client = new BareClient(node.address, token);
      t.teardown(() => client.close());
      return client;
    };
    const rights = ['read', 'write', 'take', 'notify'] as const;
    const [token, otherToken] = [await node.user('slow', rights), await node.user('other', rights)];
    const admin = node.admin.space('default');
    await admin.write(['counter', 0, large]);
    for (let count = 0; count < 20; count += 1) await admin.write(['filler', large]);
    const same = connect(token);
    const fits = (): Promise<boolean> =>
      same.call(methods.read, counter).then(
        () => true,
        () => false,
      );
    const slow = Array.from({ length: 3 }, () => connect(token));
    for (const client of slow) hoard(client);
    let tries = 0;
    while (tries < 200 && (await fits())) tries += 1;
    t.true(tries < 200);
    t.truthy((await connect(otherToken).call(methods.read, counter)).found);
    t.is((await same.call(methods.count, counter)).count, 1);
    t.is((await same.failure(methods.increment, increment)).reason, 'SLOW_CONSUMER');
  });
