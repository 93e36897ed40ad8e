/** The listener of a simulated gateway for callers without an SDK: one address for each method. */
import { TakeResponse } from '@tuplet/proto/contract';
import type { Cancel } from '../src/base/environment.ts';
import type { UnaryPorts } from '../src/edge/api/unary.ts';
import { addCalls } from '../src/edge/gateway/service.ts';
import type { FoundJson } from './check/history.ts';
import type { SimCall } from './stream.ts';
import { foundOf } from './wire.ts';

/** A service definition, as grpc-js gets it. */
interface Service {
  readonly call: { readonly path: string };
}
interface Handler {
  readonly call: (call: SimCall) => void;
}

/** Is notified of tuples that takes without a session return to their callers. */
export interface Givings {
  /** The answer was sent, and may be lost with the caller's connection. */
  given(caller: string, found: readonly FoundJson[]): void;
  /** The connection has accepted the answer: the node sends the receipt. */
  taken(found: readonly FoundJson[]): void;
}

/** Offers the real handlers. */
export function openUnaryListener(
  ports: UnaryPorts,
  listen: (path: string, begin: (call: SimCall) => void) => Cancel,
  givings: Givings,
): readonly Cancel[] {
  const unlisten: Cancel[] = [];
  const server = {
    addService({ call: { path } }: Service, { call: handle }: Handler): void {
      const begin = (call: SimCall): void => {
        if (path.endsWith('/Take')) {
          call.on('given', (answer) => givings.given(call.getPeer(), foundIn(answer)));
          call.on('taken', (answer) => givings.taken(foundIn(answer)));
        }
        handle(call);
      };
      unlisten.push(listen(path, begin));
    },
  };
  addCalls(server as unknown as Parameters<typeof addCalls>[0], ports);
  return unlisten;
}

function foundIn(answer: Buffer): readonly FoundJson[] {
  return TakeResponse.decode(answer).found.map(foundOf);
}
