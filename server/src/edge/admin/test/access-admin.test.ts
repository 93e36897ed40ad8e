import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { accessMethods } from '../access-admin.ts';

test('the log says what a change allows, also if names contain spaces', async (t) => {
  const roles = [
    { name: 'a', grants: [{ spaces: 'jobs/*', rights: [contract.Right.TAKE] }] },
    { name: 'b', admin: true },
    { name: 'a and b' },
  ];
  const accessOf = (its: readonly string[]): contract.AccessInit => ({
    roles,
    users: [{ name: 'eve', roles: its }],
  });
  /** The log line for a change of the user's roles. */
  const told = async (before: readonly string[], after: readonly string[]): Promise<string> => {
    let line = '';
    const ports = {
      map: { access: contract.Access.encode(accessOf(before)) },
      change: (_: object, answer: (outcome: object) => void) => answer({ kind: 'done' }),
    };
    const encoded = contract.SetAccessRequest.encode({ access: accessOf(after), revision: 1 });
    await accessMethods.setAccess(contract.SetAccessRequest.decode(encoded), ports as never, {
      caller: undefined,
      changed: (change) => {
        line = change;
      },
    });
    return line;
  };
  t.is(await told(['a and b'], ['a', 'b']), 'changed user eve (now roles: a, b)');
  t.is(await told(['a'], ['a']), 'changed nothing in the access rules');
});
