import { assert } from '../../../base/assert.ts';
import type { PartitionId, RouterId, Term } from '../../../base/ids.ts';
import type { FromLeader } from '../../../schema/gen/coordination.ts';

/** Functions of a router that the host calls. */
export interface RouterPort {
  /** Id of the router. Above 0 and never reused. */
  readonly id: RouterId;
  /** True for a router of this node that can finish the steps of waiting jobs. */
  readonly finishesSteps?: boolean | undefined;
  /**
   * Receives the answers of a turn. The answers of each partition are in order. The router may keep
   * the array.
   */
  deliver(messages: readonly FromLeader[]): void;
  /** Called when this node starts to lead a partition, in this epoch. */
  leadership(partition: PartitionId, epoch: Term): void;
}

interface Attached {
  readonly port: RouterPort;
  outbox: FromLeader[];
}

/** The routers of a host, and their answers until the end of the turn. */
export class AttachedRouters {
  readonly #attached = new Map<RouterId, Attached>();
  /** Whether answers wait, although their turn has ended. */
  isHolding = false;
  /** AttachedRouters with pending answers, sorted by the time of their first answer. */
  #due: Attached[] = [];

  add(port: RouterPort): void {
    assert(!this.#attached.has(port.id), 'a router id must be unique');
    this.#attached.set(port.id, { port, outbox: [] });
  }

  /** Detaches a router and drops its pending answers. */
  remove(id: RouterId): void {
    this.#attached.delete(id);
  }

  /** Queues an answer. Drops it if the router is detached. */
  send(to: RouterId, message: FromLeader): void {
    const router = this.#attached.get(to);
    if (router === undefined) return;
    if (router.outbox.length === 0) this.#due.push(router);
    router.outbox.push(message);
  }

  /** Queues a message for a router that `finishesSteps`. Drops it if there is none. */
  sendLocal(message: FromLeader): void {
    const local = [...this.#attached.values()].find(({ port }) => port.finishesSteps);
    if (local !== undefined) this.send(local.port.id, message);
  }

  /** Whether answers can be delivered. */
  get wantsDelivery(): boolean {
    return this.#due.length > 0 && !this.isHolding;
  }

  /**
   * Delivers the pending answers and returns their number. AttachedRouters can send new messages to the
   * host in the meantime.
   */
  deliver(): number {
    if (!this.wantsDelivery) return 0;
    const due = this.#due;
    this.#due = [];
    let count = 0;
    for (const router of due) {
      const messages = router.outbox;
      router.outbox = [];
      if (this.#attached.get(router.port.id) !== router) continue;
      count += messages.length;
      router.port.deliver(messages);
    }
    return count;
  }

  /** Tells every router about a new leadership. */
  announce(partition: PartitionId, epoch: Term): void {
    for (const { port } of this.#attached.values()) port.leadership(partition, epoch);
  }
}
