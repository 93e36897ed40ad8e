/** The rules for the bank that need the whole run. DESIGN.md lists them. */
import type { RunRecord } from '../run-record.ts';
import { accountTags } from '../workload.ts';
import {
  type BankBooks,
  type Entry,
  hasVersions,
  type Item,
  type Survey,
  stockTags,
  stockTotal,
} from './books.ts';
import { anomalyOf } from './serializable.ts';

type Verdicts = Pick<RunRecord, 'say'>;

/** What runs with a bank must reach. */
export const bankPaths: readonly string[] = [
  'a transfer has committed',
  'a transaction ran again',
  'an audit has committed',
  'a job wrote its own key',
  'a transaction found its rival',
  'a count allowed a write',
  'a transaction waited for its tuples',
  'a job waited in a transaction',
  'a job completed with a take',
  ...['CONDITION_FAILED', 'CLAIM_LOST', 'STEP_CHANGED', 'SPACE_FULL', 'OUTCOME_UNKNOWN'].map(
    (reason) => `a commit was answered with ${reason}`,
  ),
];

export function checkBank(books: BankBooks, record: Verdicts, hasAllEvents: boolean): void {
  const done = checkAtomicity(books, record, hasAllEvents);
  const written = done.flatMap(({ writes }) => writes.filter(hasVersions));
  const records = [...Map.groupBy(written, nameOf).values()].flatMap(([first]) => first ?? []);
  const surveys = books.surveys.map(({ items, ...survey }): Entry => {
    const found = new Map(items.map((item) => [nameOf(item), item]));
    const reads = records.map((each) => found.get(nameOf(each)) ?? { ...each, version: 0 });
    return { ...survey, outcome: 'done', reads, writes: [] };
  });
  // The first event of a transaction shows that it has taken effect, often long before its answer.
  const seenAt = new Map(books.events.toReversed().map((each) => [each.unique, each.seenAt]));
  const narrowed = done.map((entry) => {
    const times = entry.writes.map(({ unique }) => seenAt.get(unique) ?? Infinity);
    return { ...entry, endedAt: Math.min(entry.endedAt, ...times) };
  });
  const anomaly = anomalyOf([...narrowed, ...surveys]);
  if (anomaly !== undefined) record.say('serializable', anomaly);
  for (const survey of books.surveys) checkSurvey(books, record, survey);
  if (hasAllEvents) checkEvents(books, record);
}

function nameOf({ tag, key }: Pick<Item, 'tag' | 'key'>): string {
  return `${tag} ${key}`;
}

/** Semantics 15.1. Returns the entries that have taken effect. */
function checkAtomicity(books: BankBooks, record: Verdicts, hasAllEvents: boolean): Entry[] {
  const items = [...books.events, ...books.surveys.flatMap((survey) => survey.items)];
  const seen = new Set([...books.seen, ...items.map(({ unique }) => unique)]);
  return books.entries.filter(({ name, beganAt, outcome, writes }) => {
    const say = (text: string): void => record.say('all or nothing', `${name} ${beganAt} ${text}`);
    const { length } = writes.filter(({ unique }) => seen.has(unique));
    const isDone = outcome === 'done' || length > 0;
    if (isDone && outcome === 'rejected') say('was rejected, but has taken effect');
    if (isDone && hasAllEvents && length < writes.length)
      say(`has written ${length} of ${writes.length} tuples`);
    return isDone;
  });
}

/** A backup or the final state has no half of a transaction. */
function checkSurvey(books: BankBooks, record: Verdicts, { name, beganAt, items }: Survey): void {
  const say = (text: string): void => record.say('surveys', `in the ${name}, ${text}`);
  const withTags = (...tags: readonly string[]) => items.filter(({ tag }) => tags.includes(tag));
  const sumOf = (all: readonly Item[]) => all.reduce((sum, { amount }) => sum + amount, 0);
  const balance = sumOf(withTags(...accountTags));
  if (balance !== 0) say(`the sum of all balances is ${balance}`);
  for (const [key, pair] of Map.groupBy(withTags(...stockTags), (each) => each.key))
    if (pair.length !== 2 || sumOf(pair) !== stockTotal || pair.some(({ amount }) => amount < 0))
      say(`stock ${key} and its sales are ${pair.map(({ amount }) => amount)}`);
  const places = Map.groupBy(
    [
      ...withTags('seat', 'coin', 'order').map(({ id }) => id),
      ...withTags('hold', 'ticket').map(({ amount }) => amount),
      ...withTags('ticket').flatMap(({ version }) => version || []),
    ],
    (id) => id,
  );
  for (const [id, { length }] of places) if (length > 1) say(`tuple ${id} is in ${length} places`);
  for (const [id, at] of books.supplied) if (at < beganAt && !places.has(id)) say(`${id} is lost`);
  const orders = new Set(withTags('order').map(({ id }) => id));
  for (const { key } of withTags('hold'))
    if (!orders.delete(key)) say(`order ${key} has a hold too many`);
}

/** Semantics 15.5 and 15.10: an account keeps its id, and takes respect leases and the order of coins. */
function checkEvents({ events }: BankBooks, record: Verdicts): void {
  const present = new Map<number, Item>();
  const sold = new Set(events.map(({ tag, amount }) => ['hold', 'ticket'].includes(tag) && amount));
  for (const event of events) {
    const { kind, id, tag, key } = event;
    const [older] = [...present.values()].filter((each) => each.tag === tag && each.key === key);
    const isRemoval = ['taken', 'completed', 'deleted', 'expired'].includes(kind);
    if (accountTags.includes(tag) && (isRemoval || (older && kind === 'written')))
      record.say('identity', `${nameOf(event)} was only changed, but has the event ${kind}`);
    if (tag === 'coin' && kind === 'taken' && older?.id !== id)
      record.say('order', `coin ${id} was taken before coin ${older?.id}`);
    if (kind === 'expired' && sold.has(id))
      record.say('leases', `seat ${id} was sold, and expired`);
    if (isRemoval) present.delete(id);
    else present.set(id, event);
  }
}
