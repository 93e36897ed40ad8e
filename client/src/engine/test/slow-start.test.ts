import test from 'ava';
import { errorFor, type TupletError } from '../../base/error.ts';
import { SlowStart } from '../slow-start.ts';

const reset = errorFor('CONNECTION_LOST', 'reset');
const request = (requestBytes: number) => ({ requestBytes, breaks: 0 });

/** Sends a request on up to 20 streams that each fail. Returns the number of the one that gives it up. */
function lastStream(bytes: number, error: TupletError, afterMs = 1): number | undefined {
  const [slowStart, sent] = [new SlowStart(), request(bytes)];
  for (let stream = 1; stream <= 20; stream += 1) {
    slowStart.admit(sent, 0);
    if (slowStart.blame(error, afterMs) === sent) return stream;
    slowStart.restart();
  }
  return undefined;
}

test('only a large request is given up, and not because of an outage or a timeout [10.1]', (t) => {
  t.is(lastStream(100_000, reset), 6);
  t.is(lastStream(1_000, reset), undefined);
  t.is(lastStream(100_000, errorFor('OUTCOME_UNKNOWN', 'no quorum')), undefined);
  t.is(lastStream(100_000, reset, 60_000), undefined);
});

test('a request without an answer delays the others for at most 2 s', (t) => {
  const slowStart = new SlowStart();
  slowStart.admit(request(100_000), 0);
  slowStart.restart();
  t.true(slowStart.admit(request(100_000), 0));
  t.false(slowStart.admit(request(10), 1_999));
  t.true(slowStart.admit(request(10), 2_000));
});

test('an unreachable server between two streams does not end the pacing [10.1]', (t) => {
  const slowStart = new SlowStart();
  slowStart.admit(request(100_000), 0);
  for (const _ of ['broken', 'unreachable']) slowStart.restart();
  t.true(slowStart.isPaced);
});
