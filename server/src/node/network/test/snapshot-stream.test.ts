import { DecodeError } from '@tuplet/proto';
import test from 'ava';
import { framedChunks, readChunks } from '../snapshot-stream.ts';

const chunks = [1, 5, 300, 70_000].map((size) => new Uint8Array(size).fill(size % 251));

async function joined(pieces: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  for await (const piece of pieces) parts.push(piece);
  return Buffer.concat(parts);
}

async function* cutInto(bytes: Uint8Array, size: number): AsyncIterable<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

async function allChunks(pieces: AsyncIterable<Uint8Array>): Promise<Uint8Array[]> {
  const read: Uint8Array[] = [];
  for await (const chunk of readChunks(pieces)) read.push(chunk);
  return read;
}

for (const size of [1, 3, 4, 5, 1_000, 1_000_000]) {
  test(`chunks arrive unchanged, in pieces of ${size}`, async (t) => {
    const bytes = await joined(framedChunks(chunks));
    const read = await allChunks(cutInto(bytes, size));
    t.deepEqual(
      read.map((chunk) => Buffer.from(chunk)),
      chunks.map((chunk) => Buffer.from(chunk)),
    );
  });
}

test('a snapshot that ends within a chunk is rejected', async (t) => {
  const bytes = await joined(framedChunks(chunks));
  for (const end of [bytes.length - 1, 2, 6]) {
    await t.throwsAsync(allChunks(cutInto(bytes.subarray(0, end), 100)), {
      instanceOf: DecodeError,
    });
  }
});

test('no memory is allocated for an invalid chunk size', async (t) => {
  for (const size of [0, 100_000_000]) {
    const head = new Uint8Array(8);
    new DataView(head.buffer).setUint32(0, size);
    await t.throwsAsync(allChunks(cutInto(head, 8)), { instanceOf: DecodeError });
  }
});
