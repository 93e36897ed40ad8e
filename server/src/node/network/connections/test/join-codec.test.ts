import { deepStrictEqual } from 'node:assert';
import { fileURLToPath } from 'node:url';
import { loadSync, type MessageTypeDefinition } from '@grpc/proto-loader';
import { DecodeError } from '@tuplet/proto';
import test from 'ava';
import { dataFormat } from '../../../../base/format-error.ts';
import type { NodeId } from '../../../../base/ids.ts';
import { decodeMessage } from '../../../../base/wire-fields.ts';
import {
  type JoinRequest,
  type JoinResponse,
  readJoinRequest,
  readJoinResponse,
  writeJoinRequest,
  writeJoinResponse,
} from '../../../../schema/gen/peer.ts';
import { levels } from '../../../../schema/levels.ts';
import { encodeBuffer } from '../peer-codec.ts';

const includeDirs = [fileURLToPath(new URL('../../../../../../proto/', import.meta.url))];
const loaded = loadSync('tuplet/internal/v1/peer.proto', { includeDirs, longs: Number });

/** Decodes our bytes with the protobufjs runtime, and checks that it gives the same encoding. */
function said(name: string, ours: Buffer): object {
  const type = loaded[`tuplet.internal.v1.${name}`] as MessageTypeDefinition<object, object>;
  const message = type.deserialize(ours);
  deepStrictEqual(type.serialize(message), ours);
  return message;
}

const request: JoinRequest = {
  key: '0'.repeat(32),
  name: 'node-4',
  zone: 'b',
  machine: 'm',
  peerAddress: 'd:7448',
  initialMember: 3,
  replaces: 2 as NodeId,
  ...levels,
  format: dataFormat,
};
const answer: JoinResponse = {
  cluster: 'c'.repeat(32),
  node: 4 as NodeId,
  nodes: [
    { node: 1 as NodeId, address: 'a:7448' },
    { node: 4 as NodeId, address: 'd:7448' },
  ],
  machines: [{ node: 4 as NodeId, machine: 'm' }],
};

test('join requests and answers are decoded unchanged, and follow the contract', (t) => {
  t.deepEqual(decodeMessage(readJoinRequest, encodeBuffer(writeJoinRequest, request)), request);
  t.deepEqual(
    decodeMessage(readJoinRequest, encodeBuffer(writeJoinRequest, { ...request, zone: '' })).zone,
    '',
  );
  t.deepEqual(said('JoinRequest', encodeBuffer(writeJoinRequest, request)), request);
  t.deepEqual(decodeMessage(readJoinResponse, encodeBuffer(writeJoinResponse, answer)), answer);
  t.deepEqual(said('JoinResponse', encodeBuffer(writeJoinResponse, answer)), answer);
});

test('invalid join messages are rejected, and unknown fields of a newer version are not', (t) => {
  const bytes = encodeBuffer(writeJoinRequest, request);
  const newer = Uint8Array.of(...bytes, 0x78, 1);
  t.deepEqual(decodeMessage(readJoinRequest, newer), request);
  const long = encodeBuffer(writeJoinRequest, { ...request, name: 'n'.repeat(300) });
  const nobody = encodeBuffer(writeJoinResponse, { ...answer, node: 0 as NodeId });
  const longCluster = encodeBuffer(writeJoinResponse, { ...answer, cluster: 'c'.repeat(300) });
  for (const [read, wrong] of [
    [readJoinRequest, new Uint8Array()],
    [readJoinRequest, bytes.subarray(2)],
    [readJoinRequest, long],
    [readJoinResponse, nobody],
    [readJoinResponse, longCluster],
  ] as const) {
    t.throws(() => decodeMessage<unknown>(read, wrong), { instanceOf: DecodeError });
  }
});
