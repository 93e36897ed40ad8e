/** Starts, restarts and stops the processes of a server. DESIGN.md explains the rules. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import type { Logger } from 'pino';
import { addressOf } from '../../base/address.ts';
import { present } from '../../base/assert.ts';
import { defined } from '../../base/defined.ts';
import { exitCodes } from '../../base/exit-codes.ts';
import { OperatorPort } from '../../edge/monitoring/http-port.ts';
import { checkFolderFormat } from '../../lifecycle/folder-format.ts';
import {
  deleteFolder,
  deleteTrash,
  deleteUnusedFolder,
  folderOf,
  hasNode,
  identityIn,
  isNew,
  otherProcessesIn,
  wasRemoved,
} from '../../lifecycle/process-folders.ts';
import { listenEntries } from '../../lifecycle/start-failure.ts';
import { checkAddresses } from '../../node/system/check-addresses.ts';
import { checkFolder } from '../../node/system/check-folder.ts';
import { hostClock } from '../../node/system/clock.ts';
import { HostDisk } from '../../node/system/disk.ts';
import type { PinnedFolder } from '../../node/system/pinned-folder.ts';
import { StartError } from '../../node/system/start-error.ts';
import { RestartBackoff } from '../terminal/child-processes.ts';
import { pause } from '../terminal/pause.ts';
import { joinedPage } from './joined-health-and-metrics.ts';
import type { ProcessEnd, Reloaded, Serving } from './messages.ts';
import { listensOf, optionsOf, type ProcessPlan } from './plan.ts';
import { Supervised } from './supervised.ts';

/** The pause before a restart begins with the first value and doubles up to the second, in ms. */
const restartPauseMs = { min: 100, max: 10_000 };
/** Processes that have not stopped after this time are killed, in ms. Servers stop within 20 s. */
const stopMsMax = 19_000;
/**
 * The folder of a removed node is deleted this long after process 1 has learned of the removal, in ms.
 * By then process 1 has saved it, and can start without that folder.
 */
const deleteAfterMs = 3_000;
/** Maximum length of a Unix socket's folder, in bytes. macOS allows 103 for the whole path. */
const socketFolderBytesMax = 100;

/** The usual advice, to start with an empty folder, would delete the only copy of all tuples. */
const firstRemoved =
  'its node was removed, and the server cannot run without it; the other processes have all tuples: save them with `tuplet backup --from-folder`, and start with --restore and another --data';

/** The place of one process, over all its restarts. */
interface ProcessSlot {
  readonly process: number;
  running: Supervised | undefined;
  /** Whether the process is new, and waits until it can join. */
  isWaiting: boolean;
  restarts: number;
  /** Where it has accepted clients. A port that the system has chosen must stay after a restart. */
  address: string | undefined;
}

export interface SupervisorOptions {
  readonly plan: ProcessPlan;
  readonly logger: Logger;
  readonly settings: Reloaded;
  /** Called once, when all processes accept clients. */
  readonly onServing: (first: Serving) => void;
}

export class ServerSupervisor {
  readonly #options: SupervisorOptions;
  readonly #slots = new Set<ProcessSlot>();
  readonly #stopping = new AbortController();
  /** Called at each report of a process, and at the stop. */
  readonly #watchers = new Set<() => void>();
  #settings: Reloaded;
  /** The data folder, from the start of `run`. */
  #pinned: PinnedFolder | undefined;
  #socketFolder = '';
  #hasServed = false;
  #failure: ProcessEnd | undefined;

  constructor(options: SupervisorOptions) {
    this.#options = options;
    this.#settings = options.settings;
  }

