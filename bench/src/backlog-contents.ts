/** The contents of the jobs in `backlog`. Each is computed from its number, so that it can be checked. */
import { createCipheriv } from 'node:crypto';

/** `text`: records in JSON, which compress like real ones. `random`: bytes that do not compress. */
export const contentKinds = ['text', 'random'] as const;
export type ContentKind = (typeof contentKinds)[number];

export const contentBytes = 10_000;
/** Contents are cut from this many bytes: more than the window of a compressor. A prime number. */
const sourceBytes = 33_554_393;

const words = (
  'steel cotton glass walnut compact wireless outdoor classic premium spare blue grey large small ' +
  'lamp chair cable bottle jacket filter handle shelf adapter blanket charger frame hinge kettle'
).split(' ');
const cities = 'Lisbon Osaka Denver Leeds Graz Recife Pune Tartu Perth Lyon Accra Quito'.split(' ');

/** Returns the content of each job by its number. Every call gives the same contents. */
export function contentsOf(kind: ContentKind): (job: number) => Buffer {
  const size = sourceBytes + contentBytes;
  const zeros = Buffer.alloc(16);
  const noise = createCipheriv('aes-128-ctr', zeros, zeros).update(Buffer.alloc(size));
  const source = kind === 'random' ? noise : textOf(noise);
  return (job) => {
    const at = (job * 7_654_321) % sourceBytes;
    return source.subarray(at, at + contentBytes);
  };
}

/** Lines of an order, with ids, times, amounts and a few words. As long as `noise`. */
function textOf(noise: Buffer): Buffer {
  const text = Buffer.alloc(noise.length);
  let used = 0;
  const draw = (bytes: number): Buffer => {
    used += bytes;
    return noise.subarray(used - bytes, used);
  };
  const below = (limit: number): number => draw(4).readUInt32LE() % limit;
  const hex = (bytes: number): string => draw(bytes).toString('hex');
  const phrase = (length: number): string =>
    Array.from({ length }, () => words[below(words.length)]).join(' ');
  for (let at = 0; at < text.length;) {
    const line = {
      id: [4, 2, 2, 2, 6].map(hex).join('-'),
      createdAt: new Date(1_760_000_000_000 + below(2 ** 31)).toISOString(),
      customer: { email: `user${below(1e6)}@example.com`, city: cities[below(cities.length)] },
      article: { sku: `SKU-${below(1e5)}`, title: phrase(3), description: phrase(12) },
      quantity: 1 + below(9),
      price: { amount: below(1e5) / 100, currency: 'EUR' },
      isGift: below(8) === 0,
    };
    at += text.write(`${JSON.stringify(line)},`, at, 'latin1');
  }
  return text;
}
