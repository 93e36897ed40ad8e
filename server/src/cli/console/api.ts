/** What the pages of `tuplet console` ask its server, and the answers. Only types. */
import type { EventKind, TupleState } from '@tuplet/client';
import type { PartitionTag } from '@tuplet/client/admin';
import type { RatedLoad } from '../cluster-status/rates.ts';
import type { FailureGroup, Filter } from '../jobs/failures.ts';
import type { Kind } from '../jobs/kinds.ts';
import type { JobPlace, ShownQueue } from '../jobs/wait-queues.ts';
import type { ShownCalls } from '../jobs/waiting-calls.ts';
import type { Cause, StuckWork } from '../jobs/why-jobs-wait.ts';
import type { ShownJob, ShownJobs, WantedJobs } from './history.ts';

/** The cluster at one moment. The server sends it every two seconds. */
export interface Sample {
  readonly isReadOnly: boolean;
  /** Whether the nodes have not answered yet. The rest is what was known before, or empty. */
  readonly isLoading: boolean;
  /** The cluster in one line. */
  readonly cluster: string;
  /** Problems and alarms, the most urgent first. */
  readonly problems: readonly { readonly message: string; readonly fix: string }[];
  readonly hints: readonly string[];
  readonly nodes: readonly ShownNode[];
  readonly partitions: readonly ShownPartition[];
  readonly spaces: readonly RatedLoad[];
  readonly kinds: readonly Kind[];
  readonly stuck: readonly StuckWork[];
  /** How many points the charts have had. When it grows, there are new ones. */
  readonly points: number;
  readonly waiting: readonly ShownCalls[];
}

/** A sample, or the reason why there is none. */
export type News = Sample | { readonly error: string };

/**
 * What happened in the last 15 minutes, while a page was open: a number for each of `times`. Null is
 * unknown.
 */
export interface Series {
  /** In Unix seconds. */
  readonly times: readonly number[];
  readonly writtenPerSecond: readonly (number | null)[];
  readonly takenPerSecond: readonly (number | null)[];
  readonly failedPerSecond: readonly (number | null)[];
  /** Number of ready jobs. */
  readonly ready: readonly number[];
  /** How long the oldest ready tuple had been waiting, in seconds. 0 if none was ready. */
  readonly oldest: readonly number[];
}

/** A node, or a machine with several. */
export interface ShownNode {
  readonly name: string;
  /** Number of nodes. */
  readonly nodes: number;
  readonly zone: string;
  /** For clients. Empty if unknown. */
  readonly address: string;
  /** Such as `member` or `member, disk full`. */
  readonly state: string;
  readonly isReachable: boolean;
  /** Why it must not be stopped now. Undefined if it can be stopped. */
  readonly blocker: string | undefined;
  /** 99% of its calls took at most this long, such as `4 ms`. */
  readonly calls: string;
  /** Half of its calls, and of other work, took at most this long. See `CallDurations`. */
  readonly medians: readonly {
    readonly kind: string;
    /** Such as `4 ms`, or `slow` if an alarm tells how long it takes. */
    readonly text: string;
    /** Whether it is much longer than on the other nodes. */
    readonly isSlow: boolean;
  }[];
  /** Number of partitions that it leads. */
  readonly leads: number;
  /** Number of partitions with a replica on it. */
  readonly partitions: number;
  readonly version: string;
  readonly uptimeMs: number | undefined;
  /** Used share of its limit, such as `42%`. */
  readonly memory: string;
  readonly disk: string;
  readonly alarms: readonly string[];
}

export interface ShownPartition {
  readonly partition: number;
  /**
   * What each of the shown nodes does for it. `lags`: its replica is silent, behind, or moving to or
   * from this node.
   */
  readonly nodes: readonly ('leads' | 'follows' | 'lags' | 'none')[];
  /** The same as a text. */
  readonly text: string;
  /** Its busiest and its largest tags. */
  readonly tags: readonly (PartitionTag & { readonly size: string })[];
}

/** Which events a page follows. */
export interface WantedEvents {
  readonly space: string;
  /** An empty template matches all tuples. */
  readonly template: string;
  /** Only those of this tuple. */
  readonly id?: number;
  /** `oldest`, or the position after which to continue. Default: only new ones. */
  readonly from?: string;
}

/** What has happened to a tuple. */
export interface ShownEvent {
  /** Unique among the events of a space. */
  readonly place: string;
  readonly kind: EventKind;
  /** In Unix ms. */
  readonly atMs: number | undefined;
  readonly id: number;
  readonly fields: readonly string[];
  /** See `ShownTuple`. */
  readonly template: string;
  /** The fields before a replacement. */
  readonly old: readonly string[] | undefined;
  /** Why a claim has failed. */
  readonly reason: string | undefined;
}

