/** One process of a server with several: runs a node as its supervisor orders. */
import { resolve } from 'node:path';
import { exitCodes } from '../../base/exit-codes.ts';
import { mapGroup } from '../../core/cluster/placement-table.ts';
import type { Pages } from '../../edge/monitoring/http-port.ts';
import type { RunningNode } from '../../lifecycle/node.ts';
import { explainStart } from '../../lifecycle/start-failure.ts';
import { memoryTaken } from '../../node/system/memory-limit.ts';
import { StartError } from '../../node/system/start-error.ts';
import { clientPortFrom } from '../serve/client-port-options.ts';
import { messageOf, startWith, stop } from '../serve/run-node.ts';
import { openLog, RecentLog } from '../serve/server-log.ts';
import { whenOrphaned } from '../terminal/child-processes.ts';
import {
  type Order,
  type PageOrder,
  type Reloaded,
  type Report,
  reportMs,
  type Serving,
  type StartOrder,
} from './messages.ts';

/** Runs until the supervisor stops this process, or ends. */
export async function runNodeProcess(): Promise<void> {
  // The supervisor was killed. End in the same way, so that a new one finds the folders unlocked.
  whenOrphaned(() => process.kill(process.pid, 'SIGKILL'));
  // systemd can send signals to all processes. The supervisor passes on what it must.
  for (const signal of ['SIGINT', 'SIGHUP', 'SIGUSR2']) process.on(signal, () => undefined);
  const early: Order[] = [];
  let handle = (order: Order): void => void early.push(order);
  const start = await new Promise<StartOrder>((started) =>
    process.on('message', (order: Order) =>
      order.kind === 'start' ? started(order) : handle(order),
    ),
  );
  const { options } = start;
  const recent = new RecentLog();
  const logger = await openLog({ level: options.logLevel, format: options.logFormat, recent });
  logger.setBindings({ process: start.process });
  let settings: Reloaded = { ...options, configuration: start.configuration };
  let node: RunningNode | undefined;
  let othersBytes = 0;
  let pages: Pages = () => ({ status: 503, text: '[-]start failed: the node is still starting\n' });
  const reloads: (() => void)[] = [];
  const onReload = (run: () => void): void => void reloads.push(run);
  handle = (order) => {
    if (order.kind === 'memory') othersBytes = order.othersBytes;
    if (order.kind === 'page') void reportPage(pages, order);
    if (order.kind !== 'reload') return;
    settings = order;
    logger.level = order.logLevel;
    for (const reload of reloads) reload();
  };
  for (const order of early) handle(order);
  let isStopping = false;
  process.on('SIGTERM', (signal) => {
    if (!isStopping) void stop(node, logger, signal);
    isStopping = true;
  });
  const reportState = (): void =>
    report({ kind: 'state', usedBytes: memoryTaken().bytes, serving: node && servingOf(node) });
  setInterval(reportState, reportMs);
  const fail = (code: number, text: string, isRejected = false): void =>
    report({ kind: 'failed', code, text, isRejected }, () => process.exit(code));
  try {
    node = await startWith(options, {
      logger,
      recent,
      slow: () => settings.slow,
      configuration: () => Promise.resolve(settings.configuration),
      node: {
        ...clientPortFrom(options, onReload),
        cluster: {
          ...start.cluster,
          onReload,
          onExpelled: (text) => fail(exitCodes.permanent, text),
        },
        partitionsDefault: start.partitionsDefault,
        othersMemoryBytes: () => othersBytes,
        ...(start.listens['--listen-http'] !== undefined && {
          onPages: (own: Pages) => {
            pages = own;
          },
        }),
      },
    });
  } catch (error) {
    const { code, text } = explainStart(error, { ...start, dataDir: resolve(options.data) });
    fail(code, text, error instanceof StartError && error.reason === 'JOIN_REJECTED');
    return;
  }
  if (start.isLeaving) node.retire();
  // An earlier start with fewer processes may have begun to remove this one.
  else if (start.process > 1 && node.record?.state === 'draining')
    logger.warn(
      `this process is draining, and gets no partitions: to use it, run \`tuplet cluster undrain ${node.record.name}\`; to remove it, lower --processes`,
    );
  reportState();
}

function report(message: Report, then: () => void = () => undefined): void {
  // The callback also receives errors, which mean that the supervisor has ended.
  process.send?.(message, undefined, {}, then);
}

async function reportPage(pages: Pages, { id, path, query }: PageOrder): Promise<void> {
  try {
    report({ kind: 'page', id, page: await pages(path, new URLSearchParams(query)) });
  } catch (error) {
    report({
      kind: 'page',
      id,
      page: { status: 503, text: `[-]page failed: ${messageOf(error)}\n` },
    });
  }
}

function servingOf(node: RunningNode): Serving {
  const { address, isNew, wasRestored } = node;
  const mapPlacement = node.map.placement(mapGroup);
  const { name = '', machine = '', state = 'member' } = node.record ?? {};
  const blocker =
    state === 'draining'
      ? `${name} is draining: run \`tuplet cluster undrain ${name}\``
      : undefined;
  return { address, isNew, wasRestored, mapPlacement, name, machine, blocker };
}
