/** A gRPC server that tells KEDA how many jobs match a template. */
import {
  type handleUnaryCall,
  Server,
  ServerCredentials,
  type ServerWritableStream,
  status,
} from '@grpc/grpc-js';
import { type Client, type Template, TupletError } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { compileTemplate, isProblem, shortMessage } from '@tuplet/proto';
import { runnableMax } from '../jobs/held-back.ts';
import { formatTemplate } from '../language/format-template.ts';
import { LanguageError, parseTemplate } from '../language/parse.ts';
import { pause } from '../terminal/pause.ts';
import { kedaService, type TriggerMetadata } from './keda-messages.ts';

/** Options of `tuplet scaler`. */
export interface ScalerOptions {
  /** `host:port`. */
  readonly listen: string;
  /** Templates that callers can use although they test the content of jobs. */
  readonly allowed: readonly Template[];
  /** The contents of PEM files. Callers then need a certificate of `ca`. Default: no TLS. */
  readonly tls?: Readonly<Record<'ca' | 'cert' | 'key', Buffer>> | undefined;
}

/** A running scaler. */
export interface Scaler {
  readonly port: number;
  close(): void;
}

/** What a ScaledObject asks for. */
interface Trigger {
  readonly space: string;
  readonly template: Template;
  readonly jobsPerReplica: number;
}

/** Thrown for a request that the scaler does not answer. */
class Rejection extends Error {
  readonly code: status;

  constructor(code: status, message: string) {
    super(message);
    this.code = code;
  }
}

/** Limits the time to parse a template, in bytes. */
const requestBytesMax = 16_384;
/** Each stream makes the servers count regularly. KEDA opens one for each trigger. */
const streamsMax = 1_000;
/** Each open call makes the servers search, so callers must not be able to overload them. */
const callsMax = 100;
/** A stream only sends changes. So without pings, that of a vanished caller would stay. In ms. */
const pingMs = 60_000;
/** Time between two checks for a stream, in ms. */
const streamCheckMs = 1_000;
/** How long to wait for the servers, in ms. */
const timeoutMs = 5_000;
/** Jobs in progress count, or KEDA would stop busy workers. More workers cannot help the others. */
const counted = { states: ['ready', 'claimed'], timeoutMs } as const;

async function countJobs(client: Client, { space: name, template }: Trigger): Promise<number> {
  const space = client.space(name);
  const [all, runnable] = await Promise.all([
    space.count(template, counted),
    runnableMax(client, space, template),
  ]);
  if (runnable >= all) return all;
  return Math.min(
    all,
    runnable + (await space.count(template, { states: ['claimed'], timeoutMs })),
  );
}

/** Starts the server. Rejects if it cannot listen. */
export async function startScaler(client: Client, options: ScalerOptions): Promise<Scaler> {
  const allowed = new Set(options.allowed.map(textOf));
  let calls = 0;
  const unary =
    (answer: (trigger: Trigger) => Promise<number>): handleUnaryCall<TriggerMetadata, number> =>
    async ({ request }, respond) => {
      calls += 1;
      try {
        if (calls > callsMax)
          throw new Rejection(
            status.RESOURCE_EXHAUSTED,
            `more than ${callsMax} calls are open; try again`,
          );
        respond(null, await answer(triggerOf(request, allowed)));
      } catch (error) {
        respond(failureOf(error));
      } finally {
        calls -= 1;
      }
    };
  // Cheaper than to count a large backlog.
  const any = async ({ space, template }: Trigger): Promise<number> =>
    (await client.space(space).readIfExists(template, counted)) === undefined ? 0 : 1;
  let streams = 0;
  const stream = async (call: ServerWritableStream<TriggerMetadata, number>): Promise<void> => {
    const ended = new AbortController();
    call.once('cancelled', () => ended.abort());
    streams += 1;
    try {
      if (streams > streamsMax)
        throw new Rejection(
          status.RESOURCE_EXHAUSTED,
          `more than ${streamsMax} streams are open; use the trigger "external", or a second scaler`,
        );
      const trigger = triggerOf(call.request, allowed);
      let last: number | undefined;
      do {
        const now = await any(trigger);
        if (now !== last) call.write(now);
        last = now;
      } while (await pause(streamCheckMs, ended.signal));
    } catch (error) {
      call.emit('error', failureOf(error));
    } finally {
      streams -= 1;
    }
  };
  const server = new Server({
    'grpc.max_receive_message_length': requestBytesMax,
    'grpc.keepalive_time_ms': pingMs,
  });
  server.addService(kedaService, {
    IsActive: unary(any),
    StreamIsActive: stream,
    GetMetricSpec: unary(async ({ jobsPerReplica }) => jobsPerReplica),
    GetMetrics: unary((trigger) => countJobs(client, trigger)),
  });
  const port = await new Promise<number>((resolve, reject) =>
    server.bindAsync(options.listen, credentialsOf(options), (error, bound) => {
      if (error === null) resolve(bound);
      else
        reject(new Error(`cannot listen on ${options.listen}: ${error.message}; change --listen`));
    }),
  );
  return { port, close: () => server.forceShutdown() };
}

function credentialsOf({ tls }: ScalerOptions): ServerCredentials {
  if (tls === undefined) return ServerCredentials.createInsecure();
  return ServerCredentials.createSsl(
    tls.ca,
    [{ cert_chain: tls.cert, private_key: tls.key }],
    true,
  );
}

/** All three keys are required, so that a typing mistake cannot scale by other jobs. */
function triggerOf(metadata: TriggerMetadata, allowed: ReadonlySet<string>): Trigger {
  const required = (key: string, example: string): string => {
    const value = metadata.get(key);
    if (value) return value;
    const message = `the metadata of the trigger lacks "${key}"; add for example ${key}: '${example}'`;
    throw new Rejection(status.INVALID_ARGUMENT, message);
  };
  const space = required('space', 'default');
  const text = required('template', 'mail,...');
  const jobs = required('jobsPerReplica', '10');
  if (!/^[1-9]\d{0,8}$/.test(jobs))
    throw new Rejection(
      status.INVALID_ARGUMENT,
      `jobsPerReplica must be a whole number from 1 to 999999999, got "${jobs}"`,
    );
  const template = parseTemplate(text);
  if (testsContent(template) && !allowed.has(textOf(template)))
    throw new Rejection(
      status.PERMISSION_DENIED,
      `this template tests the content of jobs; start tuplet scaler with --allow '${text}'`,
    );
  return { space, template, jobsPerReplica: Number(jobs) };
}

/**
 * Whether a template has more than an exact tag and types. Callers have no rights of their own, and
 * counts for prefixes or ranges would let them read any job, one character after the other.
 */
function testsContent(template: Template): boolean {
  const compiled = compileTemplate(templateBytes(template));
  if (isProblem(compiled)) throw new Rejection(status.INVALID_ARGUMENT, compiled.message);
  return compiled.alternatives.some(({ matchers }) =>
    matchers.some(
      ({ kind }, at) => kind !== 'any' && kind !== 'formal' && (kind !== 'actual' || at > 0),
    ),
  );
}

/** Equal for templates that differ only in how they are typed. */
function textOf(template: Template): string {
  return formatTemplate(templateBytes(template));
}

/** A failure is never answered with 0: KEDA would then stop all workers. */
function failureOf(error: unknown): { readonly code: status; readonly details: string } {
  const details = shortMessage(error instanceof Error ? error.message : String(error));
  if (error instanceof Rejection) return { code: error.code, details };
  if (error instanceof LanguageError) return { code: status.INVALID_ARGUMENT, details };
  return { code: status[TupletError.from(error).code], details };
}
