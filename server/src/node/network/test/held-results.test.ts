import test from 'ava';
import type { CoordinationItem } from '../../../schema/gen/coordination.ts';
import { HeldResults, rejectLarge } from '../held-results.ts';

const large = new Uint8Array(5_000);
const small = new Uint8Array(1);

test('a large page of events is answered as if there were no replica, a small one is sent', (t) => {
  const page = (bytes: Uint8Array): CoordinationItem => {
    const outcome = { kind: 'events', records: [bytes] } as const;
    return { kind: 'reply', call: 1, answer: { kind: 'read-events', outcome } };
  };
  const answer = { kind: 'no-answer' } as const;
  t.deepEqual(rejectLarge(page(large), 1), { kind: 'reply', call: 1, answer });
  const item = page(small);
  t.is(rejectLarge(item, 1), item);
});

test('large answers about named readers are rejected before they break a crowded link', (t) => {
  const kindOf = (templates: Uint8Array[], fullness = 1): unknown => {
    const readers = templates.map((template) => ({ options: { template } }));
    const item = { kind: 'from-leader', message: { kind: 'readers', readers } };
    const sent = rejectLarge(item as unknown as CoordinationItem, fullness);
    return sent.kind === 'from-leader' && sent.message.kind;
  };
  const template = new Uint8Array(4_096);
  t.is(kindOf([template, template]), 'rejected');
  t.is(kindOf([template]), 'readers', 'the answer to a change is always sent');
  t.is(kindOf([template, template], 0.1), 'readers');
});

test('the steps of a small job make each answer with it large', (t) => {
  const tuples = [{ bytes: small, job: { steps: [{ name: 'load', result: large }] } }];
  const [found, handed, listed] = [
    { kind: 'from-leader', message: { kind: 'found', tuples } },
    { kind: 'from-leader', message: { kind: 'result', result: { kind: 'handed', tuples } } },
    { kind: 'reply', answer: { kind: 'read-events', outcome: { kind: 'tuples', tuples } } },
  ] as unknown as [CoordinationItem, CoordinationItem, CoordinationItem];
  t.like(rejectLarge(found, 1), { message: { reason: 'OVERLOADED' } });
  t.true(new HeldResults().hold(handed, 0.1));
  t.like(rejectLarge(listed, 1), { answer: { kind: 'no-answer' } });
});

test('large reports and pages of the history are dropped before they break a crowded link', (t) => {
  for (const answer of [
    { kind: 'read-status', status: { waiting: [{ template: large }] } },
    { kind: 'find-finished', jobs: [{ bytes: large.length }] },
  ]) {
    const item = { kind: 'reply', answer } as unknown as CoordinationItem;
    t.like(rejectLarge(item, 1), { answer: { kind: 'no-answer' } });
  }
});
