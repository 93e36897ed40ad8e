/**
 * Exports what applications need. Some types are here only because a program with `declaration: true` must be able to name
 * the type of a template or a definition.
 *
 * @module @tuplet/client
 */
export { Float, Timestamp } from '@tuplet/proto';
export { type Code, type Reason, TupletError } from './base/error.ts';
export type {
  CallOptions,
  ClaimOptions,
  PutOptions,
  ReadOptions,
  TakeOptions,
  TupleState,
  WriteOptions,
} from './base/options.ts';
export type { Claim } from './claims/claim.ts';
export { Failure } from './claims/failure.ts';
export { type Client, type ClientStatus, type ConnectOptions, connect } from './client.ts';
export type { EventKind, TupleEvent } from './events/event.ts';
export type { NotifyOptions, Subscription } from './events/notify.ts';
export type { View } from './events/view.ts';
export type { Definition, TagDefinition } from './grid/definition.ts';
export type { Page } from './grid/queries.ts';
export type { FinishedJob, JobOutcome } from './jobs/history.ts';
export type { Schedule } from './jobs/schedules.ts';
export type { WaitQueue } from './jobs/wait-queues.ts';
export type { Space } from './space.ts';
export type { Transaction } from './transactions/transaction.ts';
export { type Ending, type Job, metaOf, type TupleMeta } from './tuples/answers.ts';
export type { WritableTuple } from './tuples/argument-types.ts';
export type {
  MatchedTuple,
  Matcher,
  Nullable,
  Pattern,
  Rest,
  Union,
} from './tuples/matched-types.ts';
export { type Matchers, type Template, t } from './tuples/template.ts';
export type { Named, NamedTuple, TupleType } from './tuples/tuple-type.ts';
export { float, type Value, type Writable } from './tuples/value.ts';
export type { Written } from './tuples/written.ts';
export type { BatchHandler, BatchSteps } from './workers/batch.ts';
export type {
  EndHandler,
  Handler,
  Results,
  Worker,
  WorkerOptions,
  WorkerStatus,
} from './workers/worker-api.ts';
