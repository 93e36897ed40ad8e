/** `tuplet notify`: prints events of tuples as they happen. */
import {
  type EventKind,
  type Space,
  type Timestamp,
  type TupleEvent,
  t,
  type Value,
  type Writable,
} from '@tuplet/client';
import type { SyncKind } from '@tuplet/client/internal';
import { decodeTuple, eventTag } from '@tuplet/proto';
import { type Command, Option } from 'commander';
import { defined } from '../../base/defined.ts';
import { clientCommand, examples, withClient } from '../connection/client-command.ts';
import { formatTuple } from '../language/format.ts';
import { templateIn } from '../language/named-fields.ts';
import { type Format, instant, shortened, tupleJson } from '../language/output.ts';
import { valueToJson } from '../language/value-json.ts';
import { writable } from '../run/decode-template.ts';
import { parseNames } from '../terminal/durations-and-sizes.ts';
import { printed } from '../terminal/terminal.ts';

const kinds: readonly EventKind[] = [
  ...(['written', 'taken', 'returned', 'replaced', 'expired', 'cancelled', 'deleted'] as const),
  ...(['claimed', 'completed', 'failed', 'dead', 'ready'] as const),
];

type AnyEvent = TupleEvent<unknown, EventKind | SyncKind>;

/** The last field of the job of an event (semantics 12.2). */
interface EventDetails extends Record<string, unknown> {
  readonly at: Timestamp;
  readonly place: readonly [partition: number, revision: number, position: number];
}

interface NotifyOptions {
  readonly past?: true;
  readonly all?: true;
  readonly name?: string;
  readonly kinds?: readonly EventKind[];
}

export function addNotifyCommand(program: Command): void {
  clientCommand(
    program,
    'notify [template]',
    'print events of matching tuples, or of all tuples, until interrupted',
    { hasSpace: true, limit: '' },
  )
    .option(
      '-k, --kinds <list>',
      `kinds of events: ${kinds.join(',')} (default: all)`,
      parseNames(kinds),
    )
    .option('--past', 'first replay the events that the server has retained')
    .addOption(new Option('-a, --all', 'first list the existing tuples').conflicts('past'))
    .addOption(
      new Option(
        '--name <reader>',
        'use a named reader, whose events the servers keep between runs',
      ).conflicts(['past', 'all']),
    )
    .addHelpText(
      'after',
      `
Servers keep events for 10 minutes by default (\`tuplet serve --event-age\`).
${examples(
  'notify job',
  "notify --past 'job,4711,...'    # what has happened to this job?",
  'notify --all price              # existing tuples, then changes',
  'notify --name audit order       # resume where the last run stopped',
  'notify -k taken,returned -o json',
  'notify -k failed,dead job',
)}`,
    )
    .action(
      withClient(async ({ space, signal, format }, text = '...', options: NotifyOptions) => {
        const from = options.all ? 'all' : options.past ? 'oldest' : undefined;
        const wanted = { signal, ...defined({ kinds: options.kinds, from }) };
        try {
          const { name } = options;
          if (name === undefined)
            await follow(space.notify(await templateIn(space, text), wanted), format);
          else {
            const reader = { signal, ...defined({ kinds: options.kinds }) };
            await space.readers.create(name, await templateIn(space, text), reader);
            await followReader(space, name, format, signal);
          }
        } catch (error) {
          if (!signal.aborted) throw error;
        }
      }),
    );
}

/** Prints events one by one. A slow reader slows the stream down. */
export async function follow(
  events: AsyncIterable<AnyEvent>,
  format: Format,
  write: (text: string) => Promise<boolean> = printed,
): Promise<void> {
  for await (const event of events) await write(show(event, format));
}

/** Prints the events of a named reader, until the signal aborts or the output is closed. */
async function followReader(
  space: Space,
  name: string,
  format: Format,
  signal: AbortSignal,
): Promise<void> {
  const worker = space.worker(
    [eventTag, name, t.string, t.any, t.any, t.as<EventDetails>()],
    async ([, , kind, tuple, old, details], claim) => {
      const { at, place, reason, id, revision, deliveries, state, failures } = details;
      const [partition, , position] = place;
      const event = { kind, at, reason, tuple: eventFields(tuple), old: eventFields(old) };
      const meta = { id, partition, revision, position, deliveries, state, failures };
      if (await printed(show(event as AnyEvent, format, meta))) return;
      // An event that could not be printed is not done.
      await worker.close();
      await claim.release();
    },
    { maxErrors: 0, maxCrashes: 0 },
  );
  signal.addEventListener('abort', () => void worker.close());
  await worker.done;
}

/** A tuple that is nested too deeply for a list comes as its bytes. */
function eventFields(tuple: unknown): unknown {
  if (tuple instanceof Uint8Array) return writable(decodeTuple(tuple) as Writable);
  return tuple ?? undefined;
}

/** `meta` is for tuples that carry no metadata themselves. */
function show(event: AnyEvent, format: Format, meta?: object): string {
  const { kind, place, old, reason } = event;
  if (event.tuple === undefined) return format === 'json' ? JSON.stringify({ kind }) : kind;
  const tuple = event.tuple as readonly Writable[];
  const at = instant(event.at);
  if (format === 'json') {
    const before = old === undefined ? {} : { old: (old as readonly Value[]).map(valueToJson) };
    return JSON.stringify({ kind, at, ...place, ...tupleJson(tuple), ...meta, ...before, reason });
  }
  const before = old === undefined ? '' : `  (was ${formatTuple(old as readonly Writable[])})`;
  const why = reason === undefined ? '' : `  (${shortened(reason)})`;
  return `${at ?? ''}  ${kind.padEnd(9)}  ${formatTuple(tuple)}${before}${why}`;
}
