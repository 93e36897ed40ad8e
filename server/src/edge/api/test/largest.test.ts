/** The largest possible requests, through gateway, log and recovery. */
import { encodeTuple, limits, StoredTag, Writer } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { BareClient, methods } from '../../../../test/gateway/client.ts';
import { start } from '../../../../test/gateway/start.ts';
import { any, template, tuple } from '../../../../test/router/bench.ts';
import { type RunningNode, startNode } from '../../../lifecycle/node.ts';
import { MemoryDisk } from '../../../node/system/memory-disk.ts';

const admin = contract.AdminService.methods;
const space = 'large';
const now = { seconds: 0, nanos: 0 };

/** A tuple of `bytes` bytes, always with the same tag. */
function tupleOfSize(bytes: number): Uint8Array {
  const bounds = { tupleBytesMax: bytes };
  const around = encodeTuple(['job', new Uint8Array(bytes - 100)], bounds).length - (bytes - 100);
  const made = encodeTuple(['job', new Uint8Array(bytes - around)], bounds);
  if (made.length !== bytes) throw new Error(`${made.length} bytes instead of ${bytes}`);
  return made;
}

test('the largest requests fit in a log with the smallest segments, and survive a restart', async (t) => {
  const disk = new MemoryDisk();
  const errors: Error[] = [];
  const serve = (): Promise<RunningNode> =>
    startNode({
      disk,
      segmentBytes: 65_536,
      listen: '127.0.0.1:0',
      onFatal: (error) => errors.push(error),
    });
  let node = await serve();
  let client = new BareClient(node.address);
  const settings = { tupleBytesMax: limits.tupleBytesMax };
  await client.call(admin.createSpace, { name: 'large', settings });
  await client.call(methods.write, {
    space,
    items: [{ tuple: tupleOfSize(limits.tupleBytesMax) }],
  });
  const items = Array.from({ length: 1_000 }, () => ({ tuple: tupleOfSize(3_600) }));
  const { tupleIds } = await client.call(methods.write, { space, items });
  t.is(tupleIds.length, 1_000);
  client.close();
  await node.close();
  node = await serve();
  client = new BareClient(node.address);
  t.is((await client.call(methods.count, { space })).count, 1_001);
  const request = { space, template: template('job', any), wait: now };
  const { found } = await client.call(methods.take, request);
  t.is(found[0]?.tuple?.length, limits.tupleBytesMax);
  client.close();
  await node.close();
  t.deepEqual(errors, []);
});

/**
 * `['job', [[{'': null}, …], …]]` as some encoders write it, without the empty keys. The canonical
 * form needs two more bytes for every twelve.
 */
function tupleWithoutKeys(lists: number): Uint8Array {
  const record = [StoredTag.RECORD, 6, 0x0a, 4, 0x12, 2, StoredTag.NULL, 0];
  const inner = new Writer();
  for (let each = 0; each < 1_024; each += 1) {
    inner.tag(1, 2);
    inner.lengthDelimited(new Uint8Array(record));
  }
  const list = listOf([inner.finish()]);
  const outer = new Writer();
  for (let each = 0; each < lists; each += 1) {
    outer.tag(1, 2);
    outer.lengthDelimited(list);
  }
  const value = listOf([outer.finish()]);
  const made = new Writer();
  made.raw(tuple('job'));
  made.tag(1, 2);
  made.lengthDelimited(value);
  return made.finish();
}

function listOf(content: readonly Uint8Array[]): Uint8Array {
  const writer = new Writer();
  writer.byte(StoredTag.LIST);
  for (const each of content) writer.lengthDelimited(each);
  return writer.finish();
}

test('tuples whose canonical form exceeds the request limit are rejected, and nothing is written', async (t) => {
  const { client } = await start(t);
  const items = [85, 85, 85, 85, 15].map((lists) => ({ tuple: tupleWithoutKeys(lists) }));
  const sentBytes = items.reduce((sum, item) => sum + item.tuple.length, 0);
  t.true(sentBytes < limits.messageBytesMax, `${sentBytes}`);
  const request = { space: 'default', items };
  const failure = await client.failure(methods.write, request);
  t.is(failure.reason, 'REQUEST_TOO_LARGE');
  t.is(failure.metadata.get('field'), 'items');
  t.is((await client.call(methods.count, { space: 'default' })).count, 0);
  await client.call(methods.write, { space: 'default', items: [{ tuple: tupleWithoutKeys(85) }] });
  t.is((await client.call(methods.count, { space: 'default' })).count, 1);
});
