/**
 * Handles SearchHistory and RemoveHistory: checks the request and the rights, and limits the searches of
 * each client.
 */
import { setTimeout as pause } from 'node:timers/promises';
import type { ServerWritableStream } from '@grpc/grpc-js';
import {
  canonicalValue,
  decodeValue,
  identityOfValue,
  isProblem,
  manyMax,
  StoredTag,
} from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import type { HistoryPage, PageRequest } from '../../node/calls/history-page.ts';
import { queryFingerprint } from '../../node/calls/router/routing/cursors.ts';
import type { RoutedSpace, SpaceDirectory } from '../../node/calls/router/routing/routing.ts';
import { type Failure, isFailure, partlyDone } from '../../schema/failure.ts';
import type { HistoryQuery } from '../../schema/gen/coordination.ts';
import type { FinishedJob, JobOutcome } from '../../schema/gen/results.ts';
import { reasonText } from '../../schema/job-reasons.ts';
import { receivedBytes } from '../codecs/decode.ts';
import { spaceOf } from '../codecs/decode-fields.ts';
import { instant, stored } from '../codecs/encode.ts';
import { failureOf, grpcErrorOf, isRejection } from '../codecs/grpc-status.ts';
import { checkCount, checkLength, RejectedError, reject } from '../codecs/rejected.ts';
import { receiverOf, type UnsentBytes } from '../limits/unsent-bytes.ts';
import { callerOf } from './authenticate.ts';
import type { CheckTemplate } from './check-template.ts';

/** How many pages a node searches at the same time, and how many of them for one user or host. */
const searchesMax = 16;
const clientSearchesMax = 4;
const jobsDefault = 100;
/** Limits of `containing`, because each value is compared with each one of each job. */
const valuesMax = 8;
const valueBytesMax = 1_024;
/** Longer reasons are not stored. */
const reasonLengthMax = 500;

/** How long a search waits for a leader, in ms. An election takes up to 3 s. */
const leaderWaitMs = 3_000;
const leaderPollMs = 50;

export interface HistoryPorts {
  readonly spaces: SpaceDirectory;
  readonly checkTemplate: CheckTemplate;
  readonly page: (request: PageRequest) => Promise<HistoryPage | Failure>;
  readonly unsent: UnsentBytes;
  /** Logs an internal error. */
  failed(error: unknown): void;
}

type Stream = ServerWritableStream<Buffer, Buffer>;

const { searchHistory, removeHistory } = contract.JobService.methods;

const outcomeNumbers: Readonly<Record<JobOutcome, contract.JobOutcome>> = {
  completed: contract.JobOutcome.COMPLETED,
  taken: contract.JobOutcome.TAKEN,
  failed: contract.JobOutcome.FAILED,
  deleted: contract.JobOutcome.DELETED,
  dead: contract.JobOutcome.DEAD,
  cancelled: contract.JobOutcome.CANCELLED,
  expired: contract.JobOutcome.EXPIRED,
};

