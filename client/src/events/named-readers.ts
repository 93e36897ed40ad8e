/** Named readers (semantics §12). The servers write a job for each event, and workers handle them. */
import type { ListReadersResponse } from '@tuplet/proto/contract';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkText,
  numbersOf,
} from '../base/options.ts';
import { prepare } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import type { Template } from '../tuples/template.ts';
import { type EventKind, kindNumbers } from './event.ts';

/** Options of `readers.create`. */
export interface ReaderOptions extends CallOptions {
  /** Kinds of events to receive. Default: all. */
  readonly kinds?: readonly EventKind[];
}

/** A named reader, and how far behind it is. */
export interface ReaderDescription {
  readonly name: string;
  /** The encoded template. Undefined: all tuples. */
  readonly template: Uint8Array | undefined;
  readonly kinds: readonly EventKind[];
  /** The approximate backlog: unhandled events, including dead ones. */
  readonly events: number;
  /** Whether it has lost events, because its space or a node was full for too long. */
  readonly isOverflowed: boolean;
}

const readerChecks: Checks<ReaderOptions> = {
  ...callChecks,
  kinds: (name, kinds) => numbersOf(name, kinds, kindNumbers),
};

/** The named readers of a space. */
export class SpaceReaders {
  readonly #calls: SpaceCalls;

  /** Use `Space.readers`. */
  constructor(calls: SpaceCalls) {
    this.#calls = calls;
  }

  /**
   * Creates a named reader (a durable subscription), unless it exists. From then on, the servers write a job for each matching event:
   *
   * ```ts
   * await space.readers.create('billing', ['order', t.int], { kinds: ['completed'] });
   * space.worker(['tuplet/event', 'billing', t.rest], ([, , kind, order]) => bill(order));
   * ```
   *
   * Without a template, all tuples match. Rejects with READER_DIFFERS if the reader has another template or
   * other kinds, and with READER_OVERFLOWED if it has lost events.
   */
  create(name: string, template?: Template, options?: ReaderOptions): Promise<void> {
    return this.#calls.run(methods.create, options, readerChecks, () => {
      checkText('name', name);
      const kinds = numbersOf('kinds', options?.kinds, kindNumbers);
      const request = { name, template: template && prepare(template).encode(), kinds };
      return this.#calls.send('createReader', request, options, () => {});
    });
  }

  /** Returns the named readers of the space, and how far behind they are. */
  list(options?: CallOptions): Promise<ReaderDescription[]> {
    const names = Object.keys(kindNumbers) as EventKind[];
    const read = ({ readers }: ListReadersResponse): ReaderDescription[] =>
      readers.map(({ name, template, kinds, backlog: events, overflowed }) => ({
        name,
        template: template?.slice(),
        kinds: names.filter((kind) => kinds.includes(kindNumbers[kind])),
        events,
        isOverflowed: overflowed,
      }));
    return this.#calls.run(methods.list, options, callChecks, () =>
      this.#calls.send('listReaders', {}, options, read),
    );
  }

  /**
   * Removes a named reader and the events that it has not handled. Resolves with false if there is no
   * reader with this name.
   */
  delete(name: string, options?: CallOptions): Promise<boolean> {
    return this.#calls.run(methods.delete, options, callChecks, () => {
      checkText('name', name);
      return this.#calls.send('removeReader', { name }, options, ({ deleted }) => deleted);
    });
  }
}

/** The public methods. Errors contain their names. */
const methods: SpaceReaders = SpaceReaders.prototype;
