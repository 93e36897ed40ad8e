/**
 * AdminService methods that stream their answer: the data for backups, and the diagnostics of a
 * node.
 */
import type { ServerWritableStream } from '@grpc/grpc-js';
import * as contract from '@tuplet/proto/contract';
import type { PeerTransport } from '../../../node/peer-transport/peer-transport.ts';
import { callerOf } from '../authenticate.ts';
import { receivedBytes } from '../decode.ts';
import { type ReadGroupPorts, readGroupMethod } from '../read-group.ts';
import { RejectedError } from '../rejected.ts';
import { failureOf, grpcErrorOf, isRejection } from '../status.ts';

/** The methods of AdminService in this file. */
export type StreamName = 'readGroup' | 'snapshotCluster' | 'readDiagnostics';
type Methods = Pick<typeof contract.AdminService.methods, StreamName>;

/** A text file. It contains no tuples. */
export interface DiagnosticFile {
  readonly name: string;
  readonly text: string;
}

/** Collects the files. */
export type Diagnostics = () => Promise<readonly DiagnosticFile[]>;

/** Functions of the node that these methods call. */
export interface StreamPorts extends ReadGroupPorts {
  readonly snapshotCluster: PeerTransport['snapshotCluster'];
  readonly diagnostics: Diagnostics;
  /** Logs an internal error. */
  failed(error: unknown): void;
}

/** Functions that answer decoded requests. They throw RejectedError to reject one. */
export type AdminStreams = {
  readonly [Name in keyof Methods]: (
    request: ReturnType<Methods[Name]['request']['decode']>,
    ports: StreamPorts,
  ) => AsyncIterable<Parameters<Methods[Name]['response']['encode']>[0]>;
};

type Stream = ServerWritableStream<Buffer, Buffer>;

/** Returns the handlers by method name. */
export function adminStreams(ports: StreamPorts): Record<keyof Methods, (stream: Stream) => void> {
  return {
    readGroup: handlerOf(ports, 'readGroup', readGroupMethod()),
    snapshotCluster: handlerOf(ports, 'snapshotCluster', async function* snapshot(_, ports) {
      throw new RejectedError(yield* ports.snapshotCluster());
    }),
    readDiagnostics: handlerOf(ports, 'readDiagnostics', async function* read(_, { diagnostics }) {
      for (const { name, text } of await diagnostics()) yield { name, text: withoutSecrets(text) };
    }),
  };
}

function handlerOf<Name extends keyof Methods>(
  ports: StreamPorts,
  name: Name,
  run: AdminStreams[Name],
): (stream: Stream) => void {
  const { request, response } = contract.AdminService.methods[name];
  const answer = async (stream: Stream): Promise<void> => {
    const rejection = callerOf(stream.metadata)?.rejectionOf(name);
    if (rejection !== undefined) throw new RejectedError(rejection);
    const decoded = request.decode(receivedBytes(stream.request), 'reject');
    for await (const message of run(decoded as never, ports)) {
      if (stream.cancelled || stream.destroyed) return;
      const bytes = Buffer.from(response.encode(message as never));
      if (!stream.write(bytes)) await drained(stream);
    }
    stream.end();
  };
  return (stream) => {
    // The client has disconnected, so ignore the error.
    stream.on('error', () => undefined);
    answer(stream).catch((error: unknown) => {
      if (!isRejection(error)) ports.failed(error);
      stream.emit('error', grpcErrorOf(failureOf(error)));
    });
  };
}

/**
 * Resolves when the connection has accepted the written data, or when the client has disconnected.
 */
function drained(stream: Stream): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      for (const event of ['drain', 'close', 'cancelled']) stream.off(event, end);
      resolve();
    };
    for (const event of ['drain', 'close', 'cancelled']) stream.on(event, end);
  });
}

/** Tokens of Tuplet, JSON Web Tokens, and the passwords and queries of URLs. */
const secrets = [
  /\btuplet_[\w-]{43}(?![\w-])/g,
  /\beyJ[\w-]+\.[\w-]+\.[\w-]*/g,
  /(?<=:\/\/)[^\s/@"]+(?=@)/g,
  /(?<=\bhttps?:\/\/[^\s?"]*\?)[^\s"]+/g,
];

/** Hides secrets that an operator may have written into an option or a path. */
function withoutSecrets(text: string): string {
  return secrets.reduce((hidden, secret) => hidden.replace(secret, '(hidden)'), text);
}
