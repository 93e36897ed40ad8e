/** Starts a node in this process with the options of `tuplet serve`, and stops it. */
import { resolve } from 'node:path';
import type { Logger } from 'pino';
import { defined } from '../../base/defined.ts';
import { exitCodes } from '../../base/exit-codes.ts';
import type { NodeOptions, RunningNode } from '../../lifecycle/node.ts';
import { memoryBytesDefault } from '../../node/system/memory-limit.ts';
import { releaseFreedMemory } from '../../node/system/release-memory.ts';
import type { ServeOptions } from './serve-options.ts';
import { logFormatDefault, type RecentLog } from './server-log.ts';
import { startWatchdog } from './watchdog.ts';

interface NodeParts {
  readonly logger: Logger;
  readonly recent: RecentLog;
  /** The current value of `--slow`. */
  readonly slow: () => number;
  /** The output of `tuplet serve --check`. */
  readonly configuration: () => Promise<string>;
  /** The options that the caller has derived itself. */
  readonly node: NodeOptions;
}

/** Loads what only a server needs, so that the other commands start faster. */
export function loadNode(): Promise<
  [typeof import('../../lifecycle/node.ts'), typeof import('../backup/open-backup.ts')]
> {
  return Promise.all([import('../../lifecycle/node.ts'), import('../backup/open-backup.ts')]);
}

/** Resolves when the node accepts clients. Rejects like `startNode`, or with BackupError. */
export async function startWith(options: ServeOptions, parts: NodeParts): Promise<RunningNode> {
  // Without this, Node.js prints a warning that operators cannot fix: grpc-js uses IP addresses as
  // TLS server names.
  process.noDeprecation = true;
  // Otherwise, grpc-js prints headers that it cannot read, also those with a token. Any program that
  // reaches the port could fill the log.
  process.env['GRPC_VERBOSITY'] ??= 'NONE';
  // This comes first, because V8 rejects its caches of compiled code once a flag of the heap has changed.
  const [{ startNode }, { openBackup }] = await loadNode();
  let node: RunningNode | undefined;
  const { memoryBytes = memoryBytesDefault() } = options;
  releaseFreedMemory(memoryBytes, () => node?.dataBytes ?? 0, parts.node.othersMemoryBytes);
  const { listen, restore, advertise, listenHttp, partitions, replicas } = options;
  const backup = restore === undefined ? undefined : await openBackup(resolve(restore));
  node = await startNode({
    ...(parts.node.disk === undefined && { dataDir: resolve(options.data) }),
    listen,
    logger: parts.logger,
    // 0 turns the report off.
    slowMs: () => parts.slow() || Number.POSITIVE_INFINITY,
    diagnostics: async () => [
      { name: 'configuration.yaml', text: await parts.configuration() },
      { name: 'log.jsonl', text: parts.recent.text() },
    ],
    ...defined({
      restore: backup?.restore,
      advertise,
      listenHttp,
      partitions,
      spreadsKeys: options.spreadKeys,
      replicas,
      eventBytesMax: options.eventBytes,
      eventAgeMs: options.eventAge,
      eraseMs: options.eraseEvery,
      ignoreLongOutage: options.ignoreLongOutage,
      largeMemoryBytes: options.largeMemoryBytes,
      memoryBytesMax: options.memoryBytes,
    }),
    ...parts.node,
  });
  // Not earlier: if loading much data took too long, the node could never start.
  startWatchdog(options.logFormat ?? logFormatDefault(), (error) =>
    parts.logger.warn({ error }, 'the watchdog has failed: this node will not end if it hangs'),
  );
  return node;
}

/**
 * Stops the node and exits. A node that is still starting has acknowledged nothing, so it can exit
 * at once.
 */
export async function stop(
  node: RunningNode | undefined,
  logger: Logger,
  signal: string,
): Promise<void> {
  logger.info({ signal }, 'stopping');
  try {
    await node?.close();
    process.exit(exitCodes.ok);
  } catch (error) {
    logger.fatal({ error: messageOf(error) }, 'failed to stop cleanly');
    process.exit(exitCodes.failed);
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
