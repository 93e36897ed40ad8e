/** What the page and its processes tell each other. Each process is a Web Worker. */

/** The host names of the nodes. */
export const nodeNames: readonly string[] = ['node-1', 'node-2', 'node-3'];

/** The file name of the visitor's program in stack traces. */
export const programFile = 'program.js';

/** A change of a file. A number instead of bytes stands for so many zeros. */
export type FileChange =
  | { readonly kind: 'write'; readonly offset: number; readonly bytes: Uint8Array | number }
  | { readonly kind: 'truncate'; readonly size: number };

/** The files of a node by name, each as the list of its changes. */
export type Files = Map<string, FileChange[]>;

export type DiskChange =
  | { readonly kind: 'append'; readonly name: string; readonly changes: readonly FileChange[] }
  | { readonly kind: 'rename'; readonly name: string; readonly to: string }
  | { readonly kind: 'remove'; readonly name: string };

/** A request for a connection. The port leads to the caller. */
export interface Dial {
  readonly kind: 'dial';
  readonly from: string;
  readonly host: string;
  readonly port: number;
  readonly wire: MessagePort;
}

/** The first message to a process says what it is. */
export type Role =
  | { readonly kind: 'node'; readonly name: string; readonly files: Files }
  | { readonly kind: 'program'; readonly name: string; readonly code: string }
  | { readonly kind: 'watcher'; readonly name: string };

export type ToProcess =
  | Role
  | Dial
  | { readonly kind: 'killed'; readonly name: string }
  /** Answers the oldest `store`. */
  | { readonly kind: 'stored' };

export type ToPage =
  | Dial
  | { readonly kind: 'store'; readonly change: DiskChange }
  | { readonly kind: 'serving' }
  | { readonly kind: 'print'; readonly text: string; readonly isWarning: boolean }
  | { readonly kind: 'ended' }
  | { readonly kind: 'failed'; readonly text: string; readonly line: number | undefined }
  | { readonly kind: 'tuples'; readonly tuples: Tuples }
  /** For each partition, from 1, the name of its leader. Empty if it has none. */
  | { readonly kind: 'leaders'; readonly leaders: readonly string[] };

export type Stage = 'waiting' | 'working' | 'done' | 'dead';

/** The tuples with the same first field in one space. */
export interface Tag extends Record<Stage, number> {
  readonly name: string;
  written: number;
  /** The partition of the newest one. */
  partition: number;
}

export interface ShownTuple {
  readonly key: string;
  readonly text: string;
  /** Why it is in its stage, if that is not obvious: `delayed`, `expired`. */
  readonly note: string;
}

export interface Tuples {
  readonly tags: readonly Tag[];
  /** A few tuples of each stage. */
  readonly stages: Readonly<Record<Stage, readonly ShownTuple[]>>;
}