/** Over the network, a unary reply is a stream of one message. */
export function historyHandler(
  ports: HistoryPorts,
  name: 'searchHistory' | 'removeHistory' = 'searchHistory',
): (stream: Stream) => void {
  const removes = name === 'removeHistory';
  /** The client of each running search. A cancelled one counts until its work has ended. */
  const clients: string[] = [];
  const serve = async (stream: Stream, peer: string): Promise<Uint8Array> => {
    const caller = callerOf(stream.metadata);
    const bytes = receivedBytes(stream.request);
    const request = removes ? removalIn(bytes) : searchHistory.request.decode(bytes, 'reject');
    const ref = spaceOf(request.space);
    const rejection = caller?.rejectionOf(name, ref);
    if (rejection !== undefined) throw new RejectedError(rejection);
    const { spaces } = ports;
    const failure = await new Promise<Failure | undefined>((done) => spaces.settle(ref, done));
    const space = failure ?? spaces.resolve(ref);
    if (isFailure(space)) throw new RejectedError(space);
    const isCancelled = (): boolean => stream.cancelled;
    // The search keeps its template, and the router knows a large one by its identity.
    const template = request.template?.slice() ?? null;
    let removed = 0;
    const countRemoved = (count: number): void => {
      removed += count;
    };
    const onRemoved = removes ? countRemoved : undefined;
    const wanted = { ...pageRequestOf({ ...request, template }, space), onRemoved, isCancelled };
    const client = caller?.permissions.user ?? peer.slice(0, peer.lastIndexOf(':'));
    const own = clients.filter((each) => each === client).length;
    if (own >= clientSearchesMax || clients.length >= searchesMax) throw new RejectedError(busy);
    clients.push(client);
    const page = await pageAfterElection(ports, wanted).finally(() =>
      clients.splice(clients.indexOf(client), 1),
    );
    // NO_LEADER would tell the client that nothing has happened, and its retry would count too few.
    if (isFailure(page))
      throw new RejectedError(removed > 0 && page.reason === 'NO_LEADER' ? partlyDone(page) : page);
    // Only an empty page can be the result of a template that never matches.
    const checked = page.jobs.length + removed === 0 ? template : null;
    const mismatch = await new Promise<Failure | undefined>((done) =>
      ports.checkTemplate(ref, checked ?? undefined, done),
    );
    if (mismatch !== undefined) throw new RejectedError(mismatch);
    if (removes)
      return removeHistory.response.encode({ count: removed, nextPageToken: page.cursor });
    const showsWorkers = caller?.has('observe', space.record.name) ?? true;
    const reply = searchHistory.response.encode({
      jobs: page.jobs.map((job) => finishedJobOf(job, showsWorkers)),
      nextPageToken: page.cursor,
      completeSince: instant(page.sinceMs),
      truncated: page.isCut,
    });
    const unread = ports.unsent.rejection(receiverOf(caller, peer), reply.length);
    if (unread !== undefined) throw new RejectedError(unread);
    return reply;
  };
  return (stream) => {
    const peer = stream.getPeer();
    serve(stream, peer).then(
      (reply) => send(stream, peer, reply, ports.unsent),
      (error: unknown) => {
        if (!isRejection(error)) ports.failed(error);
        if (!stream.cancelled) stream.emit('error', grpcErrorOf(failureOf(error)));
      },
    );
  };
}

/** A split, a merge or an election leaves a partition without a leader for a moment. Other calls wait for it, too. */
async function pageAfterElection(
  ports: HistoryPorts,
  wanted: PageRequest,
): ReturnType<HistoryPorts['page']> {
  const endMs = performance.now() + leaderWaitMs;
  for (;;) {
    const page = await ports.page(wanted);
    const hasNoLeader = isFailure(page) && page.reason === 'NO_LEADER';
    if (!hasNoLeader || wanted.isCancelled() || performance.now() >= endMs) return page;
    await pause(leaderPollMs);
  }
}

const busy: Failure = {
  reason: 'OVERLOADED',
  message: `a node runs at most ${searchesMax} history searches at a time, and ${clientSearchesMax} for each client; try again`,
  retryMs: 100,
};

function send(stream: Stream, peer: string, reply: Uint8Array, unsent: UnsentBytes): void {
  if (stream.cancelled) return;
  const receiver = receiverOf(callerOf(stream.metadata), peer);
  let isCounted = true;
  const sent = (): void => {
    if (isCounted) unsent.remove(receiver, reply.length);
    isCounted = false;
  };
  unsent.add(receiver, reply.length);
  stream.on('cancelled', sent).on('close', sent);
  stream.write(Buffer.from(reply.buffer, reply.byteOffset, reply.length), sent);
  stream.end();
}

function removalIn(bytes: Uint8Array): contract.SearchHistoryRequest {
  const { search } = removeHistory.request.decode(bytes, 'reject');
  if (search === null) reject('REQUEST_INVALID', 'search', 'missing; set the jobs to remove');
  if (search.limit > 0)
    reject('REQUEST_INVALID', 'limit', 'must not be set: all matches are removed');
  const { template, since, until, outcomes, tupleId, containing, reason } = search;
  if (
    ![template, since, until, outcomes.length, tupleId, containing.length, reason].some(Boolean)
  ) {
    const text = 'missing; to remove all jobs, use a template that matches every tuple';
    reject('REQUEST_INVALID', 'search.template', text);
  }
  return search;
}

