/** The methods of a space that define tags, use their keys, and query many tuples. */
import { decodeValue } from '@tuplet/proto';
import { AggregateKind } from '@tuplet/proto/contract';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkField,
  checkOptions,
  checkText,
  countChecks,
  type Field,
  type ManyOptions,
  manyChecks,
  type OrderOptions,
  orderChecks,
  type PutOptions,
  putChecks,
  type ReadOptions,
  rejectOption,
  type SelectOptions,
  shown,
  toStates,
} from '../calls/options.ts';
import { keyBytes, optionsFor, prepare, tagBytes, valueBytes } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { toDelete, toPut } from '../transactions/changes.ts';
import { TupleOperations } from '../tuple-operations.ts';
import { toWritten, tupleOf, tuplesByKey } from '../tuples/answers.ts';
import type { MatchedTuple } from '../tuples/matched.ts';
import { Naming, namingOf } from '../tuples/naming.ts';
import type { Template } from '../tuples/template.ts';
import type { FieldTypes, FieldValues, TupleType } from '../tuples/tuple-type.ts';
import type { GivenTuple, Storable, TagOrType, WithTag } from '../tuples/typed.ts';
import { fromStored, type Value, type Writable } from '../tuples/value.ts';
import type { Written } from '../tuples/written.ts';
import {
  type Definition,
  definitionChecks,
  type TagDefinition,
  toDefinitionMessage,
  toTagDefinition,
} from './definition.ts';

/** Options of `readPage`. */
export interface PageOptions
  extends Omit<ReadOptions, 'waitMs'>,
    OrderOptions,
    Pick<ManyOptions, 'limit'> {
  /** The cursor of the last page. Keep the template and the order the same. Default: the first page. */
  readonly cursor?: string | undefined;
}
const pageChecks: Checks<PageOptions> = {
  ...countChecks,
  ...orderChecks,
  limit: manyChecks.limit,
  cursor: checkText,
};

/** Some of the tuples that match. */
export interface Page<Tuple> {
  readonly tuples: Tuple[];
  /** Pass it to get the next page, which can be empty. Undefined: no more tuples match. */
  readonly cursor: string | undefined;
}

const aggregateChecks: Checks<SelectOptions> = { ...callChecks, states: countChecks.states };

/** The part of `Space` that makes it a data grid. */
export class GridOperations extends TupleOperations {
  readonly #calls: SpaceCalls;

  /** Use `Client.space`. */
  constructor(calls: SpaceCalls) {
    super(calls);
    this.#calls = calls;
  }

