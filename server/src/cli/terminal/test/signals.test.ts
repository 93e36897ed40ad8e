import test from 'ava';
import { whenInterrupted } from '../signals.ts';

test('a Ctrl-C that npx repeats does not end a command before it has finished', (t) => {
  const before = process.listenerCount('SIGINT');
  let runs = 0;
  whenInterrupted(() => {
    runs += 1;
  });
  process.emit('SIGINT');
  t.is(runs, 1);
  t.is(process.listenerCount('SIGINT'), before + 1);
});
