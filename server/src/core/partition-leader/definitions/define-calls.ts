/**
 * Sets and lists definitions (protocol G1). It handles one call at a time, so each one is decided with the
 * definitions that all earlier ones have left.
 */

import { decodeTuple, FieldOffsets, Fifo, identityOfValue, valueText } from '@tuplet/proto';
import type { RouterId, SpaceId } from '../../../base/ids.ts';
import type { Answer, DefinitionCall } from '../../../schema/gen/coordination.ts';
import type { Definition } from '../../../schema/gen/log.ts';
import { describeRejection, type RequestRejection } from '../../../schema/rejections.ts';
import { type Conflict, needsCheck, needsIndex } from '../../partition/grid/apply-definition.ts';
import {
  areEqual,
  changesOrder,
  definitionBytes,
  hasKeyOf,
  isPlain,
  optionsOf,
} from '../../partition/grid/definition.ts';
import { definitionsBytesMax } from '../../partition/grid/definition-table.ts';
import { NamedFields, typeText } from '../../partition/grid/fields.ts';
import { keyText } from '../../partition/grid/key-checks.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { isDropped, lackOfRoom, spaceDropped } from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { isCopy } from '../context/own-definitions.ts';
import { reorderWaits } from '../jobs/reorder-waits.ts';

/** How many calls can wait for the present one. Each can have 100 kB. */
const callsMax = 256;

interface Asked {
  readonly from: RouterId;
  readonly message: DefinitionCall;
}

export class DefineCalls {
  readonly #context: LeaderContext;
  readonly #waiting = new Fifo<Asked>();
  #isDefining = false;

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  receive(from: RouterId, message: DefinitionCall): void {
    if (this.#waiting.size < callsMax) this.#waiting.push({ from, message });
    else {
      const text = `${callsMax} calls for definitions wait in this partition; try again`;
      this.#context.answer(from, message.call, {
        kind: 'rejected',
        reason: 'OVERLOADED',
        message: text,
      });
    }
    this.#resume();
  }

  #resume(): void {
    while (!this.#isDefining && this.#waiting.size > 0) {
      const asked = this.#waiting.shift() as Asked;
      const { space, definition } = asked.message;
      const answer = this.#answerNow(asked.message);
      if (answer !== undefined)
        this.#context.answerConfirmed(asked.from, asked.message.call, answer);
      else if (definition !== undefined)
        this.#log(asked, definition, needsCheck(this.#context.state, space, definition));
    }
  }

  /** Undefined if the definition must be logged. */
  #answerNow({ space, definition, canChange }: DefinitionCall): Answer | undefined {
    const { state } = this.#context;
    if (isDropped(this.#context, space)) return spaceDropped;
    if (definition === undefined) {
      const all = state.definitions.ofSpace(space);
      const own = all.filter((each) => !isCopy(this.#context, each));
      return { kind: 'definitions', definitions: own.map((each) => each.definition) };
    }
    const others = state.definitions.overlapping(space, definition).map((each) => each.definition);
    const [newest] = others.toSorted((one, other) => other.version - one.version);
    const isSame = newest !== undefined && areEqual(newest, definition);
    if (isSame && (newest.version >= definition.version || !canChange))
      return { kind: 'definitions', definitions: [] };
    const moved = newest && movesField(newest, definition);
    if (moved !== undefined) return { kind: 'rejected', ...moved };
    if (newest !== undefined && newest.version > definition.version)
      return { kind: 'definitions', definitions: [newest] };
    const rejection =
      (canChange ? undefined : needsRights) ??
      (newest?.version === definition.version ? differs(newest, definition) : undefined) ??
      others.map((each) => dropsField(each, definition)).find(Boolean) ??
      leavesTags(others, definition) ??
      needsOnePartition(state, space, definition) ??
      this.#lackOfRoom(space, others, definition);
    return rejection && { kind: 'rejected', ...rejection };
  }

  #lackOfRoom(
    space: SpaceId,
    replaced: readonly Definition[],
    definition: Definition,
  ): RequestRejection | undefined {
    const { state, ports } = this.#context;
    const isFull = ports.full() === 'memory' && state.tuples.bytesIn(space) > 0;
    if (isFull && needsIndex(state, space, definition)) return lackOfRoom(this.#context);
    const staying = state.definitions
      .ofSpace(space)
      .map((each) => each.definition)
      .filter((each) => !isPlain(each) && !replaced.includes(each));
    const bytes = [...staying, definition].reduce((sum, each) => sum + definitionBytes(each), 0);
    if (bytes <= definitionsBytesMax || (isPlain(definition) && replaced.length > 0))
      return undefined;
    const message = `the ${staying.length + 1} definitions of the space would have ${bytes} bytes in one partition, limit ${definitionsBytesMax}; define unused tags without options (named fields stay until their space is dropped), or use a key instead of many tags`;
    return { reason: 'DEFINITION_INVALID', message };
  }

  #log(asked: Asked, definition: Definition, isPreparation: boolean): void {
    const { space } = asked.message;
    const { definitions, tuples } = this.#context.state;
    const replaced = definitions.overlapping(space, definition).map((each) => each.definition);
    const finish = (answer: Answer): void => {
      this.#context.answer(asked.from, asked.message.call, answer);
      this.#context.afterSync(() => {
        this.#isDefining = false;
        this.#resume();
      });
    };
    const succeed = (): void => finish({ kind: 'definitions', definitions: [] });
    this.#isDefining = true;
    const outcome = this.#context.apply({ kind: 'define', space, definition, isPreparation });
    if (outcome.kind === 'prepared')
      this.#context.afterSync(() => this.#log(asked, definition, !outcome.isComplete));
    else if (outcome.kind === 'conflict') finish(contradicted(definition, outcome.conflict));
    else if (outcome.kind !== 'done') finish(spaceDropped);
    else if (tuples.counts(space).waiting > 0 && changesOrder(replaced, definition))
      reorderWaits(this.#context, space, definition, succeed);
    else succeed();
  }
}

