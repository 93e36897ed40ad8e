/** Keeps the code that reacts to the end of a gRPC call out of Node.js' HTTP/2 parser. */

/** The listener of a low-level call of grpc-js. */
interface CallListener {
  onReceiveMetadata(metadata: unknown): void;
  onReceiveMessage(message: unknown): void;
  onReceiveStatus(status: unknown): void;
}

/** A channel of grpc-js. All kinds of calls begin with its `createCall`. */
interface CallChannel {
  createCall(...options: unknown[]): { start(metadata: unknown, listener: CallListener): void };
}

/**
 * Makes a channel report the end of each call through `later`, which must be `setImmediate`. Every
 * channel needs this before its first call.
 *
 * If the other side resets a stream or sends GOAWAY, Node.js 20 to 24 run the stream's listeners, and
 * all ticks and promises that follow from them, while nghttp2 is still closing the stream. If that
 * code cancels another call of the connection, or ends the connection, Node.js sends empty DATA frames
 * in an endless loop, until the machine has no memory left.
 */
export function deferCallEnds(channel: CallChannel, later: (run: () => void) => void): void {
  const createCall = channel.createCall.bind(channel);
  channel.createCall = (...options) => {
    const call = createCall(...options);
    const start = call.start.bind(call);
    call.start = (metadata, listener) =>
      start(metadata, {
        onReceiveMetadata: (received) => listener.onReceiveMetadata(received),
        onReceiveMessage: (message) => listener.onReceiveMessage(message),
        onReceiveStatus: (status) => later(() => listener.onReceiveStatus(status)),
      });
    return call;
  };
}
