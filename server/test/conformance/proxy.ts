/** The network between a client and its node, with the faults that cases need. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** Forwards connections to an address. Faults only affect the connections that are open. */
export class FaultyProxy {
  /** True to close each new connection at once. */
  isRejecting = false;
  /** How long the answers on new connections take to reach the client. */
  delayMs = 0;
  readonly #server;
  readonly #connections = new Set<{ readonly client: Socket; readonly node: Socket }>();

  constructor(address: string) {
    const { hostname, port } = new URL(`tuplet://${address}`);
    this.#server = createServer({ noDelay: true }, (client) => {
      if (this.isRejecting) client.destroy();
      else this.#forward(client, connect({ host: hostname, port: Number(port), noDelay: true }));
    });
  }

  /** Returns the address for clients. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Loses all that the node sends. */
  dropAnswers(): void {
    for (const { node } of this.#connections) node.unpipe().resume();
  }

  /** Loses all that the client sends. */
  dropRequests(): void {
    for (const { client } of this.#connections) client.unpipe().resume();
  }

  /** Closes the connections. */
  cut(): void {
    for (const { client } of this.#connections) client.destroy();
  }

  close(): void {
    this.#server.close();
    this.cut();
  }

  #forward(client: Socket, node: Socket): void {
    const connection = { client, node };
    this.#connections.add(connection);
    const close = (): void => {
      this.#connections.delete(connection);
      client.destroy();
      node.destroy();
    };
    for (const socket of [client, node]) socket.on('error', close).on('close', close);
    client.pipe(node);
    if (this.delayMs === 0) node.pipe(client);
    else node.on('data', (bytes) => setTimeout(() => client.write(bytes), this.delayMs));
  }
}