const needsRights: RequestRejection = {
  reason: 'PERMISSION_DENIED',
  message:
    'the tag has another definition or none, and a change needs the rights to write and take',
};

function differs(present: Definition, wanted: Definition): RequestRejection {
  const [its, other] = [present, wanted].map((each) => {
    const fields = each.fields
      .map((field) => `${field.name}: ${typeText(field).replaceAll('"', "'")}`)
      .join(', ');
    return JSON.stringify({ ...optionsOf(each), fields: fields || undefined });
  });
  const message = `${tagsText(present)} has the definition ${its}, but this call has ${other}; to change it, pass version ${present.version + 1}`;
  return { reason: 'DEFINITION_DIFFERS', message };
}

const newTagAdvice =
  'To move, rename or remove a field, define a new tag and move the tuples to it';

/** Whatever the versions, programs with these two definitions would read and write each other's fields. */
function movesField(present: Definition, wanted: Definition): RequestRejection | undefined {
  const at = present.fields.findIndex(
    ({ name }, at) => at < wanted.fields.length && wanted.fields[at]?.name !== name,
  );
  if (at < 0) return undefined;
  const [its, other] = [present, wanted].map(({ fields }) => fields[at]?.name);
  const message = `field ${at + 1} of ${tagsText(present)} is ${its}, but this call has ${other}; add new fields at the end. ${newTagAdvice}`;
  return { reason: 'DEFINITION_INVALID', message };
}

/**
 * A later definition could give the position another name. An empty tag is no exception: schedules, steps, events
 * and the history also keep its tuples.
 */
function dropsField(present: Definition, wanted: Definition): RequestRejection | undefined {
  const dropped = present.fields.slice(wanted.fields.length).map(({ name }) => name);
  if (dropped.length === 0) return undefined;
  const message = `${tagsText(present)} cannot lose fields, but this call lacks ${dropped.join(', ')}; repeat all fields, and make unused ones nullable. ${newTagAdvice}`;
  return { reason: 'DEFINITION_INVALID', message };
}

/** Rejects a definition for only some tags of a shared one, because the others would lose their partners. */
function leavesTags(
  others: readonly Definition[],
  { tags }: Definition,
): RequestRejection | undefined {
  const names = new Set(tags.map(identityOfValue));
  const shared = others.find(
    (each) => !isPlain(each) && each.tags.some((tag) => !names.has(identityOfValue(tag))),
  );
  if (shared === undefined) return undefined;
  const message = `${tagsText(shared)} share a definition; name all of them, or first define them without options`;
  return { reason: 'DEFINITION_INVALID', message };
}

/** Semantics 6.19: rejects a definition that needs the whole tag. The router then tries to merge its partitions. */
function needsOnePartition(
  state: PartitionState,
  space: SpaceId,
  definition: Definition,
): RequestRejection | undefined {
  const [cut] = definition.tags.flatMap((tag) => state.family.keyCutOf(space, tag) ?? []);
  if (cut === undefined) return undefined;
  const broken = [
    // Without a key, the tuples stay where the old one has put them.
    definition.key.length > 0 && !hasKeyOf(definition, cut) && 'change their key',
    needsIndex(state, space, definition) && 'become unique',
    needsCheck(state, space, definition) && 'get stricter fields',
    definition.forbidsSplit === true && 'get split: false',
  ].find((text) => text !== false);
  if (broken === undefined) return undefined;
  const message = `the tuples of ${tagsText({ ...definition, tags: cut.tags })} have split, and cannot ${broken} because their partitions could not merge; a merge needs at most 4,096 tuples and 2 MiB in each partition; retry when the tag is smaller, or use a new tag`;
  return { reason: 'CANNOT_MERGE', message };
}

function contradicted(definition: Definition, conflict: Conflict): Answer {
  return {
    kind: 'rejected',
    reason: 'DEFINITION_INVALID',
    message: conflictText(definition, conflict),
  };
}

function conflictText(definition: Definition, { kind, tuple }: Conflict): string {
  const tags = tagsText(definition);
  if (kind === 'duplicate')
    return `the key of ${tags} cannot be unique, because several tuples have the key ${keyText(definition.key, tuple)}; remove such tuples first`;
  const shown = valueText(decodeTuple(tuple));
  if (kind === 'missing')
    return `the key of ${tags} cannot be unique, because the tuple ${shown} lacks a field of the key (${definition.key.map(({ text }) => text).join(', ')}); remove such tuples first`;
  const mismatch = new NamedFields(definition).checkTuple(tuple, new FieldOffsets().scan(tuple));
  const why = mismatch && describeRejection(mismatch).message.replace(/; add it, .*$/, '');
  return `the tuple ${shown} does not fit the definition: ${why}; make new fields nullable, or first change or remove such tuples`;
}

function tagsText({ tags }: Definition): string {
  return `${tags.length === 1 ? 'tag' : 'tags'} ${tags.map(valueText).join(', ')}`;
}
