/**
 * The fields that the lines of an export can have. An import refuses all others, because it would change their meaning
 * by ignoring them. To add a field, list it here, and write and parse it in `export-line.ts`.
 */
import { kindNames, scheduleTag } from '@tuplet/proto';

/** A line or one of its objects, as JSON. */
export type Json = Readonly<Record<string, unknown>>;

/** Throws TypeError with a message for the operator. `name` is the path from the line, such as `steps[0].wait`. */
type Check = (value: unknown, name: string) => void;

function is(wanted: string, fits: (value: unknown) => boolean): Check {
  return (value, name) => {
    if (!fits(value))
      throw new TypeError(`${name} must be ${wanted}, got ${JSON.stringify(value)?.slice(0, 60)}`);
  };
}

function oneOf(...values: readonly unknown[]): Check {
  const wanted = values.map((each) => JSON.stringify(each)).join(' or ');
  return is(wanted, (value) => values.includes(value));
}

/** `valueFromJson` checks a value when it is parsed. */
const value: Check = () => {};
const text = is('a string', (each) => typeof each === 'string');
const flag = oneOf(true, false);
const count = is('a whole number', (each) => Number.isSafeInteger(each) && Number(each) >= 0);
const number = is('a number', (each) => typeof each === 'number' && each >= 0);
const field = is('a position or a path', (each) => ['number', 'string'].includes(typeof each));
const list = is('a list', Array.isArray);
const record = is('an object', (each) => Object(each) === each && !Array.isArray(each));
/** Without a zone, the time would depend on the machine. */
const time = is(
  'an ISO 8601 time such as "2027-01-31T09:00:00Z"',
  (each) => /T.*(Z|[+-]\d\d:?\d\d)$/.test(String(each)) && !Number.isNaN(Date.parse(String(each))),
);

function listOf(check: Check): Check {
  return (elements, name) => {
    list(elements, name);
    for (const [at, each] of (elements as unknown[]).entries()) check(each, `${name}[${at}]`);
  };
}

function object(fields: Readonly<Record<string, Check>>, ...required: readonly string[]): Check {
  return (json, name) => {
    record(json, name);
    const path = (key: string): string => (name === '' ? key : `${name}.${key}`);
    for (const [key, each] of Object.entries(json as Json)) {
      if (!Object.hasOwn(fields, key)) throw new TypeError(`the field ${path(key)} is unknown`);
      if (each !== undefined) fields[key]?.(each, path(key));
    }
    for (const key of required)
      if ((json as Json)[key] === undefined) throw new TypeError(`${path(key)} is missing`);
  };
}

const spaceLine = object(
  {
    space: text,
    like: text,
    spread: flag,
    tupleBytesMax: count,
    maxErrors: count,
    maxTuples: count,
    maxBytes: count,
    maxWriteRate: number,
    maxReaderBytes: count,
    keepDone: number,
    maxDoneBytes: count,
  },
  'space',
);

const namedField = { name: text, kind: oneOf(...kindNames), nullable: flag, values: listOf(text) };
const definition = object(
  {
    tags: list,
    fields: listOf(object(namedField, 'name', 'kind')),
    key: (key, name) => (Array.isArray(key) ? listOf(field) : field)(key, name),
    unique: flag,
    ordered: flag,
    fair: flag,
    weights: record,
    priority: field,
    concurrency: object({ total: count, perKey: count }),
    rate: object({ total: text, perKey: text }),
    split: flag,
    overtake: flag,
    version: count,
  },
  'tags',
);
const definitionLine = object({ space: text, definition }, 'space');

const anyStep = { name: text, undoes: flag, inner: flag };
const returnedStep = object({ ...anyStep, result: value }, 'name');
const otherStep = object(
  { ...anyStep, tuples: listOf(list), wait: object({ template: text, count }) },
  'name',
);

const tupleLine = object(
  {
    space: text,
    tuple: list,
    id: count,
    writtenAt: time,
    leaseEnd: time,
    delayEnd: time,
    waitName: text,
    waitUntil: time,
    waitEnd: time,
    state: oneOf('ready', 'handed', 'claimed', 'delayed', 'waiting', 'dead'),
    dead: flag,
    deliveries: count,
    failures: count,
    crashes: count,
    reasons: listOf(text),
    failedAt: time,
    steps: listOf((step, name) =>
      ('result' in Object(step) ? returnedStep : otherStep)(step, name),
    ),
    begunSteps: listOf(text),
    endingReason: text,
    endingCause: oneOf('cancelled', 'failed', 'late', 'expired'),
    canEnd: flag,
    restartsAt: time,
    trace: object({ traceparent: text, tracestate: text }, 'traceparent'),
  },
  'space',
);

/** The tag, the name, the version, the times, the zone, the tuple and the next run: see `schedule-runner.ts`. */
const schedule = is(
  'a schedule with 7 fields',
  (fields) => Array.isArray(fields) && fields.length === 7 && Array.isArray(fields[5]),
);

/** `checkExport` checks the contents of the marks. */
const [startMark, endMark] = [object({ export: value }), object({ end: value })];

/** Throws TypeError with a message for the operator if a line has an unknown field or value. */
export function checkFields(line: Json): void {
  if ('export' in line) startMark(line, '');
  else if ('end' in line) endMark(line, '');
  else if ('definition' in line) definitionLine(line, '');
  else if (!('tuple' in line)) spaceLine(line, '');
  else {
    tupleLine(line, '');
    if ((line['tuple'] as unknown[])[0] === scheduleTag) schedule(line['tuple'], 'tuple');
    if (line['endingCause'] !== undefined) text(line['endingReason'], 'endingReason');
  }
}

/** Converts what only the release candidates of 1.0 write. Exports of rc.1 have no mark, so each line is judged alone. */
export function migrated(line: Json): Json {
  if ('definition' in line)
    return { ...line, definition: withEffectiveOptions(line['definition']) };
  if (!('tuple' in line)) {
    if (!('together' in line)) return line;
    // Tags that were together can share a definition, which a spread space forbids.
    const { together, ...space } = line;
    return together ? { ...space, spread: false } : space;
  }
  const { stopReason, replaced = false, ...others } = line;
  const job: Json = {
    ...others,
    ...(stopReason !== undefined && { endingReason: stopReason }),
    ...(others['endingCause'] === 'stopped' && { endingCause: 'cancelled' }),
  };
  flag(replaced, 'replaced');
  return replaced ? replacedJob(job) : job;
}

/** `define` refuses options that compare the jobs of a key, if each key has only one. */
function withEffectiveOptions(options: unknown): unknown {
  const {
    ordered: _ordered,
    fair: _fair,
    weights: _weights,
    concurrency,
    ...others
  } = Object(options);
  if (others.unique !== true || others.tags?.length !== 1) return options;
  const { perKey: _perKey, ...limits } = Object(concurrency);
  return Object.keys(limits).length === 0 ? others : { ...others, concurrency: limits };
}

/**
 * A debounced put of 1.0.0-rc.1 did not let the earlier run finish, nor keep its input. If that run needed `onDead`, it
 * was cancelled, and otherwise dropped. The delay belongs to the next run.
 */
function replacedJob({ delayEnd = new Date().toISOString(), state: _, ...job }: Json): Json {
  const { steps, begunSteps, endingReason, endingCause: _cause, dead: _dead, ...fresh } = job;
  const needsOnDead = job['canEnd'] && (steps ?? begunSteps ?? endingReason) !== undefined;
  const run = needsOnDead ? { endingReason: 'a newer tuple has replaced it', ...job } : fresh;
  return { ...run, restartsAt: delayEnd };
}
