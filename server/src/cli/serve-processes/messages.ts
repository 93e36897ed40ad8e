/** The messages between the supervisor of a server and its processes. */
import type { Page } from '../../edge/monitoring/http-port.ts';
import type { StartPlace } from '../../lifecycle/start-failure.ts';
import type { GroupPlacement } from '../../schema/gen/map.ts';
import type { FirstNames, ProcessOptions } from './plan.ts';

/** How often a process reports to its supervisor, in ms. */
export const reportMs = 500;

/** The first message to a process. */
export interface StartOrder extends ProcessOptions {
  readonly kind: 'start';
  readonly process: number;
  readonly listens: StartPlace['listens'];
  /** The output of `tuplet serve --check`, for `tuplet support`. */
  readonly configuration: string;
  /** Whether the node must move its replicas away and leave the cluster. */
  readonly isLeaving: boolean;
}

/** The settings that can change while a server runs. */
export interface Reloaded {
  readonly logLevel: string;
  readonly slow: number;
  readonly configuration: string;
}

/** Asks for a page of the HTTP port. */
export interface PageOrder {
  readonly kind: 'page';
  readonly id: number;
  readonly path: string;
  readonly query: string;
}

export type Order =
  | StartOrder
  | ({ readonly kind: 'reload' } & Reloaded)
  /** The memory that all other processes use. */
  | { readonly kind: 'memory'; readonly othersBytes: number }
  | PageOrder;

/** What a process that accepts clients knows about its node. */
export interface Serving extends FirstNames {
  readonly address: string;
  readonly isNew: boolean;
  readonly wasRestored: boolean;
  /** See RunningNode. */
  readonly mapPlacement: GroupPlacement | undefined;
  /** Why no process can join this node's machine until an operator acts. */
  readonly blocker: string | undefined;
}

/** Why a process has ended, and the exit code that says whether a restart can help. */
export interface ProcessEnd {
  readonly code: number;
  readonly text: string;
  /** Whether the cluster has rejected it as a new node. */
  readonly isRejected?: boolean;
}

export type Report =
  | { readonly kind: 'state'; readonly usedBytes: number; readonly serving: Serving | undefined }
  /** The last message of a process that cannot start or continue. */
  | ({ readonly kind: 'failed' } & ProcessEnd)
  | { readonly kind: 'page'; readonly id: number; readonly page: Page };
