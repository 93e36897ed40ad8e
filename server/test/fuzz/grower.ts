/** Grows the lists, strings and numbers of a call until the server only just accepts it. */
import { limits } from '@tuplet/proto';
import type { Prng } from '../prng.ts';
import {
  type Call,
  literal,
  measure,
  number,
  type Part,
  replaced,
  type Spot,
  spots,
} from './call.ts';
import type { Outcome } from './caller.ts';
import type { Field } from './schema.ts';

/** No larger calls are tried. Servers accept a little less. */
const callMax = { count: 140_000, bytes: limits.messageBytesMax };
/** A string that can have this many characters is taken to have no limit of its own. */
const shortMax = 2_000;
/** Maximum number of equal messages on a stream. */
const streamMax = 20;
/** Characters that need 1 to 4 bytes, or an escape in keys or JSON. */
const pads = ['x', 'x', '\0', 'ä', '語', '😀'];

export const isSendable = (call: Call): boolean => {
  const { count, bytes } = measure(call.parts);
  return count <= callMax.count && bytes <= callMax.bytes;
};

function padded(part: Part, pad: string, count: number): Part {
  return part.content.kind === 'text'
    ? { ...part, content: { ...part.content, pad, count } }
    : part;
}

/** The largest number in an error, without positions and quotes. It is usually the one above the limit. */
function largestNumber(message: string): number {
  const numbers = message.replaceAll(/\[\d+\]|".*"/g, '').match(/\d+/g) ?? [];
  return Math.max(...numbers.map(Number));
}

export class Grower {
  readonly #random: Prng;
  readonly #send: (call: Call) => Promise<Outcome>;
  /** The longest string that each field has taken. Length 0: it has no limit of its own. */
  readonly #longest = new Map<Field, { readonly pad: string; readonly length: number }>();

  constructor(random: Prng, send: (call: Call) => Promise<Outcome>) {
    this.#random = random;
    this.#send = send;
  }

  /** Gives each string with a limit of its own as many bytes as it can have. */
  async growNames(accepted: Call): Promise<Call> {
    let call = accepted;
    for (const spot of spots(call.parts)) {
      const { field, content } = spot.part;
      if (content.kind !== 'text' || spot.isData || content.count > 0) continue;
      if (!this.#longest.has(field)) await this.#findLongest(call, spot, content.head);
      const { pad = '', length = 0 } = this.#longest.get(field) ?? {};
      if (length <= content.head.length) continue;
      const grown = replaced(call, spot, padded(spot.part, pad, length - content.head.length));
      if (!(await this.#send(grown)).rejection) call = grown;
    }
    return call;
  }

  async #findLongest(call: Call, spot: Spot, head: string): Promise<void> {
    for (const pad of ['語', 'x']) {
      const make = (count: number) => replaced(call, spot, padded(spot.part, pad, count));
      if ((await this.#send(make(1))).rejection) continue;
      const count = await this.#largest(make, 1, shortMax);
      this.#longest.set(spot.part.field, {
        pad,
        length: count < shortMax ? head.length + count : 0,
      });
      return;
    }
  }

  /** Picks a list or a number that can grow. Long elements get closer to the limits of bytes. */
  #pickList(call: Call): Spot | undefined {
    const weighted = spots(call.parts).flatMap((spot) => {
      const { part, isData, copies } = spot;
      const { field, times, content } = part;
      if (field.type === 'uint32' && content.kind === 'number') return spot;
      if (!field.isRepeated || times > 1) return [];
      const { bytes } = measure([part]);
      return isData || copies > 1 || bytes > shortMax
        ? spot
        : Array<Spot>(Math.ceil(bytes / 10)).fill(spot);
    });
    return weighted.length === 0 ? undefined : this.#random.pick(weighted);
  }

  /** Grows a list or a number. Sometimes it stops short, which leaves room for others. */
  async growList(call: Call, spot: Spot | undefined = this.#pickList(call)): Promise<Call> {
    if (spot === undefined) return call;
    const random = this.#random;
    const { part, path } = spot;
    const isDistinct = random.chance(2, 3);
    const make = (n: number): Call =>
      replaced(
        call,
        spot,
        part.field.isRepeated ? { ...part, times: n, isDistinct } : { ...part, content: number(n) },
      );
    const high = path.length === 1 ? streamMax : Math.floor(2 ** (random.between(32, 64) / 4));
    const largest = await this.#largest(make, 1, high);
    return largest === 1 ? call : make(largest);
  }

  /** Fills the rest of the request with one string, usually the one that lists repeat most often. */
  async fill(call: Call): Promise<Call> {
    const random = this.#random;
    const all = spots(call.parts).filter(({ part: { field, content }, isData }) =>
      isData
        ? field.type === 'Value'
        : content.kind === 'text' && !this.#longest.get(field)?.length,
    );
    if (all.length === 0) return call;
    const copies = (spot: Spot): number => spot.copies * spot.part.times;
    const most = all.reduce((best, each) => (copies(each) >= copies(best) ? each : best));
    const spot = random.chance(3, 4) ? most : random.pick(all);
    const pad = random.pick(pads);
    const make = (count: number): Call => {
      if (!spot.isData) return replaced(call, spot, padded(spot.part, pad, count));
      const content = literal('Value', { string_value: { kind: 'text', head: '', pad, count } });
      return replaced(call, spot, { ...spot.part, content });
    };
    const largest = await this.#largest(make, 0, limits.messageBytesMax);
    return largest === 0 ? call : make(largest);
  }

  /**
   * Searches the largest accepted size above `low`. It comes from above, because a rejection is cheap and
   * usually says by how much the call was too large.
   */
  async #largest(make: (size: number) => Call, low: number, high: number): Promise<number> {
    let size = low;
    for (let step = 2 ** 31; step >= 1; step /= 2)
      if (size + step <= high && isSendable(make(size + step))) size += step;
    let accepted = low;
    let rejected = size + 1;
    let last: { size: number; check: string | undefined; got: number } | undefined;
    for (let tries = 0; tries < 12 && size > accepted; tries += 1) {
      const call = make(size);
      const { rejection } = await this.#send(call);
      if (rejection === undefined && last !== undefined) return size;
      if (rejection === undefined) accepted = size;
      else rejected = size;
      // The last steps of a bisection with large calls cost more than they find.
      if (rejected < accepted * 1.2 && measure(call.parts).bytes > 10_000) break;
      // gRPC itself rejects a request that is far too large, without naming our limit.
      const limit = Number(rejection?.metadata.get('limit') ?? limits.messageBytesMax);
      const got = largestNumber(rejection?.message ?? '');
      const check = rejection?.message.replaceAll(/\d/g, '');
      // Two rejections by the same check tell what one more element adds to the checked number.
      const slope =
        last && last.check === check
          ? (last.got - got) / (last.size - size)
          : Math.max(1, Math.floor(got / size));
      const aimed =
        got === limit ? Math.min(limit, size - 1) : size - Math.ceil((got - limit) / slope);
      last = aimed > accepted && aimed < rejected ? { size, check, got } : undefined;
      size = last ? aimed : Math.floor(Math.sqrt((accepted + 1) * (rejected - 1)));
    }
    return accepted;
  }
}
