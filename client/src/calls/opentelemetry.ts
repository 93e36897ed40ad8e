/**
 * Writes OpenTelemetry spans for writes, attempts and steps, and carries a trace from a job to its
 * results (semantics 5.31).
 *
 * A process that is killed never exports its open spans. So each attempt begins with a span `claim`,
 * which ends at once. It is the parent of the handler, the steps, the writes and the next jobs.
 * `client/python/tuplet/_traces.py` writes the same spans.
 */

import {
  type Attributes,
  type Context,
  context,
  createContextKey,
  createTraceState,
  isSpanContextValid,
  type Link,
  ROOT_CONTEXT,
  type Span,
  type SpanContext,
  SpanKind,
  type SpanOptions,
  SpanStatusCode,
  trace,
} from '@opentelemetry/api';
import { decodeValue, isTraceparent, isTracestate, Reader } from '@tuplet/proto';
import type { CallRequestInit } from '@tuplet/proto/contract';
import { TupletError } from '../base/error.ts';
import { metaOf, type Trace } from '../tuples/answers.ts';
import { firstField } from '../tuples/named-fields.ts';
import type { Call } from './call.ts';
import type { SpaceAddress } from './space-address.ts';

/**
 * After so many jobs in a chain, or claims of one job, a new trace begins. Otherwise work that never
 * ends would have a trace that no tool can show.
 */
const chainMax = 100;
/** The member of the tracestate that counts the jobs in a chain. */
const chainKey = 'tuplet';
/** A larger first field is data rather than a tag. In bytes. */
const tagBytesMax = 128;

/** All copies of the API share this object. Only an SDK of OpenTelemetry creates it. */
const registry = Symbol.for('opentelemetry.js.api.1');
const globals = globalThis as { readonly [registry]?: { readonly trace?: unknown } };

/** In the context of a handler: its span `claim`. */
const attemptKey = createContextKey('tuplet.attempt');

/** What traces need from a claim. */
interface Job {
  readonly tuple: unknown;
}

/** The span `claim` of each job that a worker has begun. */
const attempts = new WeakMap<Job, SpanContext>();

/** Writes the spans of one space. Call its methods only if `isOn`. */
export class Traces {
  readonly #address: SpaceAddress;
  readonly #isWanted: boolean;

  constructor(address: SpaceAddress, isWanted: boolean) {
    this.#address = address;
    this.#isWanted = isWanted;
  }

  /** Whether the program has an SDK of OpenTelemetry, and wants spans. */
  get isOn(): boolean {
    return globals[registry]?.trace !== undefined && this.#isWanted;
  }

  /** Adds the trace to a call that writes tuples, and starts it in a span. */
  write<Result>(call: Call<Result>, start: () => Promise<Result>): Promise<Result> {
    const tags = tagsOf(call.request);
    const attributes = this.#attributes('write', 'send', tags);
    const attempt = activeAttempt();
    const parent = attempt === undefined ? context.active() : contextOf(attempt);
    const span = startSpan(attributes, { kind: SpanKind.PRODUCER }, parent);
    const carried = this.#carried(attempt ?? span.spanContext());
    if (carried !== undefined) call.addTrace(carried);
    return within(span, context.active(), start);
  }

  /** The trace for the results of a job. Undefined if there is none. */
  ofResults(job: Job): Trace | undefined {
    return this.#carried(parentIn(job));
  }

  /** Runs a step of a job in a span. */
  step<Result>(job: Job, name: string, run: () => Result): Promise<Awaited<Result>> {
    const parent = contextOf(parentIn(job));
    const attributes = { 'tuplet.space': this.#address.name, 'tuplet.step': name };
    const span = trace.getTracer('tuplet').startSpan(`step ${name}`, { attributes }, parent);
    const attempt = attempts.get(job);
    const active = context.active();
    return within(span, attempt === undefined ? active : active.setValue(attemptKey, attempt), run);
  }

  /**
   * Runs a handler in a span. The span of a batch begins a trace of its own, with links to the traces
   * of its jobs.
   */
  process(
    jobs: readonly Job[],
    isBatch: boolean,
    run: () => Promise<PromiseSettledResult<unknown>[]>,
  ): Promise<PromiseSettledResult<unknown>[]> {
    const attributes = this.#attributes('process', 'process', jobs.map(tagOfJob));
    const options = { kind: SpanKind.CONSUMER, links: jobs.flatMap(linksTo) };
    const [job] = jobs;
    const attempt = isBatch || job === undefined ? undefined : this.#claimed(job, []);
    const span = startSpan(attributes, options, contextOf(attempt));
    if (isBatch) {
      span.setAttribute('messaging.batch.message_count', jobs.length);
      for (const each of jobs) this.#claimed(each, [{ context: span.spanContext() }]);
    }
    // The context of the code that has started the worker has nothing to do with this job.
    return within(span, ROOT_CONTEXT.setValue(attemptKey, attempt), async () => {
      const endings = await run();
      for (const ending of endings) if (ending.status === 'rejected') fail(span, ending.reason);
      return endings;
    });
  }

  /** Writes the span `claim` of an attempt. */
  #claimed(job: Job, links: readonly Link[]): SpanContext {
    const meta = metaOf(job.tuple as unknown[]);
    const attributes = {
      ...this.#attributes('claim', 'receive', [tagOfJob(job)]),
      'messaging.message.id': String(meta?.id),
      'tuplet.errors': meta?.job?.errors ?? 0,
      'tuplet.crashes': meta?.job?.crashes ?? 0,
    };
    const parent = continued(job);
    const all = [...links, ...(parent === undefined ? linksTo(job) : [])];
    const span = startSpan(attributes, { kind: SpanKind.CLIENT, links: all }, contextOf(parent));
    span.end();
    attempts.set(job, span.spanContext());
    return span.spanContext();
  }

