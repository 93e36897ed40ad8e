/**
 * The table of rights that each API method needs. `docs/reference/rights.md` is generated from this
 * table.
 */
import type { Right } from '@tuplet/proto';
import type {
  AdminService,
  GridService,
  JobService,
  SessionService,
  TupleSpaceService,
  WorkerService,
} from '@tuplet/proto/contract';

/** The methods of all services, and the one call that only Exchange has. */
export type MethodName =
  | keyof typeof TupleSpaceService.methods
  | keyof typeof WorkerService.methods
  | keyof typeof SessionService.methods
  | keyof typeof GridService.methods
  | keyof typeof JobService.methods
  | keyof typeof AdminService.methods
  | 'importTuples';

/**
 * A list of rights that the caller needs in the space of the request, or: `any` right in that
 * space, a valid `user`, an `observer` with the right to observe in at least one space, or an
 * `admin`.
 */
export type Rule = readonly Right[] | 'any' | 'user' | 'observer' | 'admin';

/** A method without a rule is a compile error. */
export const rules: Readonly<Record<MethodName, Rule>> = {
  // With `for_take`, it needs the right to take instead.
  read: ['read'],
  count: ['read'],
  aggregate: ['read'],
  get: ['read'],
  listWaitQueues: ['read'],
  // The names of workers also need `observe`.
  searchHistory: ['read'],
  removeHistory: ['read', 'take'],
  write: ['write'],
  // Quotas do not apply to imports.
  importTuples: 'admin',
  // New tuples need `write`, removals, cancels and claims need `take`, and other changes need both.
  // Checks need `read` or `take`.
  commit: 'any',
  flush: 'any',
  // A short lease removes a tuple, and ids can be guessed.
  renew: ['take', 'write'],
  take: ['take'],
  cancel: ['take'],
  changeJobs: ['take'],
  settle: ['take'],
  watchClaim: ['take'],
  // Results also need `write`.
  work: ['take'],
  setSchedule: ['read', 'take', 'write'],
  deleteSchedule: ['take'],
  // A change also needs `take` and `write`.
  define: 'any',
  listDefinitions: 'any',
  // A stream that begins with all tuples also needs `read`, and a list of tuples only that.
  notify: ['notify'],
  // A reader writes tuples, which its workers take.
  createReader: ['notify', 'take', 'write'],
  listReaders: ['notify'],
  removeReader: ['notify', 'take'],
  // Each call in the exchange is checked separately.
  exchange: 'user',
  openSession: 'user',
  keepSession: 'user',
  closeSession: 'user',
  acknowledge: 'user',
  describeSpace: 'any',
  createSpace: 'admin',
  // Lists only the spaces in which the user has a right.
  listSpaces: 'user',
  setSpaceQuotas: 'admin',
  dropSpace: 'admin',
  describeNode: 'observer',
  // Leaves out what the user has no right to see.
  describeCluster: 'observer',
  explainTake: 'admin',
  setNodeState: 'admin',
  setReplicaCount: 'admin',
  openPeerPort: 'admin',
  transferLeadership: 'admin',
  setLevel: 'admin',
  splitPartition: 'admin',
  acceptLoss: 'admin',
  describeAccess: 'admin',
  setAccess: 'admin',
  readGroup: 'admin',
  snapshotCluster: 'admin',
  readDiagnostics: 'admin',
};
