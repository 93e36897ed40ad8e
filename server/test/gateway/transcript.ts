/** Records every byte that a server sends for a call of any kind. */
import { EventEmitter, once } from 'node:events';
import type { ClientDuplexStream, Metadata, StatusObject } from '@grpc/grpc-js';

export class Transcript {
  readonly messages: Buffer[] = [];
  /** The headers, messages, status and trailers so far, with one character for each byte. */
  text = '';
  /** Undefined while the call runs. */
  status: StatusObject | undefined;
  readonly #news = new EventEmitter();

  constructor(stream: ClientDuplexStream<Uint8Array, Buffer>) {
    stream.on('metadata', (headers: Metadata) => this.#add(...Object.values(headers.getMap())));
    stream.on('data', (message: Buffer) => {
      this.messages.push(message);
      this.#add(message);
    });
    // The status can overtake the last messages.
    const ended = new Promise((resolve) => stream.on('end', resolve).on('error', resolve));
    stream.on('status', async (status: StatusObject) => {
      await ended;
      this.status = status;
      this.#add(status.details, ...Object.values(status.metadata.getMap()));
    });
  }

  /** Resolves when the condition holds, or the call has ended. */
  async until(condition: () => boolean = () => false): Promise<void> {
    while (this.status === undefined && !condition()) await once(this.#news, 'news');
  }

  #add(...parts: readonly (string | Buffer)[]): void {
    for (const part of parts) this.text += `${part.toString('latin1')}\n`;
    this.#news.emit('news');
  }
}
