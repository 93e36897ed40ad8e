/** The rules for the space `keyed`. They also count the paths that a run has reached. DESIGN.md lists them. */
import type { TupleId } from '../../src/base/ids.ts';
import type { Definition, Limit } from '../../src/schema/gen/log.ts';
import type { RunRecord } from '../run-record.ts';
import { Books, fieldsOf, isRemoval, type ShopEvent } from './books.ts';

export const accountTag = 'account';

/** What runs with a shop must reach. */
export const keyedPaths: readonly string[] = [
  'a unique key rejected a write',
  'an account kept its id',
  'a put found what its transaction had read',
  'a job waited for an older one of its key',
  'jobs reached a total limit',
  'jobs reached the limit of their key',
  'jobs reached a rate',
];

type Verdicts = Pick<RunRecord, 'say' | 'count'>;

export class KeyedBooks extends Books {
  /** By rising version. `setAt` is Infinity if the call had no answer. */
  readonly definitions: { definition: Definition; askedAt: number; setAt: number }[] = [];
  /** By the unique text of a tuple: the text that its key must have had, or '' for none. */
  readonly expected: Map<string, string> = new Map();
  /** `unique` is undefined if the key had no tuple. */
  readonly gets: { askedAt: number; key: number; unique: string | undefined }[] = [];

  /** The definitions that may have applied at some time between these two. */
  definitionsIn(from: number, to: number): readonly Definition[] {
    const first = this.definitions.findLastIndex(({ setAt }) => setAt < from);
    return this.definitions
      .slice(Math.max(0, first))
      .flatMap(({ definition, askedAt }) => (askedAt < to ? definition : []));
  }
}

export function checkKeyed(books: KeyedBooks, record: Verdicts, setsClocks: boolean): void {
  const { events } = books;
  const jobs = events.filter(({ tag }) => tag !== accountTag);
  checkClaims(books, record, jobs);
  if (!setsClocks) checkRates(books, record, jobs);
  const accounts = events.filter(({ tag }) => tag === accountTag);
  for (const [key, own] of Map.groupBy(accounts, (event) => event.key))
    checkGets(books, record, key, checkUnique(books, record, own));
}

/** Semantics 7.8 and 7.10. Each claim must keep one of the definitions that applied during its call. */
function checkClaims(books: KeyedBooks, record: Verdicts, events: readonly ShopEvent[]): void {
  const there = new Map<TupleId, ShopEvent>();
  /** When each job was last dead or written. A take that began before may not have known it. */
  const liveSince = new Map<TupleId, number>();
  for (const event of events) {
    const { kind, key, tuple, seenAt } = event;
    if ((there.get(tuple.id)?.tuple.state ?? 'dead') === 'dead') liveSince.set(tuple.id, seenAt);
    if (isRemoval(event)) there.delete(tuple.id);
    else there.set(tuple.id, event);
    if (kind !== 'claimed') continue;
    const askedAt = books.claimOf(tuple)?.askedAt ?? 0;
    const running = [...there.values()].filter((each) => each.tuple.state === 'claimed');
    const own = running.filter((each) => each.key === key).length;
    const others = [...there.values()].filter(
      (each) => each.key === key && each.tuple.state !== 'dead',
    );
    const older = others.find(
      ({ tuple: { id } }) => id < tuple.id && (liveSince.get(id) ?? 0) < askedAt,
    );
    const all = books.definitionsIn(askedAt, seenAt);
    const broken = all.map(({ isOrdered, total, perKey }) => {
      if (isOrdered && (own > 1 || older !== undefined)) return 'order';
      if (perKey.atOnce > 0 && own > perKey.atOnce) return 'limit per key';
      return total.atOnce > 0 && running.length > total.atOnce ? 'total limit' : undefined;
    });
    if (broken[0] !== undefined && !broken.includes(undefined))
      record.say(
        broken[0],
        `job ${tuple.id} runs as one of ${running.length}, ${own} of its key, before job ${older?.tuple.id}, under version ${all.map(({ version }) => version)}`,
      );
    const { isOrdered, total, perKey } = all.at(-1) ?? {};
    if (isOrdered && others.length > 1) record.count('a job waited for an older one of its key');
    if (running.length === total?.atOnce) record.count('jobs reached a total limit');
    if (own === perKey?.atOnce) record.count('jobs reached the limit of their key');
  }
}

/** Semantics 7.9. All definitions of a run have the same rates, which must hold across their changes. */
function checkRates(books: KeyedBooks, record: Verdicts, events: readonly ShopEvent[]): void {
  const [{ definition } = {}] = books.definitions;
  if (definition === undefined) return;
  const check = ({ max, perMs }: Limit, claims: readonly ShopEvent[]): void => {
    for (const [at, { timestampMs, tuple }] of max === 0 ? [] : claims.entries()) {
      const isRecent = (back: number): boolean =>
        (claims[at - back]?.timestampMs ?? 0) + perMs > timestampMs;
      if (isRecent(max)) record.say('rate', `job ${tuple.id} began as ${max + 1}th in ${perMs} ms`);
      else if (isRecent(max - 1)) record.count('jobs reached a rate');
    }
  };
  // A claim that returns without reaching its worker uses no rate.
  const isRefunded = ({ tuple }: ShopEvent, at: number): boolean =>
    books.claimOf(tuple) === undefined &&
    events.find((each, later) => later > at && each.tuple.id === tuple.id)?.kind === 'returned';
  const claims = events.filter((event, at) => event.kind === 'claimed' && !isRefunded(event, at));
  check(definition.total, claims);
  for (const own of Map.groupBy(claims, ({ key }) => key).values()) check(definition.perKey, own);
}

/** What a key has after an entry. */
interface Content {
  readonly unique: string | undefined;
  readonly seenAt: number;
}

/** Semantics 7.3 and 15.5: a key has one tuple at most, which keeps its id. Returns its contents over time. */
function checkUnique(
  books: KeyedBooks,
  record: Verdicts,
  events: readonly ShopEvent[],
): readonly Content[] {
  const contents: Content[] = [{ unique: undefined, seenAt: 0 }];
  let present: ShopEvent['tuple'] | undefined;
  for (const event of events) {
    const { kind, tuple, seenAt } = event;
    const say = (text: string): void => record.say('unique', `tuple ${tuple.id} ${text}`);
    if (present?.id !== (kind === 'written' ? undefined : tuple.id))
      say(`was ${kind}, but its key had tuple ${present?.id}`);
    if (kind === 'replaced') record.count('an account kept its id');
    const isNew = kind === 'written' || kind === 'replaced';
    const expected = isNew ? books.expected.get(fieldsOf(tuple).unique) : undefined;
    const before = contents.at(-1)?.unique ?? '';
    if (expected !== undefined && expected !== before)
      say(`expected "${expected}", not "${before}"`);
    else if (expected) record.count('a put found what its transaction had read');
    present = isRemoval(event) ? undefined : tuple;
    contents.push({ unique: present && fieldsOf(present).unique, seenAt });
  }
  return contents;
}

/** Semantics 7.4: a get returns nothing that was replaced before it began. */
function checkGets(
  { gets }: KeyedBooks,
  record: Verdicts,
  key: number,
  contents: readonly Content[],
): void {
  for (const { askedAt, unique } of gets.filter((each) => each.key === key)) {
    const first = contents.findLastIndex(({ seenAt }) => seenAt < askedAt);
    if (!contents.slice(first).some((each) => each.unique === unique))
      record.say('get', `account ${key} was ${contents[first]?.unique}, but a get found ${unique}`);
  }
}
