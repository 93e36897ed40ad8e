import test from 'ava';
import { textOf } from '../server-log.ts';

test('a log line for people starts with time, level, node and message', (t) => {
  const line = { level: 'warn', time: '2040-03-01T00:00:00.000Z', node: 'berlin', peer: 'rome' };
  t.is(
    textOf(JSON.stringify({ ...line, msg: 'lost connection to rome' })),
    '2040-03-01T00:00:00.000Z WARN  berlin: lost connection to rome peer=rome\n',
  );
  const error = { type: 'Error', message: 'gone', stack: 'Error: gone\n    at here' };
  t.regex(
    textOf(JSON.stringify({ ...line, msg: 'a call failed', error })),
    /failed peer=rome\nError: gone\n {4}at here\n$/,
  );
});

test('a message with line breaks stays on one line, so that clients cannot forge others', (t) => {
  const line = { level: 'warn', time: 'T', node: 'a', msg: 'rejected b\r\nT INFO  a: all is well' };
  t.is(textOf(JSON.stringify(line)), 'T WARN  a: rejected b  T INFO  a: all is well\n');
});
