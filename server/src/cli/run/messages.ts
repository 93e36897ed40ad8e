/** What `tuplet run` and its processes tell each other. */

/** After this many ms, the start of a file or a unit has failed. Long enough to load a large model. */
export const startMsMax = 300_000;

/** What a process must do. It gets this as JSON in its first argument. */
export interface Assignment {
  /** `check`: load the units and describe their workers, but take no job. `work`: run them. */
  readonly task: 'check' | 'work';
  /** Absolute path without symbolic links. */
  readonly file: string;
  /** Names of exported functions. Empty: all. */
  readonly units: readonly string[];
  readonly exposeToken: boolean;
  /** Time between two reports of the load, in ms. */
  readonly intervalMs: number;
  /** How long handlers can continue after `tuplet run` was killed, in ms. */
  readonly stopTimeoutMs: number;
  /** Whether to report the source files. */
  readonly isWatched: boolean;
}

/** A worker that a unit starts. */
export interface WorkerInfo {
  readonly space: string;
  /** Encoded, in base64, because the classes of the SDK differ between the processes. */
  readonly template: string;
  /** How many jobs it can have at the same time. */
  readonly slots: number;
  /** Its option `stallTimeoutMs`, or 0. */
  readonly stallMs: number;
}

/** An exported function and its workers. */
export interface UnitInfo {
  readonly name: string;
  readonly workers: readonly WorkerInfo[];
}

/** The work of a process since its last report. */
export interface Load {
  /** The share of the slots that were in use, from 0 to 1. */
  readonly load: number;
  /** For each worker, the number of jobs whose handlers have ended. */
  readonly done: readonly number[];
}

/** From a process to `tuplet run`. */
export type Report =
  | { readonly kind: 'started'; readonly units: readonly UnitInfo[] }
  | ({ readonly kind: 'load'; readonly memoryBytes: number } & Load)
  | { readonly kind: 'source'; readonly path: string }
  | { readonly kind: 'failed'; readonly reason: string };

/** From `tuplet run` to a process. `finish`: wait for the handlers. `abandon`: return their jobs. */
export type Order = 'finish' | 'abandon';

/** Units can send and receive messages of their own, so ours are marked. */
export interface Marked<Content> {
  readonly tuplet?: Content;
}
