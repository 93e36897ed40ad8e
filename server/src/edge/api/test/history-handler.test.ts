import { EventEmitter } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { RemoveHistoryRequest, SearchHistoryRequest } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import type { HistoryPage, PageRequest } from '../../../node/calls/history-page.ts';
import { UnsentBytes } from '../../limits/unsent-bytes.ts';
import { type HistoryPorts, historyHandler } from '../history-handler.ts';

/** The parts of a call that the handler uses. */
class Call extends EventEmitter {
  readonly request = Buffer.from(SearchHistoryRequest.encode({ space: 'shop' }));
  cancelled = false;
  failure = '';
  readonly getPeer: () => string;

  constructor(peer: string) {
    super();
    this.getPeer = () => peer;
    this.on('error', ({ details }) => {
      this.failure = details;
    });
  }
}

function portsOf(t: ExecutionContext, page: HistoryPorts['page']): HistoryPorts {
  const space = { id: 1, record: { name: 'shop', settings: { quotas: { keepDoneMs: 1_000 } } } };
  return {
    spaces: { settle: (_: unknown, done: () => void) => done(), resolve: () => space } as never,
    checkTemplate: (_space, _template, done) => done(undefined),
    page,
    unsent: new UnsentBytes({ perConnectionMax: 1, max: 1 }),
    failed: (error) => t.fail(String(error)),
  };
}

test('a client has 4 searches at a time and a node 16, and a cancelled one counts until it has ended [13.5]', async (t) => {
  const running: { request: PageRequest; end: (page: HistoryPage) => void }[] = [];
  const handle = historyHandler(
    portsOf(t, (request) => new Promise((end) => running.push({ request, end }))),
  );
  const search = async (host: number, count: number): Promise<readonly Call[]> => {
    const calls = Array.from({ length: count }, (_, port) => new Call(`10.0.0.${host}:${port}`));
    for (const call of calls) handle(call as never);
    await nextTurn();
    return calls;
  };
  const [first, , , , fifth] = await search(1, 5);
  t.regex(fifth?.failure ?? '', /4 for each client/);
  Object.assign(first as Call, { cancelled: true });
  t.true(running[0]?.request.isCancelled());
  await search(1, 1);
  t.is(running.length, 4);
  running[0]?.end({ jobs: [], cursor: '', sinceMs: 0, isCut: false });
  await nextTurn();
  await search(1, 1);
  t.is(running.length, 5);
  for (const host of [2, 3, 4, 5]) await search(host, 4);
  t.is(running.length, 17);
});

test('a removal that fails halfway does not report that nothing has happened [13.9]', async (t) => {
  const ports = portsOf(t, async (page) => {
    page.onRemoved?.(3);
    // This skips the wait for an election.
    Object.assign(page, { isCancelled: () => true });
    return { reason: 'NO_LEADER', message: 'no leader' };
  });
  const request = RemoveHistoryRequest.encode({ search: { space: 'shop', reason: 'declined' } });
  const call = Object.assign(new Call('client:1'), { request: Buffer.from(request) });
  historyHandler(ports, 'removeHistory')(call as never);
  await nextTurn();
  t.regex(call.failure, /the call has not finished; repeat it: no leader/);
});
