/** Everything that programs can import from the SDK. */
export { Float, Timestamp } from '@tuplet/proto';
export {
  type Access,
  type AccessToken,
  createToken,
  type Right,
  type Role,
  type User,
} from './access.ts';
export type {
  Admin,
  ClusterSnapshot,
  DescribeClusterOptions,
  NodeDescription,
  PartitionSearch,
  PartitionStatus,
  ReadGroupOptions,
  ReadNodeOptions,
} from './admin.ts';
export {
  type Job,
  metaOf,
  type Renewed,
  type Replaced,
  type Step,
  type Trace,
  type TupleMeta,
  type TupleReference,
} from './answers.ts';
export type { BatchHandler, Outcome } from './batch.ts';
export type { Claim } from './claim.ts';
// For `tuplet/testing` only.
export {
  type Client,
  type ClientStatus,
  type ConnectOptions,
  connect,
  renewSessions,
} from './client.ts';
export type {
  CallDurations,
  ClusterDescription,
  ClusterGroup,
  ClusterNode,
  ClusterReplica,
  NodeAlarm,
  NodeState,
  ReplicaRole,
  SessionClient,
  SpaceLoad,
  TagLoad,
  WaitingCalls,
} from './cluster.ts';
export type { Copy, Original } from './copies.ts';
export type { WriteOutcome } from './error.ts';
export { type Code, type Reason, TupletError, type TupletErrorInfo } from './error.ts';
export { Failure, type FailureOptions } from './failure.ts';
export {
  type Attempt,
  type FinishedJob,
  type HistoryOptions,
  type HistoryPage,
  type HistorySearch,
  type HistoryTime,
  type JobOutcome,
  jobOutcomes,
} from './history.ts';
export type { NamedNotifyOptions, NamedSubscription, ReaderDescription } from './named-readers.ts';
export type {
  EventKind,
  EventPlace,
  KindFrom,
  NotifyOptions,
  Subscription,
  SyncEvent,
  SyncKind,
  TupleEvent,
} from './notify.ts';
export type {
  CallOptions,
  CancelManyOptions,
  CancelOptions,
  ClaimOptions,
  DiscardOptions,
  FailOptions,
  ManyOptions,
  ReadOneOptions,
  ReadOptions,
  RedriveOptions,
  ReplaceOptions,
  RetryOptions,
  TupleState,
  WaitOptions,
  WriteIfAbsentOptions,
  WriteManyOptions,
  WriteOptions,
} from './options.ts';
export type { Schedule, ScheduleOptions, When } from './schedules.ts';
export type { FileSource, SecurityOptions, TlsOptions } from './security.ts';
export type { Space } from './space.ts';
export type {
  FairRule,
  QuotaChange,
  RoutingRule,
  SpaceDescription,
  SpaceQuotas,
  SpaceSettings,
  TakeLimit,
} from './space-settings.ts';
export type { StepOptions } from './step-limits.ts';
export type { BegunStep } from './steps.ts';
export {
  type MatchedField,
  type MatchedTuple,
  type Matcher,
  type Matchers,
  type Orderable,
  type Ordered,
  type Pattern,
  type ReadBack,
  type Rest,
  type Template,
  type TemplateField,
  t,
  templateBytes,
  type Union,
} from './template.ts';
export type {
  AnyTuple,
  Cancelled,
  Fitting,
  Found,
  ReplacedBy,
  ResultFor,
  ReturnedFor,
  Single,
  Storable,
  TemplateFor,
  TupleFor,
  TuplesFor,
  TupleVersion,
  WritableTuple,
} from './typed.ts';
export { float, type Value, type Writable } from './value.ts';
export type { View, ViewOptions } from './view.ts';
export type { HandlerFor, Worker } from './worker.ts';
export type {
  BatchOptions,
  EndHandler,
  Handler,
  Results,
  WorkerOptions,
} from './worker-options.ts';
export type { Written } from './written.ts';
