/** The options of `tuplet serve`, after they were parsed. */
import type { ClientPortFlags } from './client-port-options.ts';
import type { ClusterFlags } from './cluster-options.ts';
import type { LogFormat } from './server-log.ts';

/** Minimum memory limit of a node, in bytes. An empty node needs about this much. */
export const memoryBytesMin = 100_000_000;

export interface ServeOptions extends ClusterFlags, ClientPortFlags {
  readonly data: string;
  readonly listen: string;
  readonly processes?: number | 'auto';
  readonly processPorts?: number;
  readonly partitions?: number;
  readonly spreadKeys?: boolean;
  readonly restore?: string;
  readonly eventBytes?: number;
  readonly eventAge?: number;
  readonly eraseEvery?: number;
  readonly ignoreLongOutage?: boolean;
  readonly largeMemoryBytes?: number;
  readonly memoryBytes?: number;
  readonly listenHttp?: string;
  readonly logLevel: string;
  readonly logFormat?: LogFormat;
  readonly slow: number;
  readonly check?: boolean;
}
