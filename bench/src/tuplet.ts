import { type Client, type Space, t } from '@tuplet/client';
import { filler, type TargetClient } from './target.ts';

/** The SDK client with its defaults: sessions, receipts and retries. */
export class TupletTarget implements TargetClient {
  readonly #client: Client;
  readonly #space: Space;

  constructor(client: Client, space: string) {
    this.#client = client;
    this.#space = client.space(space);
  }

  async write(): Promise<void> {
    await this.#space.write(['job', filler]);
  }

  async takeAny(): Promise<void> {
    await this.#space.take(['job', t.any]);
  }

  async send(stamp: number): Promise<void> {
    await this.#space.write(['hand-off', stamp, filler]);
  }

  async receive(): Promise<number> {
    const [, stamp] = await this.#space.take(['hand-off', t.number, t.any]);
    return stamp;
  }

  close(): Promise<void> {
    return this.#client.close();
  }
}