/** Events in the order in which they happened. The first message has none. */
export type EventNews =
  | {
      readonly events: readonly ShownEvent[];
      /** Number of earlier events that were left out, because there were too many at once. */
      readonly skipped: number;
    }
  | { readonly error: string };

/** A tuple and what is known about it. Times are in Unix ms. */
export interface ShownTuple {
  readonly id: number;
  readonly revision: number;
  readonly state: TupleState;
  /** Whether it is dead, or has failed and waits for its next attempt. */
  readonly canRetry: boolean;
  /** The fields as they are typed on the command line. */
  readonly fields: readonly string[];
  /** A template that finds the tuple again. It can also match others. */
  readonly template: string;
  readonly writtenMs: number | undefined;
  readonly expiresMs: number | undefined;
  /** When it becomes ready, or when its claim times out. */
  readonly dueMs: number | undefined;
  readonly claimedMs: number | undefined;
  /** The name of the worker that has claimed it, or else its session. */
  readonly worker: string | undefined;
  readonly errors: number;
  readonly crashes: number;
  /** The last reasons for failures, the oldest first. */
  readonly reasons: readonly string[];
  /** The names of its finished steps. */
  readonly steps: readonly string[];
  /** The names of the steps that have begun, but have no result. */
  readonly begunSteps: readonly string[];
  /** The tuple that its run began with, if a debounced put has replaced that. */
  readonly input: string | undefined;
  /** That it is ending, and why. */
  readonly ending: string | undefined;
  /** What it waits for without a worker. */
  readonly wait: string | undefined;
}

/** A ready tuple that does not match a template. */
export interface Miss extends ShownTuple {
  /** The positions of the fields that keep it out. */
  readonly differs: readonly number[];
  /** The same as a text. */
  readonly why: string;
}

export type Counts = Readonly<Record<TupleState, number>>;

/** A tuple in the version that the page has read. */
export type TupleVersion = Pick<ShownTuple, 'id' | 'revision' | 'state' | 'canRetry'>;

/** Which tuples a page lists. */
export interface Search extends Filter {
  readonly space: string;
  /** What the user has typed: a word, a number or a template. Empty: all tuples. */
  readonly q: string;
  readonly state?: TupleState | undefined;
  /** Leaves out the tuples that this would find as `q`, and those with it in their last reason. */
  readonly not?: string | undefined;
}

export type JobOrder = 'oldest' | 'newest' | 'failures';
/** `field` is a position. */
export type Order = JobOrder | { readonly field: number; readonly descending: boolean };

/** A tag with named fields. */
export interface Table {
  /** Its definition, as a command. */
  readonly command: string;
  /** The fields after the tag. */
  readonly columns: readonly {
    readonly name: string;
    /** Such as `int` or `free|sold`. */
    readonly type: string;
    readonly isNumber: boolean;
    readonly isKey: boolean;
  }[];
}

/** The first matches of a search. */
export interface Listed {
  /** What `q` means in this space. */
  readonly template: string;
  /** Set if all matches have the same tag, and it has named fields. */
  readonly table: Table | undefined;
  /** Up to 1,000. */
  readonly found: readonly TupleVersion[];
  /** The position of the first shown tuple in `found`. */
  readonly from: number;
  readonly shown: readonly ShownTuple[];
  /** The numbers of matches that are known from the same read. */
  readonly counts: Partial<Counts>;
  /** Set if only this many tuples were filtered or sorted. */
  readonly scanned: number | undefined;
}

/** Tuples to change: some of them, or all matches. */
export type Selection =
  | { readonly tuples: readonly TupleVersion[] }
  | {
      readonly search: Search;
      /** The number that the page has shown. More tuples can match by now. */
      readonly max?: number;
    };

/** What a user can run to do the same as the page. */
export interface Code {
  readonly name: 'Find' | 'Retry' | 'Cancel' | 'Delete';
  /** For a POSIX shell. */
  readonly command: string;
  /** For TypeScript and JavaScript. */
  readonly program: string;
}

/** What a call has found in all spaces. */
export interface Everywhere<Found> {
  readonly found: readonly Found[];
  /** The spaces that were not searched, because they cannot be read or there are too many. */
  readonly skipped: readonly string[];
}

/** The finished jobs that a search in all spaces has found. */
export interface EndedJobs extends Everywhere<ShownJob> {
  /** The spaces in which the search stopped before its end, because of its time limit or many matches. */
  readonly unfinished: readonly string[];
}

