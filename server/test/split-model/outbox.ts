/**
 * Outboxes with forwarding (Y6). D1 is taken for granted: each message is written once, in order.
 * Confirmations arrive at once, because a late one only delays other steps.
 */
import { must, type On, type Steps } from './checker.ts';
import { type Cluster, children, partition } from './cluster.ts';

interface Message<Body> {
  readonly to: number;
  readonly layout: number;
  readonly body: Body;
  readonly forwardedFor?: number;
  isWritten?: true;
}

export interface Sender<Body> {
  outbox: Message<Body>[];
}

/** Y2: whether the outbox lets a partition split. */
export function isDrained({ outbox }: Sender<unknown>, on: On): boolean {
  return outbox.length === 0 || !on('empty outbox');
}

/** `write` applies the part of a message that belongs to the receiver. */
export function* deliver<Body>(
  cluster: Cluster<Sender<Body>>,
  on: On,
  write: (receiver: number, body: Body) => void,
): Steps {
  for (const sender of cluster.partitions)
    for (const receiver of cluster.partitions) {
      const message = sender.outbox.find(({ to, isWritten }) => to === receiver.id && !isWritten);
      if (message === undefined) continue;
      const { layout, body } = message;
      yield must(`P${receiver.id} writes ${JSON.stringify(body)} from P${sender.id}`, () => {
        message.isWritten = true;
        write(receiver.id, body);
        for (const to of on('forward') ? children(cluster, receiver.id, layout) : [])
          receiver.outbox.push({ to, layout, body, forwardedFor: sender.id });
        confirm(cluster, on);
      });
    }
}

function confirm(cluster: Cluster<Sender<unknown>>, on: On): void {
  for (const sender of cluster.partitions) {
    const isForwarding = ({ to, body }: Message<unknown>): boolean =>
      partition(cluster, to).outbox.some(
        (each) =>
          each.forwardedFor === sender.id && JSON.stringify(each.body) === JSON.stringify(body),
      );
    const confirmed = sender.outbox.find(
      (each) => each.isWritten && !(on('confirm after children') && isForwarding(each)),
    );
    if (confirmed === undefined) continue;
    sender.outbox = sender.outbox.filter((each) => each !== confirmed);
    confirm(cluster, on);
  }
}
