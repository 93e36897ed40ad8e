/**
 * Defines `PeerService` for grpc-js. grpc-js handles only bytes; our own codecs encode and decode
 * them.
 */
import type { MethodDefinition, ServiceDefinition } from '@grpc/grpc-js';

/** The stream of a lane. */
export const linkPath = '/tuplet.internal.v1.PeerService/Link';
/** The stream of a snapshot. */
export const sendSnapshotPath = '/tuplet.internal.v1.PeerService/SendSnapshot';
/** Asks to join the cluster. */
export const joinPath = '/tuplet.internal.v1.PeerService/Join';
/** The gRPC trailer that holds the reason of a rejection. */
export const rejectionTrailer = 'tuplet-refusal';

/** The methods, for a server. */
export const peerService: ServiceDefinition = {
  link: method(linkPath, { requestStream: true, responseStream: true }),
  sendSnapshot: method(sendSnapshotPath, { requestStream: true, responseStream: false }),
  join: method(joinPath, { requestStream: false, responseStream: false }),
};

function method(
  path: string,
  streams: { readonly requestStream: boolean; readonly responseStream: boolean },
): MethodDefinition<Buffer, Buffer> {
  return {
    path,
    ...streams,
    requestSerialize: same,
    requestDeserialize: same,
    responseSerialize: same,
    responseDeserialize: same,
  };
}

function same(bytes: Buffer): Buffer {
  return bytes;
}