  /**
   * Gives a tag named fields, a key, an order or limits. Call it at each start of your program. The definition also applies to
   * the tuples that are already there.
   *
   * ```ts
   * const User = await space.define('user', { fields: { id: t.int, name: t.string }, key: 'id', unique: true });
   * await space.define('webhook', { key: 1, ordered: true, rate: { perKey: '5/s' } });
   * ```
   *
   * With `fields`, it resolves with a `TupleType`, which creates tuples and templates.
   *
   * To change a definition, pass a higher `version`. With the same version, the call rejects with
   * DEFINITION_DIFFERS. With a lower one, it changes nothing, and prints a process warning. It rejects with
   * DEFINITION_INVALID if tuples contradict the definition.
   *
   * A list of tags shares one order and one limit. These tags must be `together`: see `createSpace`.
   */
  define<const Tag extends string | number, Types extends FieldTypes>(
    tag: Tag,
    definition: Omit<Definition, 'fields'> & { readonly fields: Types },
    options?: CallOptions,
  ): Promise<TupleType<Tag, FieldValues<Types>>>;
  define(
    tag: string | number | readonly (string | number)[],
    definition: Definition,
    options?: CallOptions,
  ): Promise<void>;
  define(tag: unknown, definition: Definition, options?: CallOptions): Promise<unknown> {
    return this.#calls.run(methods.define, options, callChecks, () => {
      checkOptions(definition ?? null, definitionChecks, 'definition');
      const { fields } = definition;
      const naming = fields && new Naming([tag as Value].flat()[0] as Value, fields);
      const message = toDefinitionMessage(tag as Writable, definition, naming?.definitions);
      return this.#calls.send('define', { definition: message }, options, ({ newer }) => {
        if (newer !== null) warnOfNewer(this.#calls.spaceName, toTagDefinition(newer));
        return naming?.toType();
      });
    });
  }

  /** Lists the definitions of the space, sorted by tag. */
  definitions(options?: CallOptions): Promise<TagDefinition[]> {
    return this.#calls.run(methods.definitions, options, callChecks, () =>
      this.#calls.send('listDefinitions', {}, options, ({ definitions }) =>
        definitions.map(toTagDefinition),
      ),
    );
  }

  /**
   * Sets the tuple of a key. Without `leaseMs`, it never expires, even if the old one had a lease.
   *
   * ```ts
   * await space.put(['user', 42, { name: 'Ann' }]);
   * await space.put(['index', page, text], { delayMs: 5_000 }); // debounces a job
   * ```
   *
   * This and the next three calls reject with NO_UNIQUE_KEY unless `define` has given the tag a unique key. If the
   * tuple is claimed, a put without `delayMs` waits, and rejects with TUPLE_BUSY after 5 s.
   */
  put<const Fields extends GivenTuple>(
    tuple: Storable<Fields>,
    options?: PutOptions,
  ): Promise<Written> {
    return this.#calls.run(methods.put, optionsFor(tuple, options), putChecks, () => {
      const transaction = { changes: [toPut(tuple, options)] };
      return this.#calls.send('commit', { transaction }, options, ({ result }) =>
        toWritten(result?.kind === 'written' ? result.value : null),
      );
    });
  }

  /**
   * Returns the tuple with a key, also if it is claimed, delayed or dead. Resolves with undefined if there is
   * none. For a key of several fields, pass a list of their values.
   */
  get<const Tag extends TagOrType>(
    tag: Tag,
    key: Writable,
    options?: CallOptions,
  ): Promise<WithTag<Tag> | undefined> {
    return this.#calls.run(methods.get, options, callChecks, () =>
      this.#calls.send(
        'get',
        { tag: tagBytes(tag), keys: [keyBytes(key)] },
        options,
        ({ found: [stored] }) =>
          stored && (tupleOf(stored, this.#calls.converter(namingOf(tag))) as WithTag<Tag>),
      ),
    );
  }

  /**
   * Like `get`, for up to 1,000 keys at the same moment. Returns a tuple or undefined for each key, in their order.
   * Rejects with REQUEST_TOO_LARGE if the tuples exceed 3.5 MiB.
   */
  getMany<const Tag extends TagOrType>(
    tag: Tag,
    keys: readonly Writable[],
    options?: CallOptions,
  ): Promise<(WithTag<Tag> | undefined)[]> {
    return this.#calls.run(methods.getMany, options, callChecks, async () => {
      if (!Array.isArray(keys)) rejectOption('keys', keys, 'a list of keys');
      if (keys.length === 0) return [];
      const request = { tag: tagBytes(tag), keys: keys.map(valueBytes) };
      return this.#calls.send('get', request, options, (response) =>
        tuplesByKey(response, this.#calls.converter(namingOf(tag))),
      ) as Promise<(WithTag<Tag> | undefined)[]>;
    });
  }

  /** Removes the tuple with a key. Resolves with false if there was none. Waits like `put`. */
  delete(tag: TagOrType, key: Writable, options?: CallOptions): Promise<boolean> {
    return this.#calls.run(methods.delete, options, callChecks, () => {
      const transaction = { changes: [toDelete(tag, key)] };
      return this.#calls.send(
        'commit',
        { transaction },
        options,
        ({ result }) => result?.value === true,
      );
    });
  }

  /**
   * Returns up to `limit` matches, and a cursor for the next ones. A page has fewer if they exceed 3.5 MiB, so
   * continue until the cursor is undefined. The cursor is a string that never expires, so a web page can keep it.
   * With another template, order or states, the call rejects it with CURSOR_INVALID.
   *
   * ```ts
   * const { tuples, cursor } = await space.readPage(['user', t.rest], { orderBy: '2.name', limit: 50 });
   * ```
   */
  readPage<const From extends Template>(
    template: From,
    options?: PageOptions,
  ): Promise<Page<MatchedTuple<From>>> {
    return this.#calls.run(methods.readPage, options, pageChecks, () =>
      this.#calls.page(template, options),
    );
  }

  /**
   * Adds up a field of the tuples that `count` would count, on the server. Leaves out values that are not numbers.
   * A sum of whole numbers is exact if it fits into 64 bits, and a bigint beyond ±(2^53−1).
   */
  sum(template: Template, field: Field, options?: SelectOptions): Promise<number | bigint> {
    return this.#aggregate('sum', template, field, options) as Promise<number | bigint>;
  }

  /** The lowest value of a field in the tuples that `count` would count. Undefined if all have null, or none. */
  min(template: Template, field: Field, options?: SelectOptions): Promise<Value | undefined> {
    return this.#aggregate('min', template, field, options);
  }

  /** Like `min`, for the highest value. */
  max(template: Template, field: Field, options?: SelectOptions): Promise<Value | undefined> {
    return this.#aggregate('max', template, field, options);
  }

  #aggregate(
    name: keyof typeof aggregateKinds,
    template: unknown,
    field: Field,
    options: SelectOptions | undefined,
  ): Promise<Value | undefined> {
    return this.#calls.run(methods[name], options, aggregateChecks, () => {
      checkField('field', field);
      const states = toStates(options?.states);
      const prepared = prepare(template);
      const request = {
        template: prepared.encode(),
        kind: aggregateKinds[name],
        field: prepared.pathOf(field),
        states,
      };
      return this.#calls.send('aggregate', request, options, ({ value }) =>
        value === null ? undefined : fromStored(decodeValue(value)),
      );
    });
  }
}

function warnOfNewer(space: string, { tags, ...kept }: TagDefinition): void {
  const text = `tag ${tags.map(shown).join(', ')} of space ${space} keeps its newer definition ${shown(kept)}`;
  process.emitWarning(`${text}; to replace it, pass version ${kept.version + 1}`, 'TupletWarning');
}

const aggregateKinds = { sum: AggregateKind.SUM, min: AggregateKind.MIN, max: AggregateKind.MAX };

/** The public methods. Errors contain their names. */
const methods: GridOperations = GridOperations.prototype;
