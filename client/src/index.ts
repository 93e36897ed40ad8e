/** Everything that programs can import from the SDK. */
export { Float, Timestamp } from '@tuplet/proto';
export {
  type Access,
  type AccessToken,
  createToken,
  type Right,
  type Role,
  type User,
} from './admin/access.ts';
export type {
  Admin,
  DescribeClusterOptions,
  ReadGroupOptions,
  ReadNodeOptions,
} from './admin/admin.ts';
export type * from './admin/cluster.ts';
export type {
  SpaceDescription,
  SpaceQuotas,
  SpaceSettings,
} from './admin/space-settings.ts';
export type { Copy, CopyOutcome, Original, SpaceCopies } from './calls/copies.ts';
export type {
  CallOptions,
  CancelOptions,
  ClaimOptions,
  FailOptions,
  Field,
  IncrementOptions,
  ManyOptions,
  OrderOptions,
  PutOptions,
  ReadIfExistsOptions,
  ReadOptions,
  RedriveOptions,
  RetryOptions,
  SelectOptions,
  TakeOptions,
  TupleState,
  WaitOptions,
  WriteManyOptions,
  WriteOptions,
} from './calls/options.ts';
export type { Claim, SleepOptions, Waited, WaitForOptions } from './claims/claim.ts';
export { Failure, type FailureOptions } from './claims/failure.ts';
export type { BegunStep } from './claims/steps.ts';
export {
  type Client,
  type ClientStatus,
  type ConnectOptions,
  connect,
  // For `tuplet/testing` only.
  renewSessions,
  // For `open` only.
  setProgram,
} from './client.ts';
export { type Code, type Reason, TupletError, type TupletErrorInfo } from './error.ts';
export type { EventKind, EventPlace, SyncEvent, SyncKind, TupleEvent } from './events/event.ts';
export type {
  ReaderDescription,
  ReaderOptions,
  SpaceReaders,
} from './events/named-readers.ts';
export type { KindFrom, NotifyOptions, Subscription } from './events/notify.ts';
export type { View, ViewOptions } from './events/view.ts';
export type { Definition, Limits, TagDefinition } from './grid/definition.ts';
export type { Page, PageOptions } from './grid/queries.ts';
export type { FileSource, SecurityOptions, TlsOptions } from './grpc/security.ts';
export type { SpaceJobs } from './jobs/change-jobs.ts';
export {
  type Attempt,
  type FinishedJob,
  type HistoryOptions,
  type HistoryPage,
  type HistorySearch,
  type HistoryTime,
  type JobOutcome,
  jobOutcomes,
} from './jobs/history.ts';
export type { Schedule, ScheduleOptions, SpaceSchedules, When } from './jobs/schedules.ts';
export type { Waiter, WaitQueue, WaitQueueOptions, WaitQueues } from './jobs/wait-queues.ts';
export type { Space } from './space.ts';
export type {
  Transaction,
  TransactionFunction,
  TransactOptions,
} from './transactions/transaction.ts';
export {
  type Ending,
  type Job,
  metaOf,
  type Renewed,
  type Step,
  type Trace,
  type TupleMeta,
  type TupleReference,
  type Wait,
} from './tuples/answers.ts';
export type {
  MatchedField,
  MatchedTuple,
  Matcher,
  Nullable,
  Orderable,
  Ordered,
  Pattern,
  ReadBack,
  Rest,
  TemplateField,
  Union,
} from './tuples/matched.ts';
export { type Matchers, type Template, t, templateBytes } from './tuples/template.ts';
export type * from './tuples/tuple-type.ts';
export type * from './tuples/typed.ts';
export { float, type Value, type Writable } from './tuples/value.ts';
export type { Written } from './tuples/written.ts';
export type { BatchHandler, BatchSteps, Outcome } from './workers/batch.ts';
export type { HandlerFor } from './workers/worker.ts';
export type {
  BatchOptions,
  EndHandler,
  Handler,
  Results,
  Worker,
  WorkerOptions,
  WorkerStatus,
} from './workers/worker-options.ts';