  /**
   * Runs the server until all its processes have ended. Resolves with the reason if it has failed.
   * Rejects like `startNode` if it cannot start any process.
   */
  async run(): Promise<ProcessEnd | undefined> {
    const { plan, logger } = this.#options;
    const { dataDir, options, cluster, processes } = plan;
    await checkAddresses(listenEntries(listensOf(plan)).map(([, address]) => addressOf(address)));
    this.#pinned = await checkData(dataDir);
    for (const process of processes) {
      const isWaiting = isNew(dataDir, process);
      this.#slots.add({ process, running: undefined, isWaiting, restarts: 0, address: undefined });
    }
    if (cluster === undefined) this.#socketFolder = makeSocketFolder(dataDir);
    const port =
      options.listenHttp === undefined ? undefined : await this.#listen(options.listenHttp);
    const http = port?.address;
    if (http !== undefined) logger.info({ http }, `health checks and metrics at http://${http}`);
    logger.info(`starting ${processes.length} processes`);
    await Promise.all([...this.#slots].map((slot) => this.#keep(slot)));
    await port?.close();
    if (cluster === undefined) deleteSocketFolder(this.#data, this.#socketFolder);
    return this.#failure;
  }

  get #data(): PinnedFolder {
    return present(this.#pinned, 'the server must run');
  }

  /** Whether all processes have accepted clients at some time. */
  get hasServed(): boolean {
    return this.#hasServed;
  }

  /** Stops all processes. `run` then resolves. */
  stop(): void {
    if (this.#stopping.signal.aborted) return;
    this.#stopping.abort();
    for (const watch of [...this.#watchers]) watch();
    for (const { running } of this.#slots) running?.child.stop(stopMsMax);
  }

  /** Passes on changed settings, and makes all processes reload their certificates. */
  reload(settings: Reloaded = this.#settings): void {
    this.#settings = settings;
    for (const { running } of this.#slots) running?.child.send({ ...settings, kind: 'reload' });
  }

  #listen(address: string): Promise<OperatorPort> {
    return OperatorPort.open(address, hostClock, (path, query) => {
      const paged = this.#begun().map(({ process, restarts, running }) => ({
        process,
        restarts,
        page: async (...request: [string, string]) => await running?.page(...request),
      }));
      return joinedPage(paged, path, query);
    });
  }

  /** The slots that the server needs to be ready. New ones do not count while they cannot join. */
  #begun(): readonly ProcessSlot[] {
    const isHindered = this.#hasServed || this.#first()?.blocker !== undefined;
    return [...this.#slots].filter(({ isWaiting }) => !(isWaiting && isHindered));
  }

  #first(): Serving | undefined {
    const [first] = this.#slots;
    return first?.running?.serving;
  }

  /** Keeps one process running until the server stops, or until its data has moved to the others. */
  async #keep(slot: ProcessSlot): Promise<void> {
    const { plan, logger } = this.#options;
    const { signal } = this.#stopping;
    const { process } = slot;
    const backoff = new RestartBackoff(restartPauseMs.min, restartPauseMs.max);
    for (;;) {
      slot.isWaiting = isNew(plan.dataDir, process);
      if (slot.isWaiting) await this.#canJoin(process);
      if (signal.aborted || !this.#isInPlace()) return;
      const beganMs = performance.now();
      const end = await this.#live(slot);
      if (!this.#isInPlace()) return;
      const isFirstRemoved =
        process === 1 && plan.cluster === undefined && wasRemoved(plan.dataDir);
      const text = `process ${process}: ${isFirstRemoved ? firstRemoved : end.text}`;
      if (process > 1 && wasRemoved(folderOf(plan.dataDir, process))) {
        slot.isWaiting = true;
        this.#poll();
        logger.info(`process ${process} has left the cluster: waiting until process 1 confirms it`);
        await this.#canDelete(process);
        if (signal.aborted) return;
        logger.info(`deleting the folder of process ${process}`);
        if (!(await this.#delete(process, deleteFolder)) || process > plan.count) break;
      } else if (process > 1 && end.isRejected === true) {
        // The folder would make each later start try again, also one with fewer processes.
        await this.#delete(process, deleteUnusedFolder);
        logger.error(`continuing without ${text}`);
        break;
      } else if (signal.aborted) {
        if (end.code !== exitCodes.ok) this.#fail({ code: end.code, text });
      } else if (
        end.code === exitCodes.permanent ||
        (!this.#hasServed && end.code !== exitCodes.ok)
      )
        this.#fail({ code: end.code, text });
      else {
        await pause(backoff.failed(performance.now() - beganMs), signal);
        // systemd stops all processes at once, so the signal for this one can still be on its way.
        if (signal.aborted) return;
        logger.error(`restarting ${text}`);
        slot.restarts += 1;
      }
    }
    this.#slots.delete(slot);
    this.#poll();
  }

  /** Stops the server if its folder was replaced. A process that starts then would use other data than the rest. */
  #isInPlace(): boolean {
    try {
      this.#data.check();
      return true;
    } catch (error) {
      this.#fail({ code: exitCodes.permanent, text: (error as Error).message });
      return false;
    }
  }

  /**
   * Resolves when process 1 has saved the removal of a process's node, or when the server stops. A
   * process 1 that runs also proves that no other server uses the data folder.
   */
  async #canDelete(process: number): Promise<void> {
    const { signal } = this.#stopping;
    const [first] = this.#slots;
    const node = identityIn(folderOf(this.#options.plan.dataDir, process)).joined?.node;
    while (!signal.aborted) {
      await this.#until(() => hasLeft(node, this.#first()?.mapPlacement));
      const witness = first?.running;
      await pause(deleteAfterMs, signal);
      if (witness !== undefined && first?.running === witness) return;
    }
  }

  async #delete(process: number, remove: typeof deleteFolder): Promise<boolean> {
    const { plan, logger } = this.#options;
    try {
      await remove(this.#data, process);
      return true;
    } catch (error) {
      logger.error({ error }, `cannot delete ${folderOf(plan.dataDir, process)}`);
      return false;
    }
  }

  /**
   * Resolves when a new process can join the machine of process 1, or when the server stops. They
   * join one after the other, because two new nodes would first reject each other as unknown.
   */
  #canJoin(process: number): Promise<void> {
    let told: string | undefined;
    return this.#until(() => {
      const { machine = '', blocker } = this.#first() ?? {};
      if (process === this.#options.plan.count && blocker !== undefined && blocker !== told)
        this.#options.logger.warn(`cannot start more processes, because ${blocker}`);
      told = blocker ?? told;
      const isNext = [...this.#slots].every(
        (slot) => slot.process >= process || slot.running?.serving !== undefined,
      );
      return isNext && machine !== '' && blocker === undefined;
    });
  }

  /** Resolves when the reports of the processes make a condition true, or when the server stops. */
  #until(isTrue: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      const watch = (): void => {
        if (!isTrue() && !this.#stopping.signal.aborted) return;
        this.#watchers.delete(watch);
        resolve();
      };
      this.#watchers.add(watch);
      watch();
    });
  }

  /** Starts a process, and resolves when it has ended. */
  async #live(slot: ProcessSlot): Promise<ProcessEnd> {
    const { plan } = this.#options;
    const { process } = slot;
    const { logLevel, slow, configuration } = this.#settings;
    const known = { socketFolder: this.#socketFolder, ...defined({ first: this.#first() }) };
    const { options: all, ...others } = optionsOf(plan, process, known);
    // After the restore, the operator can delete the backup.
    const { restore: _, ...restored } = all;
    const options = this.#hasServed ? restored : all;
    const running = new Supervised(
      {
        ...others,
        kind: 'start',
        process,
        options: { ...options, logLevel, slow, listen: slot.address ?? options.listen },
        listens: listensOf(plan, [process]),
        configuration,
        isLeaving: process > plan.count,
      },
      () => {
        slot.address ??= running.serving?.address;
        let othersBytes = -running.usedBytes;
        for (const each of this.#slots) othersBytes += each.running?.usedBytes ?? 0;
        running.child.send({ kind: 'memory', othersBytes });
        this.#poll();
      },
    );
    slot.running = running;
    slot.isWaiting = false;
    const end = await running.ended;
    slot.running = undefined;
    return end;
  }

  #poll(): void {
    for (const watch of [...this.#watchers]) watch();
    const first = this.#first();
    if (this.#hasServed || first === undefined || this.#stopping.signal.aborted) return;
    const { plan, logger } = this.#options;
    const { count } = plan;
    const needed = this.#begun().filter(({ process }) => process <= count);
    if (needed.some(({ running }) => running?.serving === undefined)) return;
    this.#hasServed = true;
    this.#options.onServing(first);
    deleteTrash(this.#data, this.#socketFolder).catch((error) =>
      logger.error({ error }, 'cannot delete an old folder'),
    );
  }

  #fail(failure: ProcessEnd): void {
    this.#failure ??= failure;
    this.stop();
  }
}

/** Creates the data folder, and checks it. Rejects with StartError, FormatError or DiskError. */
async function checkData(dataDir: string): Promise<PinnedFolder> {
  const disk = await HostDisk.open(dataDir);
  await checkFolderFormat(disk);
  const [additional] = otherProcessesIn(dataDir);
  // Without its data, process 1 could bootstrap a new cluster.
  if (additional !== undefined && !hasNode(dataDir))
    throw new StartError(
      'PROCESS_MISSING',
      `it has the data of process ${additional}, but not that of process 1`,
    );
  await checkFolder(dataDir);
  return disk.root;
}

/**
 * Creates a folder for the sockets between the processes. Only this user can enter it. Each start has another name, so
 * that the processes of two servers never meet, not even if one gets a copy of the other's data folder.
 */
function makeSocketFolder(dataDir: string): string {
  // The system would cut a longer path, and could create the socket outside of the folder.
  const fits = (prefix: string): boolean =>
    Buffer.byteLength(`${prefix}XXXXXX`) <= socketFolderBytesMax;
  const prefixes = [join(dataDir, '.sockets-'), join(tmpdir(), 'tuplet-')];
  return mkdtempSync(prefixes.find(fits) ?? '/tmp/tuplet-');
}

function deleteSocketFolder(data: PinnedFolder, folder: string): void {
  try {
    const path = dirname(folder) === data.path ? data.reach(basename(folder)) : folder;
    rmSync(path, { recursive: true, force: true });
  } catch {
    // The data folder was replaced. Its next server deletes the sockets.
  }
}

/** Whether a node has joined the cluster, and no longer has a replica of the map. */
function hasLeft(node: number | undefined, placement: Serving['mapPlacement']): boolean {
  if (node === undefined || placement === undefined) return false;
  return node < placement.nextReplica && placement.replicas.every((each) => each.node !== node);
}
