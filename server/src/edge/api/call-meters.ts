/** Counts calls by method and status, and measures how long they take, for metrics. */
import { ServerInterceptingCall, type ServerInterceptor, status } from '@grpc/grpc-js';
import { errorRows, GrpcCode } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { Durations } from '../../base/duration-histogram.ts';
import type { Clock } from '../../base/environment.ts';
import type { Answer } from '../../node/calls/router/requests/request.ts';
import { isFailure } from '../../schema/failure.ts';
import type { MethodName } from '../access/method-rights.ts';

/**
 * Upper bounds of the histogram's buckets, in seconds. Most calls take milliseconds, but waiting
 * ones can take hours.
 */
const bounds = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];

/** Status codes by number, with the names that metrics of gRPC servers commonly use. */
export const codeNames = [
  'OK',
  'Canceled',
  'Unknown',
  'InvalidArgument',
  'DeadlineExceeded',
  'NotFound',
  'AlreadyExists',
  'PermissionDenied',
  'ResourceExhausted',
  'FailedPrecondition',
  'Aborted',
  'OutOfRange',
  'Unimplemented',
  'Internal',
  'Unavailable',
  'DataLoss',
  'Unauthenticated',
] as const;

const services = [
  contract.TupleSpaceService,
  contract.SessionService,
  contract.GridService,
  contract.JobService,
  contract.AdminService,
] as const;

/** Measurements of one method. */
export class CallMeter {
  /** `unary`, `server_stream` or `bidi_stream`, the usual names in gRPC metrics. */
  readonly type: string;
  readonly service: string;
  readonly method: string;
  /** Number of ended calls, indexed by status code. */
  readonly ended: number[] = Object.values(GrpcCode).map(() => 0);
  readonly durations: Durations = new Durations(bounds);

  constructor(path: string, type: string) {
    const [, service = '', method = ''] = path.split('/');
    this.type = type;
    this.service = service;
    this.method = method;
  }

  end(code: number, tookMs: number): void {
    this.ended[code] = (this.ended[code] ?? 0) + 1;
    this.durations.add(tookMs);
  }

  /** Counts a call that the router has answered. */
  answered(answer: Answer, tookMs: number): void {
    const isFailed = isFailure(answer);
    this.end(isFailed ? GrpcCode[errorRows[answer.reason].code] : GrpcCode.OK, tookMs);
  }
}

/**
 * One meter per method. A call on an Exchange stream counts for the unary method with the same
 * name. The stream itself is not counted.
 */
export class CallMeters {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #byPath = new Map<string, CallMeter>();
  readonly #byKind = new Map<string, CallMeter>();

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
    for (const { methods } of services) {
      for (const [kind, { path, requestStream, responseStream }] of Object.entries(methods)) {
        if (requestStream) continue;
        const meter = new CallMeter(path, responseStream ? 'server_stream' : 'unary');
        this.#byPath.set(path, meter);
        this.#byKind.set(kind, meter);
      }
    }
  }

  all(): Iterable<CallMeter> {
    return this.#byPath.values();
  }

  /** Returns the meter for a kind of call on an Exchange stream, or of a worker. */
  of(kind: MethodName): CallMeter | undefined {
    return this.#byKind.get(kind);
  }

  /** Measures all calls outside Exchange. */
  readonly interceptor: ServerInterceptor = (method, call) => {
    const meter = this.#byPath.get(method.path);
    if (meter === undefined) return call as unknown as ServerInterceptingCall;
    const beganMs = this.#clock.monotonicMs();
    let isOver = false;
    const end = (code: number): void => {
      if (!isOver) meter.end(code, this.#clock.monotonicMs() - beganMs);
      isOver = true;
    };
    return new ServerInterceptingCall(call, {
      // grpc-js also reports a cancellation for calls that have already ended.
      start: (next) => next({ onCancel: () => end(status.CANCELLED) }),
      sendStatus: (ended, next) => {
        end(ended.code ?? status.UNKNOWN);
        next(ended);
      },
    });
  };
}
