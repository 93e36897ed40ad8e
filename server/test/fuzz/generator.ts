/** Generates and mutates calls from the schema. It learns what is valid by reusing parts of accepted calls. */
import { durationMsMax, limits } from '@tuplet/proto';
import type { Prng } from '../prng.ts';
import type { RoundAnswers } from './answers.ts';
import {
  type Call,
  type Content,
  inner,
  literal,
  literalCall,
  measure,
  number,
  type Part,
  replaced,
  type Spot,
  spots,
  text,
} from './call.ts';
import { commonTypes, type Field, messages, type Rpc } from './schema.ts';

/** Few tags and keys, so that calls meet each other's tuples. */
const tags = ['job', 'record', 'row'];
const words = ['a', 'b', '1', '1', '2', '2.a'];
const oddWords = ['', '\0', '*', '__proto__', '😀', 'tuplet/schedule', 'tuplet/event'];
const oddIntegers = [255, 65_536, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 53 - 1, -1, -(2 ** 63)];
const floats = [0.5, -0, 1e308, 5e-324, Number.NaN, Infinity, -Infinity];
/** Fields that must not repeat an earlier value. */
const counters = new Set(['sequence', 'request_id', 'call_id', 'version']);
/** Fields that return a field of an answer with another name. */
const answerNames: Readonly<Record<string, string>> = {
  pong: 'ping',
  if_revision: 'revision',
  last_session_id: 'session_id',
  sessions: 'session_id',
  checks: 'check',
  take: 'check',
  page_token: 'next_page_token',
};
/** Larger messages are not reused, so that most calls stay cheap. */
const reusedMax = { count: 60, bytes: 4_000 };

const space = { kind: 'space' };
const pattern = (...first: object[]) => ({ alternatives: { matchers: first, rest: true } });

/** The first calls of each round: they leave tuples, claims, a history, a session and checks for the others. */
export const opening: readonly Call[] = [
  literalCall('OpenSession', { lease: { seconds: 60 } }),
  literalCall('Define', {
    space,
    definition: { tags: { string_value: 'record' }, key_fields: '1', unique: true },
  }),
  literalCall('Write', {
    space,
    items: tags.map((tag) => ({
      times: 40,
      tuple: { fields: [{ string_value: tag }, { int_value: 0 }, { int_value: 0 }] },
    })),
  }),
  literalCall('Take', {
    space,
    template: pattern({ actual: { string_value: 'row' } }),
    limit: 10,
  }),
  literalCall('Take', {
    space,
    template: pattern({ actual: { string_value: 'job' } }),
    limit: 20,
    claim_options: { timeout: { seconds: 60 } },
  }),
  literalCall('Get', {
    space,
    tag: { string_value: 'record' },
    keys: { int_value: 1 },
    transaction: {},
  }),
  literalCall('Count', { space, template: pattern({ any: {} }), transaction: {} }),
  literalCall('Read', {
    space,
    template: pattern({ actual: { string_value: 'row' } }),
    limit: 2,
    transaction: {},
    for_take: true,
  }),
];

export class CallGenerator {
  readonly #random: Prng;
  readonly #answers: () => RoundAnswers;
  /** By use and then by field, the last accepted message with that field. So rare fields are not forgotten. */
  readonly #accepted = new Map<string, Map<string, Content>>();
  /** Fields that an error has named while they were absent. */
  readonly #required = new Set<Field>();

  constructor(random: Prng, answers: () => RoundAnswers) {
    this.#random = random;
    this.#answers = answers;
  }

  /** Keeps the messages of an accepted call. `answered`: the names of the fields of its answer. */
  learn(call: Call, answered: Iterable<string>): void {
    for (const { part, path, isData } of spots(call.parts)) {
      const { count, bytes } = measure(inner(part));
      if (isData || count > reusedMax.count || bytes > reusedMax.bytes) continue;
      const kept = this.#accepted.get(useOf(part.field)) ?? new Map();
      for (const { field } of inner(part)) kept.set(field.key, part.content);
      if (path.length === 1) for (const name of answered) kept.set(name, part.content);
      if (kept.size > 0) this.#accepted.set(useOf(part.field), kept);
    }
  }

