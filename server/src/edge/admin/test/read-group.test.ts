import { EventEmitter } from 'node:events';
import type { ServerWritableStream, ServiceError } from '@grpc/grpc-js';
import { errorRow } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { failureOf } from '../../../../test/gateway/client.ts';
import type { ClusterView } from '../../../core/cluster/cluster-view.ts';
import { SnapshotDamaged } from '../../../node/storage/damage.ts';
import { type AdminPorts, adminHandlers } from '../admin.ts';
import { readGroupMethod } from '../read-group.ts';

test('a reader that finds a damaged snapshot has to retry', async (t) => {
  const request = Buffer.from(contract.ReadGroupRequest.encode({ group: 1 }));
  const stream = Object.assign(new EventEmitter(), {
    request,
    write: () => true,
    getPeer: () => '',
  });
  const ended = new Promise<ServiceError>((resolve) => stream.on('error', resolve));
  const ports: Partial<AdminPorts> = {
    async stateOf() {
      return (async function* () {
        yield new Uint8Array(10);
        throw new SnapshotDamaged('a bad checksum', { file: 'one', offset: 10 });
      })();
    },
    view: { groups: [1] } as unknown as ClusterView,
    failed: (error) => t.fail(String(error)),
  };
  const { readGroup } = adminHandlers(ports as AdminPorts);
  readGroup?.(stream as unknown as ServerWritableStream<Buffer, Buffer>);
  const { reason = 'INTERNAL', message } = failureOf(await ended);
  t.true(errorRow(reason).retryable, reason);
  t.regex(message, /is damaged; the node is repairing it/);
});

test('a backup can read a partition that has merged since its snapshot', async (t) => {
  const ports: Partial<AdminPorts> = {
    async stateOf() {
      return (async function* () {
        yield new Uint8Array(10);
      })();
    },
    view: { groups: [1] } as unknown as ClusterView,
  };
  const read = (snapshot: number, group = 2) =>
    readGroupMethod()({ group, snapshot }, ports as AdminPorts, undefined as never)
      [Symbol.asyncIterator]()
      .next();
  t.deepEqual((await read(7)).value, { chunk: new Uint8Array(10) });
  await t.throwsAsync(read(0), { message: /got 2/ });
  await t.throwsAsync(read(7, 1_000), { message: /got 1000/ });
});
