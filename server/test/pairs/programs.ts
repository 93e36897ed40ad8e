/** Random programs: the settings of a space, and operations that run one after the other. */
import * as fc from 'fast-check';

/** After each operation, the server's clock advances by this many ms. */
export const tickMs = 10_000;
/** Each kind of timer ends in another second of a tick, so the order of their effects is certain. */
export const times = {
  delayMs: 21_000,
  retryMs: 22_000,
  sleepMs: 23_000,
  waitMs: 64_000,
  deadlineMs: 85_000,
  periodMs: 46_000,
  claimMs: 77_000,
  maxDelayMs: 38_000,
  leaseMs: 99_000,
} as const;
/** A job is exhausted after this many errors, or this many crashes. */
export const failuresMax = 2;
/** The limits of a definition allow this many jobs, at once or in a period. */
export const takesMax = { perKey: 2, total: 3 } as const;
/** The shares of the tenants, if a definition has weights. */
export const weights: Readonly<Record<string, number>> = { ann: 2 };

export interface Program {
  readonly settings: Settings;
  readonly operations: readonly Operation[];
}

export type Scope = keyof typeof takesMax;

/** The options of the definition that change while a program runs. */
export interface Options {
  readonly isOrdered: boolean;
  readonly fairness: 'none' | 'equal' | 'weighted';
  readonly hasPriority: boolean;
  readonly concurrency: readonly Scope[];
}

export interface Settings extends Options {
  /** The key of a job is its tenant. A unique key also has the page. */
  readonly isUnique: boolean;
  readonly rate: readonly Scope[];
  readonly isTogether: boolean;
}

/** The contents of a job, and how it is written. */
export interface Version {
  readonly tenant: string;
  readonly page: number;
  readonly isUrgent: boolean;
  readonly priority: number;
  readonly isLarge: boolean;
  readonly isDelayed: boolean;
  readonly hasLease: boolean;
  /** Only for a put. */
  readonly debounces: 'no' | 'yes' | 'withMaxDelay';
}

export interface WorkerSettings {
  /** 1: a worker without batches. */
  readonly batch: number;
  readonly prefersUrgent: boolean;
  readonly hasOnDead: boolean;
  readonly hasDeadline: boolean;
  readonly hasTimeout: boolean;
}

/** `takeSignal` waits in the transaction that completes the job. */
export type Wait = 'sleep' | 'waitForOne' | 'waitForTwo' | 'takeSignal';
/** How a handler ends. If an earlier attempt has finished the wait, the handler completes its job. */
export type Outcome = 'complete' | 'completeAndPay' | 'retry' | 'giveUp' | Wait;

/** A transaction that commits, perhaps during a backup, or one that must fail. */
export type Transacting = 'transact' | 'backUp' | 'overdraw' | 'exceedQuota' | 'exceedMemory';

/** Changes of a job with a unique key. `cancelAndWrite` is one transaction. */
type ByKey = 'put' | 'putAndPay' | 'deleteKey' | 'cancelAndWrite';

/** `at` picks one of the running handlers, or one of the jobs. */
export type Operation =
  | { readonly kind: 'write' | ByKey; readonly version: Version }
  | { readonly kind: 'update'; readonly at: number; readonly version: Version }
  | { readonly kind: 'define'; readonly options: Options }
  | { readonly kind: 'claim'; readonly worker: WorkerSettings }
  | { readonly kind: 'step' | 'pay' | 'signal' | 'redrive' | Transacting; readonly at: number }
  | { readonly kind: 'finish'; readonly at: number; readonly outcome: Outcome }
  | {
      readonly kind: 'cancel' | 'cancelAndPay' | 'delete';
      readonly at: number;
      readonly byId: boolean;
    }
  | { readonly kind: 'killWorkers' | 'restartServer' | 'split' };

const { constantFrom: oneOf, record } = fc;
const flag = fc.boolean();
const rarely = oneOf(false, false, true);
const at = fc.nat(11);
const outcome = oneOf(
  'complete',
  'completeAndPay',
  'retry',
  'retry',
  'giveUp',
  'sleep',
  'waitForOne',
  'waitForTwo',
  'takeSignal',
);

const limited = oneOf<Scope[]>(['perKey'], ['total'], ['perKey', 'total']);
const unlimited = oneOf<Scope[]>([]);

const options = {
  isOrdered: rarely,
  fairness: oneOf('none', 'equal', 'weighted'),
  hasPriority: flag,
  concurrency: fc.oneof(unlimited, limited, limited),
};

const version = record({
  tenant: oneOf('ann', 'bob'),
  page: oneOf(1, 2),
  isUrgent: flag,
  priority: oneOf(-1, 0, 0, 5),
  isLarge: flag,
  isDelayed: rarely,
  hasLease: rarely,
  debounces: oneOf('no', 'no', 'yes', 'withMaxDelay'),
});

const worker = record({
  batch: oneOf(1, 1, 3, 5),
  prefersUrgent: flag,
  hasOnDead: oneOf(false, true, true),
  hasDeadline: rarely,
  hasTimeout: rarely,
});

const operation: fc.Arbitrary<Operation> = fc.oneof(
  { weight: 14, arbitrary: record({ kind: oneOf('write'), version }) },
  {
    weight: 8,
    arbitrary: record({
      kind: oneOf('put', 'put', 'putAndPay', 'putAndPay', 'deleteKey', 'cancelAndWrite'),
      version,
    }),
  },
  { weight: 3, arbitrary: record({ kind: oneOf('update'), at, version }) },
  { weight: 1, arbitrary: record({ kind: oneOf('define'), options: record(options) }) },
  { weight: 14, arbitrary: record({ kind: oneOf('claim'), worker }) },
  { weight: 8, arbitrary: record({ kind: oneOf('step', 'step', 'pay'), at }) },
  { weight: 12, arbitrary: record({ kind: oneOf('finish'), at, outcome }) },
  { weight: 4, arbitrary: record({ kind: oneOf('signal'), at }) },
  {
    weight: 7,
    arbitrary: record({ kind: oneOf('transact', 'transact', 'overdraw', 'redrive'), at }),
  },
  { weight: 5, arbitrary: record({ kind: oneOf('backUp', 'exceedQuota', 'exceedMemory'), at }) },
  {
    weight: 5,
    arbitrary: record({
      kind: oneOf('cancel', 'cancel', 'cancelAndPay', 'cancelAndPay', 'delete'),
      at,
      byId: flag,
    }),
  },
  {
    weight: 4,
    arbitrary: record({ kind: oneOf('killWorkers', 'killWorkers', 'restartServer', 'split') }),
  },
);

export const programs: fc.Arbitrary<Program> = record({
  settings: record({
    ...options,
    isUnique: flag,
    rate: fc.oneof(unlimited, limited),
    isTogether: flag,
  }),
  operations: fc.array(operation, { maxLength: 120, size: 'max' }),
});

/** A failed condition and a backup meet in one job. Random programs need twice as long for this pair as for all others. */
export const rarestPair: Program = {
  settings: {
    isOrdered: false,
    fairness: 'none',
    hasPriority: false,
    concurrency: [],
    isUnique: false,
    rate: [],
    isTogether: false,
  },
  operations: [
    {
      kind: 'write',
      version: {
        tenant: 'ann',
        page: 1,
        isUrgent: false,
        priority: 0,
        isLarge: true,
        isDelayed: false,
        hasLease: false,
        debounces: 'no',
      },
    },
    { kind: 'overdraw', at: 0 },
    { kind: 'backUp', at: 0 },
  ],
};