function pageRequestOf(
  request: contract.SearchHistoryRequest,
  space: RoutedSpace,
): Omit<PageRequest, 'isCancelled'> {
  const { name, settings } = space.record;
  const { limit, pageToken: cursor, reason, containing } = request;
  checkCount('limit', limit, manyMax);
  checkLength('reason', reason.length, [0, reasonLengthMax], 'characters');
  checkLength('containing', containing.length, [0, valuesMax], 'values');
  // A search asks all partitions, so it only needs the template of the target.
  const target = request.template && space.target(request.template, 'template');
  if (target !== null && isFailure(target)) throw new RejectedError(target);
  const query: HistoryQuery = {
    space: space.id,
    template: target?.template,
    sinceMs: msOf(request.since) ?? 0,
    untilMs: msOf(request.until) ?? Number.MAX_SAFE_INTEGER,
    outcomes: outcomesOf(request.outcomes),
    tuple: request.tupleId,
    values: containing.map((bytes, at) => smallValueOf(bytes, `containing[${at}]`)),
    reason,
  };
  if (settings.quotas?.keepDoneMs === undefined) {
    const message = `space ${name} does not keep finished jobs; to keep them from now on, use \`tuplet space set ${name} --keep-done 30d\``;
    throw new RejectedError({ reason: 'NO_HISTORY', message });
  }
  // SDKs compute times such as "7 days ago" again for each search.
  const { template, values, sinceMs: _since, untilMs: _until, ...filters } = query;
  const fingerprint = queryFingerprint(space, template, {
    ...filters,
    values: values.map(identityOfValue),
  });
  return { query, max: limit || jobsDefault, cursor, fingerprint };
}

function msOf(time: contract.TimestampMessage | null): number | undefined {
  if (time === null) return undefined;
  const ms = time.seconds * 1_000 + Math.ceil(time.nanos / 1_000_000);
  return Math.min(Math.max(0, ms), Number.MAX_SAFE_INTEGER);
}

function outcomesOf(numbers: readonly contract.JobOutcome[]): readonly JobOutcome[] {
  const all = Object.keys(outcomeNumbers) as JobOutcome[];
  const outcomes = all.filter((outcome) => numbers.includes(outcomeNumbers[outcome]));
  if (outcomes.length < new Set(numbers).size)
    reject('REQUEST_INVALID', 'outcomes', 'contains a value that is not an outcome');
  return outcomes;
}

function smallValueOf(bytes: Uint8Array, field: string): HistoryQuery['values'][number] {
  const value = bytes.length > valueBytesMax ? undefined : canonicalValue(bytes);
  if (value === undefined || isProblem(value) || isContainer(value)) {
    const message = `must be a valid value of up to ${valueBytesMax} bytes, and neither a list nor a record`;
    return reject('REQUEST_INVALID', field, message, valueBytesMax);
  }
  return decodeValue(value);
}

function isContainer([tag]: Uint8Array): boolean {
  return tag === StoredTag.LIST || tag === StoredTag.RECORD;
}

function finishedJobOf(job: FinishedJob, showsWorkers: boolean): contract.FinishedJobInit {
  return {
    stored: stored(job.tuple),
    outcome: outcomeNumbers[job.outcome],
    endedAt: instant(job.endedAtMs),
    reason: reasonText(job.reason),
    attempts: job.attempts.map(({ startedAtMs, failedAtMs, worker, reason }) => ({
      startedAt: instant(startedAtMs),
      failedAt: instant(failedAtMs),
      worker: showsWorkers ? worker : '',
      reason: reasonText(reason),
    })),
    steps: job.steps.map(({ name, result, atMs }) => ({ name, result, finishedAt: instant(atMs) })),
  };
}
