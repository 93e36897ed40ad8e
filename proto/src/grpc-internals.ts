/**
 * All code that uses private parts of grpc-js, or patches its objects and those of Node.js. It is in
 * this package because the server and the SDK both need it. Its test fails if these parts change.
 */

import type { Http2Session, ServerHttp2Stream } from 'node:http2';
import { isIP, type Socket } from 'node:net';
import type {
  ChannelCredentials,
  experimental,
  Server,
  ServerInterceptingCallInterface as ServerCall,
  ServerWritableStream,
} from '@grpc/grpc-js';

type Connect = ReturnType<ChannelCredentials['_createSecureConnector']>['connect'];

/** Replaces the step that turns each new socket of a channel into the one that HTTP/2 uses. */
function wrapConnect(credentials: ChannelCredentials, wrap: (secure: Connect) => Connect): void {
  const create = credentials._createSecureConnector;
  credentials._createSecureConnector = (...options) => {
    const connector = create.apply(credentials, options);
    connector.connect = wrap(connector.connect.bind(connector));
    return connector;
  };
}

/**
 * Stops grpc-js from sending an IP address as the TLS server name (SNI), which Node.js rejects (RFC 6066). The
 * certificate must still list the address. Changes and returns `credentials`.
 */
export function omitIpServerName(credentials: ChannelCredentials): ChannelCredentials {
  const create = credentials._createSecureConnector;
  credentials._createSecureConnector = (...options) => {
    const connector = create.apply(credentials, options);
    const tls = (connector as { connectionOptions?: { servername?: string } }).connectionOptions;
    if (isIP(tls?.servername ?? '') !== 0) delete tls?.servername;
    return connector;
  };
  return credentials;
}

/** Calls `connected` with each socket that a channel with these credentials opens, before TLS. */
export function watchSockets(
  credentials: ChannelCredentials,
  connected: (socket: Socket) => void,
): void {
  wrapConnect(credentials, (secure) => (socket) => {
    connected(socket);
    return secure(socket);
  });
}

/** The sockets of a channel with these credentials will not keep the process running, even during calls. */
export function unrefSockets(credentials: ChannelCredentials): void {
  wrapConnect(
    credentials,
    (secure) => (plain) =>
      secure(plain).then((connected) => {
        const { socket } = connected;
        socket.unref().ref = () => socket;
        return connected;
      }),
  );
}

/**
 * Gives each socket to a resolved address a signal that destroys it, even while it connects. This works
 * because grpc-js passes the address to `net.connect` as its options.
 */
export function abortableAddress(
  address: experimental.SubchannelAddress,
  newSignal: () => AbortSignal,
): experimental.SubchannelAddress {
  return Object.defineProperty({ ...address }, 'signal', { get: newSignal, enumerable: true });
}

/** Sets the address that an accepted socket reports, and with it `getPeer` of its calls. */
export function setRemoteAddress(socket: Socket, host: string, port: number): void {
  Object.defineProperties(socket, { remoteAddress: { value: host }, remotePort: { value: port } });
}

/** Passes these options to `http2.createServer`. Call it before the server accepts connections. */
export function setResetLimit(
  server: Server,
  limit: { readonly streamResetBurst: number; readonly streamResetRate: number },
): void {
  const { commonServerOptions } = server as unknown as { readonly commonServerOptions: object };
  Object.assign(commonServerOptions, limit);
}

/** The private parts of `BaseServerInterceptingCall`. */
interface BaseCall {
  readonly stream: ServerHttp2Stream;
  readonly decoder: { readState: number; readCompressFlag: Buffer; readPartialMessage: Buffer[] };
  handleDataFrame(bytes: Buffer): void;
}

/** Finds the call of grpc-js below those of interceptors. */
function baseCall(call: ServerCall): BaseCall {
  const { nextCall } = call as { readonly nextCall?: ServerCall };
  return nextCall === undefined ? (call as unknown as BaseCall) : baseCall(nextCall);
}

/** The HTTP/2 stream of a call. Its `session` is the connection. */
export function http2Stream(call: ServerCall): ServerHttp2Stream {
  return baseCall(call).stream;
}

/** Stops grpc-js from reading the stream of a call. Returns a function that passes bytes to it instead. */
export function takeOverReading(call: ServerCall): (bytes: Buffer) => void {
  const base = baseCall(call);
  base.stream.removeAllListeners('data');
  return (bytes) => base.handleDataFrame(bytes);
}

/** The state of a decoder between two messages. */
const noData = 0;
const noBytes = Buffer.alloc(0);

/** Call it when a message has arrived. Otherwise grpc-js keeps its parts for as long as the stream is idle. */
export function releaseLastMessage(call: ServerCall): void {
  const { decoder } = baseCall(call);
  if (decoder.readState !== noData) return;
  decoder.readCompressFlag = noBytes;
  decoder.readPartialMessage = [];
}

/** The same for the only request of a call that stays open. */
export function releaseRequestParts(stream: ServerWritableStream<Buffer, Buffer>): void {
  const { call } = stream as unknown as { readonly call?: ServerCall };
  if (call !== undefined) releaseLastMessage(call);
}

/** Stops grpc-js from starting calls for the new streams of a connection. */
export function ignoreNewStreams(session: Http2Session): void {
  session
    .removeAllListeners('stream')
    .on('stream', (stream) => stream.on('error', () => undefined));
}

/**
 * Reports each keepalive ping as answered, without sending it. Node.js fails the pings of a connection
 * that has begun to close, and grpc-js would then end its open calls.
 */
export function skipPings(session: Http2Session): void {
  session.ping = (...args: unknown[]): boolean => {
    const answered = args.at(-1) as (error: null) => void;
    setImmediate(answered, null);
    return true;
  };
}
