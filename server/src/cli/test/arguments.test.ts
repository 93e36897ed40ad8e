import test from 'ava';
import { argumentProblem } from '../arguments.ts';

test('an empty argument is rejected with its position', (t) => {
  const empty = (...args: string[]): string | undefined => argumentProblem(args)?.split(';')[0];
  t.is(empty('serve', '--data', ''), 'the value of --data is empty');
  t.is(empty('serve', '--data='), 'the value of --data is empty');
  t.is(empty('count', '-s', ''), 'the value of -s is empty');
  t.is(empty('backup', ''), 'argument 2 is empty');
  t.is(empty('write', 'a,""', '--lease=5s'), undefined);
});

test('the command of `tuplet work` needs -- and can have empty arguments', (t) => {
  t.regex(argumentProblem(['work', 'job,...', 'grep', '-q', 'x']) ?? '', /^put -- before/);
  t.is(argumentProblem(['work', 'job,...', '--', 'grep', '-q', '']), undefined);
  t.regex(argumentProblem(['work', '', '--', 'grep']) ?? '', /^argument 2 is empty/);
  t.is(argumentProblem(['work', '-j', '2', '--help']), undefined);
});

test('an argument that is not valid UTF-8 is rejected', (t) => {
  const text = Buffer.from([0x61, 0xff]).toString();
  t.regex(argumentProblem(['write', text]) ?? '', /^argument 2 is not valid UTF-8: a\ufffd; /);
});