  /** The attributes of OpenTelemetry's conventions for messaging. A tag is a destination. */
  #attributes(name: string, type: string, tags: readonly (string | undefined)[]): Attributes {
    const [tag] = tags;
    const isCommon = tag !== undefined && tags.every((each) => each === tag);
    return {
      'messaging.system': 'tuplet',
      'messaging.operation.name': name,
      'messaging.operation.type': type,
      ...(isCommon && { 'messaging.destination.name': tag }),
      ...(tags.length > 1 && { 'messaging.batch.message_count': tags.length }),
      'tuplet.space': this.#address.name,
    };
  }

  #carried(span: SpanContext | undefined): Trace | undefined {
    if (span === undefined) return undefined;
    const flags = (span.traceFlags & 0xff).toString(16).padStart(2, '0');
    const traceparent = `00-${span.traceId}-${span.spanId}-${flags}`.toLowerCase();
    if (!isTraceparent(traceparent)) return undefined;
    // Leave out the members that servers would reject (semantics 5.30).
    let tracestate = '';
    for (const member of span.traceState?.serialize().split(',') ?? []) {
      const longer = tracestate === '' ? member : `${tracestate},${member}`;
      if (isTracestate(longer)) tracestate = longer;
    }
    return { traceparent, tracestate };
  }
}

function startSpan(attributes: Attributes, options: SpanOptions, parent: Context): Span {
  const { 'messaging.operation.name': operation, 'messaging.destination.name': tag } = attributes;
  const name = tag === undefined ? `${operation}` : `${operation} ${tag}`;
  return trace.getTracer('tuplet').startSpan(name, { ...options, attributes }, parent);
}

/** Calls `run` at once with this span as the active one, and ends the span afterwards. */
async function within<Result>(
  span: Span,
  outer: Context,
  run: () => Result,
): Promise<Awaited<Result>> {
  try {
    return await context.with(trace.setSpan(outer, span), run);
  } catch (error) {
    fail(span, error);
    throw error;
  } finally {
    span.end();
  }
}

/** Leaves out the message of the error, because it can contain the fields of a tuple. */
function fail(span: Span, error: unknown): void {
  span.setStatus({ code: SpanStatusCode.ERROR }).setAttribute('error.type', typeOf(error));
}

function typeOf(error: unknown): string {
  try {
    if (error instanceof TupletError) return error.reason;
    if (error instanceof Error) return String(error.name);
  } catch {
    // The program has thrown a revoked Proxy, or has defined a getter that throws.
  }
  return '_OTHER';
}

function contextOf(parent: SpanContext | undefined): Context {
  return parent === undefined ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT, parent);
}

/** The span `claim` of the running handler, unless the program has begun another trace in it. */
function activeAttempt(): SpanContext | undefined {
  const active = context.active();
  const attempt = active.getValue(attemptKey) as SpanContext | undefined;
  return attempt?.traceId === trace.getSpanContext(active)?.traceId ? attempt : undefined;
}

/** The parent of a job's steps and results. Outside of a worker, the active span comes first. */
function parentIn(job: Job): SpanContext | undefined {
  const known = attempts.get(job) ?? activeAttempt() ?? trace.getSpanContext(context.active());
  if (known !== undefined && isSpanContextValid(known)) return known;
  return continued(job);
}

/** The span that has written a job, with a chain that is one job longer. Undefined if it is too long. */
function continued(job: Job): SpanContext | undefined {
  const writer = writerOf(job);
  if (writer?.traceState === undefined) return undefined;
  const count = writer.traceState.get(chainKey) ?? '';
  const chain = 1 + (/^\d+$/.test(count) ? Number(count) : 0);
  if (chain + (metaOf(job.tuple as unknown[])?.deliveries ?? 0) >= chainMax) return undefined;
  return { ...writer, traceState: writer.traceState.set(chainKey, String(chain)) };
}

function writerOf({ tuple }: Job): SpanContext | undefined {
  const stored = metaOf(tuple as unknown[])?.trace;
  if (stored === undefined) return undefined;
  const [, traceId = '', spanId = '', flags = ''] = stored.traceparent.split('-');
  const traceState = createTraceState(stored.tracestate);
  return { traceId, spanId, traceFlags: Number.parseInt(flags, 16), traceState, isRemote: true };
}

function linksTo(job: Job): Link[] {
  const writer = writerOf(job);
  return writer === undefined ? [] : [{ context: writer }];
}

function tagOfJob({ tuple }: Job): string | undefined {
  return tagOf(firstField(tuple));
}

/** The tags of the tuples in a request that writes. Undefined for a tuple without one. */
function tagsOf({ value }: CallRequestInit): (string | undefined)[] {
  const changes = 'transaction' in value ? value.transaction?.changes : undefined;
  const written = changes?.flatMap(({ kind: change }) =>
    change?.kind === 'write' || change?.kind === 'put' ? change.value : [],
  );
  const items = written ?? ('items' in value ? (value.items ?? []) : [value]);
  return items.map((item) => {
    if (!('tuple' in item && item.tuple)) return undefined;
    // Decode only the first field, because the others can be large.
    const reader = new Reader(item.tuple);
    reader.tag();
    const first = reader.lengthDelimited();
    return first.length > 0 && first.length <= tagBytesMax ? tagOf(decodeValue(first)) : undefined;
  });
}

/** The first field of a tuple, if it is a tag. */
export function tagOf(field: unknown): string | undefined {
  const isTag = typeof field === 'string' && Buffer.byteLength(field) <= tagBytesMax - 2;
  return isTag ? field : undefined;
}
