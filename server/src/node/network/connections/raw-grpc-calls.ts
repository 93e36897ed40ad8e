/** Takes over calls from grpc-js before it wraps them in slower streams. */
import { ServerInterceptingCall, type ServerInterceptor } from '@grpc/grpc-js';

/** The call object that grpc-js uses internally, below its Node.js streams. */
export type GrpcCall = ConstructorParameters<typeof ServerInterceptingCall>[0];

/** A call that grpc-js does not wrap in a stream. */
class TakenCall extends ServerInterceptingCall {
  readonly #begin: () => void;

  constructor(call: GrpcCall, begin: () => void) {
    super(call);
    this.#begin = begin;
  }

  override start(): void {
    this.#begin();
  }
}

/** Takes over the calls of some paths. `take` returns a function that starts such a call. */
export function takeCalls(
  take: (path: string, call: GrpcCall) => (() => void) | undefined,
): ServerInterceptor {
  return ({ path }, call) => {
    const begin = take(path, call);
    // The cast is safe: grpc-js accepts any call object here.
    return begin === undefined
      ? (call as unknown as ServerInterceptingCall)
      : new TakenCall(call, begin);
  };
}
