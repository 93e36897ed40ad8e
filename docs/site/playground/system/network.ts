/** Connections between processes, in place of TCP. Each one is a `MessageChannel`. */
import { EventEmitter } from 'node:events';
import { type Dial, nodeNames } from '../messages.ts';
import { onMessage, tellPage } from './page.ts';

const listeners = new Map<number, Listener>();
const open = new Set<Wire>();
let self = '';
/** For ports that the system chooses. */
let lastPort = 50_000;

/** Gives this process its host name. */
export function joinNetwork(name: string): void {
  self = name;
  onMessage((message) => {
    if (message.kind === 'dial') answer(message);
    if (message.kind !== 'killed') return;
    for (const wire of [...open]) if (wire.remoteAddress === message.name) wire.destroy();
  });
}

export function hasConnections(): boolean {
  return open.size > 0;
}

/** One end of a connection. Emits `accepted`, `frame` and `close`. */
export class Wire extends EventEmitter {
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly #port: MessagePort;

  constructor(port: MessagePort, remoteAddress: string) {
    super();
    lastPort += 1;
    this.remoteAddress = remoteAddress;
    this.remotePort = lastPort;
    this.#port = port;
    open.add(this);
    port.onmessage = ({ data }) => {
      if (!open.has(this)) return;
      if (data === 'close') this.destroy();
      else if (data === 'accepted') this.emit('accepted');
      else this.emit('frame', data);
    };
  }

  send(frame: object): void {
    if (open.has(this)) this.#port.postMessage(frame);
  }

  destroy(): void {
    if (!open.delete(this)) return;
    this.#port.postMessage('close');
    this.#port.close();
    setImmediate(() => this.emit('close'));
  }

  setKeepAlive(): void {
    // The page reports every killed process.
  }
}

/** Stands for the `Server` of `node:net`. */
export class Listener extends EventEmitter {
  #port = 0;

  constructor(...optionsAndAccept: readonly unknown[]) {
    super();
    this.on('connection', optionsAndAccept.at(-1) as (wire: Wire) => void);
  }

  get listening(): boolean {
    return listeners.get(this.#port) === this;
  }

  listen({ port }: { readonly port: number }, done: () => void): this {
    lastPort += 1;
    this.#port = port === 0 ? lastPort : port;
    listeners.set(this.#port, this);
    setImmediate(done);
    return this;
  }

  address(): { readonly port: number } {
    return { port: this.#port };
  }

  close(done?: () => void): void {
    if (this.listening) listeners.delete(this.#port);
    if (done !== undefined) setImmediate(done);
  }
}

/**
 * Connects to `host:port`. Resolves with undefined if no process listens there. `localhost` is any
 * node, so that the programs of the documentation run unchanged.
 */
export async function dial(address: string): Promise<Wire | undefined> {
  const [host = '', number] = address.split(':');
  const port = Number(number);
  const isLocal = host === 'localhost' || host === '127.0.0.1';
  const local = listeners.has(port) ? [self] : nodeNames;
  for (const each of isLocal ? local : [host]) {
    const { port1, port2 } = new MessageChannel();
    const wire = new Wire(port1, each);
    tellPage({ kind: 'dial', from: self, host: each, port, wire: port2 });
    const isAccepted = await new Promise((resolve) => {
      wire.once('accepted', () => resolve(true)).once('close', () => resolve(false));
    });
    if (isAccepted) return wire;
  }
  return undefined;
}

function answer({ from, port, wire }: Dial): void {
  const listener = listeners.get(port);
  wire.postMessage(listener === undefined ? 'close' : 'accepted');
  listener?.emit('connection', new Wire(wire, from));
}
