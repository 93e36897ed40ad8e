/** Sets and lists definitions, and reads by unique keys. */

import { errorRow, identityOfValue, limits, valueText } from '@tuplet/proto';
import type { CallId, PartitionId } from '../../../../base/ids.ts';
import { answerTupleBytesMax } from '../../../../base/limits.ts';
import { contentBytes } from '../../../../core/partition/jobs/describe-tuples.ts';
import {
  answerTooLarge,
  type Failure,
  invalid,
  isFailure,
  partlyDone,
} from '../../../../schema/failure.ts';
import type {
  DefinitionCall,
  FromLeader,
  Get,
  ToLeader,
} from '../../../../schema/gen/coordination.ts';
import type { Definition } from '../../../../schema/gen/log.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import { SearchCall } from '../reads/search-call.ts';
import type { TransactionRead } from '../reads/transaction-read.ts';
import type { Call, CallPorts } from '../requests/call.ts';
import { RepeatableCall } from '../requests/repeatable-call.ts';
import type { Answer, DefineRequest, GetRequest } from '../requests/request.ts';
import type { RoutedSpace } from '../routing/routing.ts';

/** Sends a definition to the partitions of its tags, or without one lists those of some partitions. */
export class DefinitionsCall extends RepeatableCall {
  readonly #asked: Omit<DefinitionCall, 'kind' | 'call'>;
  /** The partitions that get a definition when the first one has accepted it. */
  #later: readonly PartitionId[];
  #isAccepted = false;
  /** By their first tags. Several partitions can have a definition. */
  readonly #found = new Map<string, Definition>();

  constructor(
    ports: CallPorts,
    number: CallId,
    partitions: readonly PartitionId[],
    asked: Omit<DefinitionCall, 'kind' | 'call'>,
  ) {
    const firstCount = asked.definition === undefined ? partitions.length : 1;
    super(ports, number, partitions.slice(0, firstCount));
    this.#asked = asked;
    this.#later = partitions.slice(firstCount);
  }

  /** One partition decides, so two programs cannot each win in some partitions. */
  protected override end(answer: Answer): void {
    if (this.#isAccepted && isFailure(answer) && errorRow(answer.reason).retryable) {
      super.end(partlyDone(answer));
      return;
    }
    if (isFailure(answer) || this.#found.size > 0 || this.#later.length === 0) {
      super.end(answer);
      return;
    }
    for (const partition of this.#later) this.open.set(partition, undefined);
    this.#later = [];
    this.#isAccepted = true;
    this.start();
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'definitions', call, ...this.#asked };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind !== 'definitions') return undefined;
    // A partition can have an outdated copy, for example while a `define` is under way.
    for (const definition of message.definitions)
      for (const name of definition.tags.map(identityOfValue))
        if (definition.version > (this.#found.get(name)?.version ?? -1))
          this.#found.set(name, definition);
    const all = this.open.size > 1 ? [] : [...new Set(this.#found.values())];
    return { kind: 'definitions', definitions: byName(all) };
  }
}

/** Sorts definitions by their first tags. */
function byName(definitions: readonly Definition[]): Definition[] {
  return definitions
    .map((definition) => ({ definition, name: valueText(definition.tags[0] ?? null) }))
    .sort((one, other) => (one.name < other.name ? -1 : 1))
    .map(({ definition }) => definition);
}

/** Creates the call for a definition, or returns why the space cannot have it. */
export function defineCall(
  ports: CallPorts,
  number: CallId,
  space: RoutedSpace,
  { definition, canChange }: DefineRequest,
): Call | Failure {
  const [first = null, ...others] = definition.tags;
  const partitions = space.partitionsOfTag(first);
  const apart = others.find((tag) => space.partitionsOfTag(tag).join() !== partitions.join());
  if (others.length > 0 && space.record.settings.isSpread) {
    const message = `tags cannot share a definition in a space that is spread, as on a test server; create the space with { spread: false }`;
    return invalid('DEFINITION_INVALID', 'definition.tags', message);
  }
  if (apart !== undefined) {
    const message = `a split has separated the tags ${valueText(first)} and ${valueText(apart)}, and they cannot share a definition because their partitions could not merge; retry when they are smaller, or use new tags`;
    return invalid('CANNOT_MERGE', 'definition.tags', message);
  }
  return new DefinitionsCall(ports, number, partitions, { space: space.id, definition, canChange });
}

/** The tuples `[tag, key]` that name some keys of a tag. */
export function canonicalKeys(
  space: RoutedSpace,
  { tag, keys }: Pick<GetRequest, 'tag' | 'keys'>,
): readonly Uint8Array[] | Failure {
  const placed: Uint8Array[] = [];
  let bytes = 0;
  for (const key of keys) {
    const tuple = space.canonical(tag, key);
    if (isFailure(tuple)) return tuple;
    bytes += tuple.length;
    if (bytes > limits.messageBytesMax) {
      const message = `with their tag, the keys have more than ${limits.messageBytesMax} bytes; get fewer at once`;
      return invalid('REQUEST_TOO_LARGE', 'keys', message, limits.messageBytesMax);
    }
    placed.push(tuple);
  }
  return placed;
}

/** Reads the tuples with some unique keys. */
export class GetCall extends SearchCall {
  readonly query: Pick<Get, 'space' | 'keys'>;
  /** The positions of each partition's keys. */
  readonly #positions: ReadonlyMap<PartitionId, readonly number[]>;
  /** By position. */
  readonly #found: (StoredTuple | undefined)[];

  constructor(
    ports: CallPorts,
    number: CallId,
    space: RoutedSpace,
    keys: readonly Uint8Array[],
    transaction?: TransactionRead,
  ) {
    const positions = Map.groupBy(keys.keys(), (at) =>
      space.partitionOfKey(keys[at] as Uint8Array),
    );
    super(ports, number, positions.keys(), transaction);
    this.query = { space: space.id, keys };
    this.#positions = positions;
    this.#found = keys.map(() => undefined);
  }

  protected override messageTo(partition: PartitionId, call: CallId): ToLeader {
    const { space, keys } = this.query;
    const its = this.#positions.get(partition)?.map((at) => keys[at] as Uint8Array) ?? [];
    return {
      kind: 'get',
      call,
      space,
      keys: its,
      transaction: this.transaction?.readingIn(partition),
    };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind !== 'found') return undefined;
    if (this.#positions.size === 1)
      return {
        kind: 'found',
        tuples: message.tuples,
        delivery: undefined,
        missing: message.missing,
      };
    const absent = new Set(message.missing);
    const present =
      this.#positions.get(message.partition)?.filter((_, at) => !absent.has(at)) ?? [];
    for (const [at, position] of present.entries()) this.#found[position] = message.tuples[at];
    const tuples = this.#found.filter((tuple) => tuple !== undefined);
    if (tuples.reduce((sum, tuple) => sum + contentBytes(tuple), 0) > answerTupleBytesMax)
      return answerTooLarge(this.query.keys.length);
    const missing = this.#found.flatMap((tuple, position) => (tuple === undefined ? position : []));
    return { kind: 'found', tuples, delivery: undefined, missing };
  }
}
