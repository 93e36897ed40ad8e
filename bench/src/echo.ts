import { Client, credentials } from '@grpc/grpc-js';
import { echoMethod } from './echo-method.ts';
import { startScript } from './script.ts';
import { filler, type Target, type TargetClient } from './target.ts';

/** Starts the bare grpc-js echo server in its own process, as the reference for unary calls. */
export async function startEcho(): Promise<Target> {
  const server = await startScript('echo-server.js', []);
  return {
    name: 'bare echo',
    connect: async () => new EchoClient(server.address),
    clear: () => Promise.resolve(),
    serverCpuUs: () => [server.cpuUs()],
    close: () => server.close(),
  };
}

/** A write is an echo with the size of a write request. Other operations are not supported. */
class EchoClient implements TargetClient {
  readonly #client: Client;
  readonly #message = Buffer.from(filler.padEnd(115, 'y'));

  constructor(address: string) {
    this.#client = new Client(address, credentials.createInsecure(), {
      'grpc.use_local_subchannel_pool': 1,
    });
  }

  write(): Promise<void> {
    const { path, requestSerialize, responseDeserialize } = echoMethod;
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        this.#message,
        (error) => {
          if (error === null) resolve();
          else reject(error);
        },
      );
    });
  }

  takeAny(): Promise<void> {
    return reject();
  }

  send(): Promise<void> {
    return reject();
  }

  receive(): Promise<number> {
    return reject();
  }

  put(): Promise<void> {
    return reject();
  }

  readKey(): Promise<void> {
    return reject();
  }

  close(): Promise<void> {
    this.#client.close();
    return Promise.resolve();
  }
}

function reject(): Promise<never> {
  return Promise.reject(new Error('an echo holds no tuples'));
}
