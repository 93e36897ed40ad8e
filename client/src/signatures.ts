/**
 * Types that appear in the signatures of the SDK. You cannot import them, and their names can change. To name one,
 * derive it: `Space['jobs']`, or `Parameters<Space['cancel']>[1]`.
 *
 * @module Other types
 */

export type { TupletErrorInfo } from './base/error.ts';
export type {
  CancelOptions,
  FailOptions,
  Field,
  IncrementOptions,
  ManyOptions,
  OrderOptions,
  ReadIfExistsOptions,
  RedriveOptions,
  RetryOptions,
  SelectOptions,
  StepChanges,
  UpdateOptions,
  WaitOptions,
  WriteManyOptions,
} from './base/options.ts';
export type { SleepOptions, Waited, WaitForOptions } from './claims/claim.ts';
export type { FailureOptions } from './claims/failure.ts';
export type { BegunStep } from './claims/stored-steps.ts';
export type { EventPlace, SyncEvent, SyncKind } from './events/event.ts';
export type { ReaderDescription, ReaderOptions, SpaceReaders } from './events/named-readers.ts';
export type { ViewOptions } from './events/view.ts';
export type { Limits } from './grid/definition.ts';
export type { PageOptions } from './grid/queries.ts';
export type { FileSource, SecurityOptions, TlsOptions } from './grpc/tls-and-tokens.ts';
export type { SpaceJobs } from './jobs/change-jobs.ts';
export type {
  Attempt,
  HistoryOptions,
  HistoryPage,
  HistorySearch,
  HistoryTime,
} from './jobs/history.ts';
export type { ScheduleOptions, SpaceSchedules, When } from './jobs/schedules.ts';
export type { Waiter, WaitQueueOptions, WaitQueues } from './jobs/wait-queues.ts';
export type { TransactionFunction, TransactOptions } from './transactions/transaction.ts';
export type { Renewed, Step, Trace, TupleReference, Wait } from './tuples/answers.ts';
export type { Orderable, TemplateField } from './tuples/matched-types.ts';
export type { FieldDefinition } from './tuples/tuple-type.ts';
export type { Outcome } from './workers/batch.ts';
export type { BatchOptions } from './workers/worker-api.ts';
