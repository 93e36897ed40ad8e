/**
 * Lets a handler give back what it has borrowed when its job begins to wait (semantics 5.35). Each run repeats its changes
 * outside steps, so its `finally` blocks must undo them each time. What a step holds is not theirs to give back.
 */
import { compileTemplate, FieldOffsets, isProblem, keyOfStored, tagsOf } from '@tuplet/proto';
import type { CallRequestInit, ChangeInit } from '@tuplet/proto/contract';
import { handlerScope, stepScope } from './nested-call-checks.ts';

/** The key encoding of a tag, or the name of a counter. Undefined if it is unknown: a waiting job can never make such a change. */
type Tag = Uint8Array | string | undefined;

const unknown: readonly Tag[] = [undefined];
const offsets = new FieldOffsets();

/** Notes the tags that a handler changes. Once its job waits, throws for all others. */
export function checkBorrowed(space: string, request: CallRequestInit): void {
  const handler = handlerScope.getStore();
  if (handler === undefined || stepScope.getStore() !== undefined) return;
  for (const tag of changedTags(request)) {
    const name = `${tag} ${space}`;
    if (handler.fence !== undefined && !handler.borrowed?.has(name)) throw handler.fence();
    if (tag === undefined) continue;
    handler.borrowed ??= new Set();
    handler.borrowed.add(name);
  }
}

function changedTags({ kind, value }: CallRequestInit): readonly Tag[] {
  switch (kind) {
    case 'write':
      return value.items?.flatMap(({ tuple }) => ofTuple(tuple)) ?? [];
    case 'take':
      // A claim ends through its own methods, which always work.
      return value.claimOptions ? unknown : ofTemplate(value.template);
    case 'read':
      return value.forTake ? ofTemplate(value.template) : [];
    case 'changeJobs':
      return ofTemplate(value.template);
    case 'commit': {
      const { changes = [] } = value.transaction ?? {};
      return changes[0]?.kind?.kind === 'complete' ? [] : changes.flatMap(ofChange);
    }
    case 'cancel':
    case 'renew':
    case 'define':
    case 'setSchedule':
    case 'deleteSchedule':
    case 'createReader':
      return unknown;
    default:
      return [];
  }
}

function ofChange({ kind: change }: ChangeInit): readonly Tag[] {
  switch (change?.kind) {
    case 'write':
    case 'put':
      return ofTuple(change.value.tuple);
    case 'increment': {
      // One tag often has many counters, and a step can hold some of them.
      const { template, fieldIndex } = change.value;
      const key = fieldIndex === 1 ? [] : ofTemplate(template, 1);
      return ofTemplate(template).map((tag) => tag && `${tag}/${key}`);
    }
    case 'update':
      return ofTemplate(change.value.template);
    case 'delete':
      return change.value.tag ? [keyOfStored(change.value.tag, 0, change.value.tag.length)] : [];
    case 'cancel':
      return unknown;
    default:
      return [];
  }
}

function ofTuple(tuple: Uint8Array | null | undefined): readonly Tag[] {
  if (!tuple?.length) return [];
  offsets.scan(tuple);
  return [keyOfStored(tuple, offsets.start(0), offsets.end(0))];
}

function ofTemplate(bytes: Uint8Array | null | undefined, field = 0): readonly Tag[] {
  const template = bytes ? compileTemplate(bytes) : undefined;
  if (template === undefined || isProblem(template)) return [];
  return template.alternatives.flatMap(({ matchers }) => tagsOf(matchers[field]) ?? unknown);
}
