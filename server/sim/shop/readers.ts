/** The named readers of the shop, and their checker (semantics §12). */

import { decodeTuple, encodeTemplate, eventTag, limits, type Value } from '@tuplet/proto';
import type { PartitionId } from '../../src/base/ids.ts';
import {
  type LoggedEventKind,
  loggedEventKinds,
  type SpaceEvent,
} from '../../src/core/partition/events/event-codec.ts';
import type { Answer, Request } from '../../src/node/calls/router/requests/request.ts';
import type { Prng } from '../../test/prng.ts';
import { type Books, fieldsOf } from './books.ts';
import type { ShopAtRest } from './checkers.ts';
import { shopName } from './settings.ts';

const space = { name: shopName };
const allKinds = Object.keys(loggedEventKinds) as LoggedEventKind[];

/** A reader whose creation was confirmed. */
interface Reader {
  readonly name: string;
  readonly kinds: readonly LoggedEventKind[];
  readonly createdAt: number;
  /** Whether a client has tried to remove it. */
  isRemoved: boolean;
}

export class Readers {
  readonly #books: Books;
  readonly #random: Prng;
  readonly #call: (request: Request) => Promise<Answer | undefined>;
  readonly #created: Reader[] = [];
  /** The events that have become tuples, by reader and source partition. See `textOf`. */
  readonly #written = new Map<string, string[]>();
  #current: Reader | undefined;

  constructor(books: Books, random: Prng, call: (request: Request) => Promise<Answer | undefined>) {
    this.#books = books;
    this.#random = random;
    this.#call = call;
  }

  /** Creates a reader, takes some of its events, or removes it. */
  async step(): Promise<void> {
    const reader = this.#current;
    if (reader === undefined) await this.#create();
    else if (this.#random.chance(1, 15)) {
      reader.isRemoved = true;
      this.#current = undefined;
      await this.#call({ kind: 'remove-reader', space, name: reader.name });
    } else {
      const matchers = [eventTag, reader.name].map((value) => ({ kind: 'actual', value }) as const);
      const query = {
        template: encodeTemplate([{ matchers, rest: true }]),
        max: 9,
        min: 1,
        waitMs: 0,
      };
      await this.#call({ kind: 'take', space, operation: undefined, ...query });
    }
  }

  /** Call it for each committed event of a tuple with the tag of events. */
  committed({ kind, tuple }: SpaceEvent): void {
    if (kind !== 'written') return;
    const [, name, itsKind, fields, , details] = decodeTuple(tuple.bytes, limits);
    const detail = (key: string): Value => (details as Map<string, Value>).get(key) ?? null;
    const [partition, revision, position] = detail('place') as readonly number[];
    const texts = this.#written.get(`${name} ${partition}`) ?? [];
    texts.push(`${revision}.${position} ${itsKind} ${detail('id')} ${(fields as Value[])[2]}`);
    this.#written.set(`${name} ${partition}`, texts);
  }

  check(shop: ShopAtRest): void {
    for (const reader of shop.hasAllEvents ? this.#created : [])
      for (const { partition } of shop.states) this.#checkIn(shop, reader, partition);
  }

  /** Each event from one before the creation on has become one tuple, in order. */
  #checkIn(
    { record, states, space: id }: ShopAtRest,
    reader: Reader,
    partition: PartitionId,
  ): void {
    const say = (text: string): void => record.say('readers', `reader ${reader.name} ${text}`);
    const known = states
      .find((state) => state.partition === partition)
      ?.readers.get(id, reader.name);
    if (known === undefined && !reader.isRemoved) say('is gone');
    if (known === undefined) record.count('a named reader was removed');
    const got = this.#written.get(`${reader.name} ${partition}`) ?? [];
    if (got.length > 0) record.count('a named reader got events');
    const events = this.#books.events.filter((event) => event.partition === partition);
    const wanted = events.filter(({ kind }) => reader.kinds.includes(kind));
    const early = wanted.filter(({ seenAt }) => seenAt < reader.createdAt).map(textOf);
    const from = early.includes(got[0] ?? '') ? early.indexOf(got[0] ?? '') : early.length;
    // The newest events wait while a node is full.
    const isWhole = known !== undefined && !known.overflowed;
    const end = isWhole ? wanted.length - known.count : from + got.length;
    const expected = wanted.slice(from, end).map(textOf);
    const at = [...expected, ''].findIndex((text, index) => text !== (got[index] ?? ''));
    if (at >= 0) say(`has the event "${got[at]}" in the place of "${expected[at]}"`);
  }

  async #create(): Promise<void> {
    const name = `billing-${this.#books.now()}`;
    const kinds = this.#random.pick([allKinds, ['written', 'cancelled', 'dead'] as const]);
    const bits = kinds.reduce((sum, kind) => sum | (1 << loggedEventKinds[kind]), 0);
    const request = { space, name, template: undefined, kinds: bits };
    const answer = await this.#call({ kind: 'create-reader', ...request });
    if (answer?.kind !== 'reader-created') return;
    this.#current = { name, kinds, createdAt: this.#books.now(), isRemoved: false };
    this.#created.push(this.#current);
  }
}

function textOf({ place, kind, tuple }: SpaceEvent): string {
  return `${place.revision}.${place.position} ${kind} ${tuple.id} ${fieldsOf(tuple).unique}`;
}