/** What the field for a template completes. */
export interface Known {
  /** The tags of the space, each with the matchers of the other fields, such as `['job', '?int']`. */
  readonly shapes: readonly (readonly string[])[];
  /** The names of the types, such as `int`. */
  readonly kinds: readonly string[];
}

export interface ShownSchedule {
  readonly name: string;
  readonly when: string;
  readonly tuple: string;
  /** In Unix ms. Undefined if the schedule is paused or has stopped. */
  readonly nextMs: number | undefined;
  /** Why it has stopped. */
  readonly error: string | undefined;
}

/** Why a job does not run. */
interface Reasons {
  /** For a ready job. */
  readonly cause: Cause | undefined;
  /** For a waiting job. */
  readonly place: JobPlace | undefined;
}

/** The calls. An empty template matches all tuples. */
export interface ConsoleCalls {
  /** Shows up to `max` matches, from position `from`. If it is too high, the last page. */
  tuples(args: {
    readonly search: Search;
    readonly order: Order;
    readonly from: number;
    readonly max: number;
    /** Only the oldest match, because the first search for a field can take a while. */
    readonly isFirst?: boolean;
  }): Promise<Listed>;
  /** The number of all matches by state. */
  counts(args: { readonly space: string; readonly template: string }): Promise<Counts>;
  known(args: { readonly space: string }): Promise<Known>;
  /** Converts a word or a number to a template for this space. */
  templateOf(args: { readonly space: string; readonly text: string }): Promise<string>;
  /** The first matches in each space. `space` is searched in any case. */
  search(args: Pick<Search, 'space' | 'q'>): Promise<
    Everywhere<{
      readonly space: string;
      readonly shown: readonly ShownTuple[];
      readonly isAll: boolean;
    }>
  >;
  /** Like `search`, but for jobs that are gone. Those with a field equal to `q` come first, then the newest. */
  ended(args: Pick<Search, 'space' | 'q'>): Promise<EndedJobs>;
  /** The failed jobs of each space, by cause. `todayMs`: when the day began in the browser. */
  failures(args: Pick<Search, 'space' | 'since' | 'from'> & { readonly todayMs: number }): Promise<
    Everywhere<{
      readonly space: string;
      readonly groups: readonly FailureGroup[];
      readonly isAll: boolean;
    }>
  >;
  /** All fields and reasons of a tuple, and why it waits. Null if it is gone. */
  tuple(args: {
    readonly space: string;
    readonly id: number;
  }): Promise<(ShownTuple & Pick<Listed, 'table'> & Reasons) | null>;
  /** The things that jobs and transactions wait for. */
  waitQueues(args: { readonly space: string; readonly template: string }): Promise<{
    readonly queues: readonly ShownQueue[];
    readonly isTruncated: boolean;
  }>;
  /** The number of matches by state, and the ready tuples that come closest to the template. */
  explain(args: {
    readonly space: string;
    readonly template: string;
  }): Promise<{ readonly counts: Counts; readonly misses: readonly Miss[] }>;
  /** The series for the charts of a space, or of all. `trends`: ready tuples of each space, in fewer points. */
  series(args: { readonly space: string | undefined }): Promise<{
    readonly series: Series;
    readonly trends: Readonly<Record<string, readonly number[]>>;
  }>;
  /** Returns code for all matches, or only for those with these ids. */
  code(args: { readonly search: Search; readonly ids?: readonly number[] }): Promise<{
    /** The number of tuples that the code finds now. It can also match similar ones. */
    readonly matches: number;
    readonly codes: readonly Code[];
  }>;
  /** Searches the history of a space. Null if it has none. */
  finished(args: WantedJobs): Promise<ShownJobs | null>;
  schedules(args: { readonly space: string }): Promise<readonly ShownSchedule[]>;
  /** Retries, cancels or deletes tuples, and returns how many. */
  change(args: {
    readonly space: string;
    readonly action: 'redrive' | 'cancel' | 'delete';
    readonly selection: Selection;
    readonly reason?: string;
  }): Promise<number>;
  /** Returns what was done, or the tuple that was written. */
  changeSchedule(args: {
    readonly space: string;
    readonly name: string;
    readonly action: 'run' | 'pause' | 'resume';
  }): Promise<string | Pick<ShownTuple, 'id' | 'template'>>;
}

/** The calls of a console whose users log in. */
export interface LoginCalls {
  /** Rejects if the cluster does not accept the token. */
  login(args: { readonly token: string }): Promise<null>;
  logout(args: Readonly<Record<string, never>>): Promise<null>;
}
