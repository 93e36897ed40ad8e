/** The request with which a new node joins a cluster. */

import { type StatusObject, status } from '@grpc/grpc-js';
import type { Clock } from '../../../base/environment.ts';
import { decodeMessage } from '../../../base/wire-fields.ts';
import {
  type JoinRequest,
  type JoinResponse,
  readJoinResponse,
  writeJoinRequest,
} from '../../../schema/gen/peer.ts';
import type { PeerCredentials } from '../tls/peer-credentials.ts';
import { dialFailure } from './dial-failure.ts';
import { rejectionReasons } from './handshake.ts';
import { OutgoingCall } from './outgoing-call.ts';
import { openChannel } from './peer-client.ts';
import { encodeBuffer } from './peer-codec.ts';
import { linkJoinMs } from './peer-server.ts';
import { joinPath, rejectionTrailer } from './peer-service.ts';

/** The outcome of asking one node. */
export type JoinOutcome =
  | { readonly kind: 'joined'; readonly answer: JoinResponse }
  /** The operator must fix something before a retry can succeed. */
  | { readonly kind: 'rejected'; readonly message: string }
  /** The node cannot be reached, or cannot answer yet. */
  | { readonly kind: 'unavailable'; readonly message: string };

/** The node to ask, and how to connect to it. */
interface JoinTarget {
  /** `host:port`. */
  readonly address: string;
  readonly credentials: PeerCredentials;
  readonly clock: Clock;
}

/** Asks the node at an address to let this one join. Never rejects. */
export function askToJoin(
  { address, credentials, clock }: JoinTarget,
  request: JoinRequest,
): Promise<JoinOutcome> {
  const channel = openChannel(address, credentials);
  return new Promise<JoinOutcome>((resolve) => {
    const end = (outcome: JoinOutcome): void => {
      channel.close();
      resolve(outcome);
    };
    const cancelLate = clock.after(linkJoinMs, () => {
      call.cancel();
      end({ kind: 'unavailable', message: `it has not answered for ${linkJoinMs} ms` });
    });
    let answer: Buffer | undefined;
    const call = new OutgoingCall(channel, joinPath, {
      message: (bytes) => {
        answer = bytes;
      },
      taken: () => {},
      ended: (ended) => {
        cancelLate();
        end(outcomeOf(ended, answer, credentials));
      },
    });
    call.send(encodeBuffer(writeJoinRequest, request));
    call.halfClose();
  });
}

function outcomeOf(
  { code, details, metadata }: StatusObject,
  answer: Buffer | undefined,
  { kind }: PeerCredentials,
): JoinOutcome {
  if (code === status.OK && answer !== undefined) {
    try {
      return { kind: 'joined', answer: decodeMessage(readJoinResponse, answer) };
    } catch (error) {
      return { kind: 'rejected', message: error instanceof Error ? error.message : String(error) };
    }
  }
  if (code === status.UNIMPLEMENTED) {
    const message =
      'this port is not the one for other nodes; `tuplet cluster add` prints the right address';
    return { kind: 'unavailable', message };
  }
  const reason = metadata.get(rejectionTrailer)[0];
  const isRejected =
    code === status.FAILED_PRECONDITION && rejectionReasons.some((r) => r === reason);
  return isRejected
    ? { kind: 'rejected', message: details }
    : { kind: 'unavailable', message: dialFailure(details, kind !== 'insecure') };
}