  call(rpc: Rpc): Call {
    return { rpc, parts: messages.get(rpc.path)?.map((field) => this.#part(field, 0)) ?? [] };
  }

  /** Adds, removes or replaces one part. */
  mutate(call: Call): Call {
    const random = this.#random;
    const all = spots(call.parts);
    const spot = random.pick(random.chance(1, 4) ? all : all.filter(({ isData }) => !isData));
    const { part, path } = spot;
    const additions = this.additions(call);
    if (additions.length > 0 && random.chance(1, 2)) return random.pick(additions).make();
    if (path.length > 1 && random.chance(1, 4)) return replaced(call, spot);
    return replaced(call, spot, { ...part, content: this.#content(part.field, path.length) });
  }

  /** The ways to set one more field, or to add an element to a list. */
  additions(call: Call): { readonly field: Field; make(): Call }[] {
    return spots(call.parts).flatMap((spot) => {
      const { part, isData, path } = spot;
      if (isData || commonTypes.has(part.field.type)) return [];
      return (messages.get(part.field.type) ?? []).flatMap((field) => {
        const added = (): Part => this.#part(field, path.length);
        const isFree = !inner(part).some((each) => excludes(each.field, field));
        // A later message of a stream can refer to the answers to the first one.
        const isNewMessage = path.length === 1 && part.field.isRepeated && field.isRepeated;
        if (isFree && !isNewMessage) return { field, make: () => withPart(call, spot, added()) };
        if (!isNewMessage && !(part.field.isRepeated && field.oneof)) return [];
        // Another element of the list gets the other choice of a oneof.
        const kept = inner(part).filter(
          (each) => !isNewMessage && !each.field.isRepeated && !excludes(each.field, field),
        );
        const another = (): Part => ({
          field: part.field,
          times: 1,
          content: { kind: 'message', parts: [...kept, added()] },
        });
        return { field, make: () => replaced(call, spot, part, another()) };
      });
    });
  }

  /** Changes the field that an error names, such as `items[3].claim`. */
  repair(call: Call, named: string): Call {
    const name = named
      .replaceAll(/\[\d+\]/g, '')
      .split('.')
      .at(-1);
    const choices: (() => Call)[] = [];
    for (const spot of spots(call.parts).filter(({ isData }) => !isData)) {
      const { part, path } = spot;
      if (part.field.name === name && path.length > 1 && !this.#isRequired(part.field))
        choices.push(() => replaced(call, spot));
      for (const field of messages.get(part.field.type) ?? []) {
        if (field.name !== name && field.oneof !== name) continue;
        if (!inner(part).some((each) => each.field === field)) this.#required.add(field);
        choices.push(() => withPart(call, spot, this.#part(field, path.length)));
      }
    }
    return choices.length === 0 ? this.mutate(call) : this.#random.pick(choices)();
  }

  #isRequired(field: Field): boolean {
    if (/^(space|template|items|settlement|tuple|wait)$/.test(field.name)) return true;
    return this.#required.has(field) && this.#random.chance(7, 8);
  }

  /** Uses the check of an answer, or repeats the call with a field of it, such as a cursor. Undefined: it has none. */
  followUp(call: Call, answered: ReadonlySet<string>): Call | undefined {
    if (answered.has('check')) return this.#useCheck(call);
    const choices = spots(call.parts)
      .filter(({ path }) => path.length === 1)
      .flatMap((spot) =>
        (messages.get(spot.part.field.type) ?? [])
          .filter(
            ({ name, type }) => answered.has(answerNames[name] ?? name) && !messages.has(type),
          )
          .map((field) => {
            const content = {
              kind: 'answer',
              rpc: call.rpc.name,
              name: answerNames[field.name] ?? field.name,
              age: 0,
            } as const;
            return withPart(call, spot, { field, content, times: 1 });
          }),
      );
    return choices.length === 0 ? undefined : this.#random.pick(choices);
  }

  /** A commit or a wait that relies on the read of this call. */
  #useCheck({ rpc }: Call): Call {
    const random = this.#random;
    const checks = this.#sometimesForged({ kind: 'answer', rpc: rpc.name, name: 'check', age: 0 });
    if (random.chance(1, 4))
      return literalCall('Settle', {
        space,
        settlement: { claim: this.#claim() ?? {}, wait_for: { checks } },
      });
    const changes: object[] = Array.from({ length: random.below(4) }, () =>
      this.#message('Change', 2),
    );
    if (rpc.name === 'Read' && random.chance(1, 2)) changes.unshift({ take: checks });
    else if (random.chance(1, 3)) {
      const job = { kind: 'answer', rpc: rpc.name, name: 'tuple_id', age: 0 };
      changes.unshift({ cancel: { tuple_id: job } });
    }
    return literalCall('Commit', { space, transaction: { checks, changes } });
  }

  #sometimesForged(content: Content): Content {
    const isForged = content.kind === 'answer' && this.#random.chance(1, 4);
    return isForged ? { ...content, damage: this.#random.uint32() } : content;
  }

  /** Usually a claim, and otherwise any version of a tuple. */
  #claim(rpcs = /^(Take|Work)/): object | undefined {
    const id = this.#answer('tuple_id', this.#random.chance(3, 4) ? rpcs : undefined);
    return id && { tuple_id: id, revision: { ...id, name: 'revision' } };
  }

  /** Random fields would rarely make a valid transaction for a read, or one that completes a worker's job. */
  #transaction(name: string, depth: number): object {
    const random = this.#random;
    const changes: object[] = Array.from({ length: random.below(3) }, () =>
      this.#message('Change', depth + 1),
    );
    const check = random.chance(1, 2) ? this.#answer('check') : undefined;
    const checks = check ? this.#sometimesForged(check) : [];
    if (name === 'commit')
      return { changes: [{ complete: this.#claim(/^Work/) ?? {} }, ...changes], checks };
    const longest_run = random.chance(1, 2)
      ? (this.#typical({ type: 'Duration', name }, depth) ?? [])
      : [];
    return { changes, checks, conflicts: random.below(3), longest_run };
  }

  #part(field: Field, depth: number): Part {
    return { field, content: this.#content(field, depth), times: 1 };
  }

  #content(field: Field, depth: number): Content {
    const { type } = field;
    if (!messages.has(type)) return this.#scalar(field);
    const typical = this.#random.chance(15, 16) && this.#typical(field, depth);
    if (typical) return literal(type, typical);
    const accepted = this.#accepted.get(useOf(field));
    if (accepted && this.#random.chance(1, 2)) return this.#random.pick([...accepted.values()]);
    return this.#message(type, depth);
  }

  #message(type: string, depth: number): Content {
    const random = this.#random;
    const all = messages.get(type) ?? [];
    const eighths = all.length <= 2 ? 7 : random.between(1, 4);
    const parts: Part[] = [];
    for (const field of depth > 9 ? [] : all) {
      const rivals = all.filter((other) => other === field || excludes(other, field));
      if (field !== rivals[0]) continue;
      if (
        rivals.length > 1 ||
        this.#isRequired(field) ||
        random.chance(field.oneof ? 5 : eighths, 8)
      )
        parts.push(this.#part(random.pick(rivals), depth + 1));
    }
    return { kind: 'message', parts };
  }

  /** A message that has a chance to meet stored data, for the types in which random fields would not. */
  #typical({ type, name }: Pick<Field, 'type' | 'name'>, depth: number): object | undefined {
    const random = this.#random;
    const tag = { string_value: random.pick(tags) };
    const key = { int_value: random.below(4) };
    switch (type) {
      case 'Tuple': {
        const last = random.pick([key, { string_value: '' }, this.#message('Value', depth)]);
        return { fields: [tag, key, last] };
      }
      case 'Template': {
        const first = random.chance(3, 4) ? { actual: tag } : { any: {} };
        if (random.chance(2, 3)) return pattern(first);
        return pattern(
          first,
          random.chance(1, 2) ? { actual: key } : this.#message('Matcher', depth),
        );
      }
      case 'Value':
        if (name.startsWith('tag')) return tag;
        if (random.chance(1, 30)) return nested(key, limits.valueDepthMax - random.below(2));
        return random.chance(1, 2) ? key : undefined;
      case 'ClaimToken':
        return this.#claim();
      case 'Transaction':
        return random.chance(2, 3) ? this.#transaction(name, depth) : undefined;
      case 'Increment':
        return random.chance(2, 3)
          ? { template: pattern({ actual: tag }, { actual: key }), field_index: 2, delta: key }
          : undefined;
      case 'Update': {
        const fields = { field_index: 2, value: this.#message('Value', depth) };
        return random.chance(2, 3) ? { template: pattern({ actual: tag }), fields } : undefined;
      }
      case 'Duration':
        if (name === 'wait' && random.chance(3, 4)) return {};
        if (random.chance(1, 4)) return { nanos: random.pick([1, 5e7, 999_999_999]) };
        return { seconds: random.pick([1, 60, 3_600, durationMsMax / 1_000]) };
      case 'Timestamp':
        return { seconds: random.pick([1, 1_800_000_000, 9_223_372_036, 253_402_300_799]) };
      default:
        return undefined;
    }
  }

  #scalar({ name, type, comment, numbers, examples }: Field): Content {
    const random = this.#random;
    if (type === 'bool') return number(random.below(2));
    if (type === 'enum') return number(random.pick(numbers));
    if (type === 'double') return number(random.pick(floats));
    const isText = type === 'string' || type === 'bytes';
    if (random.chance(1, 24))
      return isText ? text(random.pick(oddWords)) : number(random.pick(oddIntegers));
    if (counters.has(name) && random.chance(3, 4)) return { kind: 'counter' };
    if (isText && /space's name|name of [\w' ]*space/i.test(comment)) return { kind: 'space' };
    if (isText && /or empty|Empty:/.test(comment) && random.chance(2, 3)) return text('');
    // Other answers name the node's own sessions. An administrator can spoil them for all later rounds.
    const sources = name.includes('session') ? /^(OpenSession|Work)/ : undefined;
    const answer = this.#answer(answerNames[name] ?? name, sources);
    if (answer && answerNames[name] === 'check') return this.#sometimesForged(answer);
    if (answer && random.chance(name.endsWith('_id') ? 7 : 3, 8)) return answer;
    if (isText)
      return text(random.pick(examples.length > 0 && random.chance(7, 8) ? examples : words));
    return number(random.pick([0, 1, 1, 2, 3, ...numbers]));
  }

  /** Refers to an answer with this field, from one of these RPCs. */
  #answer(name: string, rpcs = /./): Content | undefined {
    const random = this.#random;
    const sources = this.#answers()
      .sources(name)
      .filter((rpc) => rpcs.test(rpc));
    if (sources.length === 0) return undefined;
    const age = random.chance(1, 2) ? 0 : random.below(20);
    return { kind: 'answer', rpc: random.pick(sources), name, age };
  }
}

/** A request is valid alone and in a batch. Other messages can be valid in one field only. */
const useOf = ({ type, key }: Field): string => (type.endsWith('Request') ? type : key);

/** Whether a message cannot have both fields, or the field twice. */
const excludes = (one: Field, other: Field): boolean =>
  one === other ? !one.isRepeated : one.oneof !== undefined && one.oneof === other.oneof;

/** Sets a field of the message at a spot. */
function withPart(call: Call, spot: Spot, part: Part): Call {
  const parts = [...inner(spot.part).filter(({ field }) => !excludes(field, part.field)), part];
  return replaced(call, spot, { ...spot.part, content: { kind: 'message', parts } });
}

const nested = (value: object, depth: number): object =>
  depth === 0 ? value : { list_value: { values: nested(value, depth - 1) } };
