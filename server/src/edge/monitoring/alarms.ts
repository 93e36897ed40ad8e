/**
 * All alarms of a node: when each one starts and ends, for example how slow a disk must be, and what
 * the operator can do. Status, log, readiness and metrics use this list.
 */

import { groupsText } from '@tuplet/proto';
import type { GroupId } from '../../base/ids.ts';
import {
  memoryReserveShare,
  shortfallFix,
  sizeText,
} from '../../core/cluster/room-for-replicas.ts';
import type { Full, NodeAlarm } from '../../schema/gen/coordination.ts';
import type { FreeSpace } from './disk-space.ts';

/**
 * An alarm ends when its cause has been gone for this long, in ms. Otherwise it would start and end
 * all the time near its limit.
 */
const alarmQuietMs = 60_000;
/** The memory counts as nearly full if this share of the limit is used. */
const memoryAlarmShare = 1 - memoryReserveShare;
/** If a sync of the log takes this long on average, there is an alarm, in ms. */
const slowSyncMs = 100;
/**
 * The disk counts as slow only if a sync takes this many times as long as the event loop is late.
 * Without enough CPU, a sync waits for it up to three times: to begin, to end and to be noticed.
 */
const slowSyncFactor = 4;
/** If the event loop works for more than this share of the time, syncs mostly wait for it. */
const saturatedShare = 0.85;
/** A node lacks CPU if its event loop is usually this late, in ms. */
const starvedLoopMs = 50;
/** Intents last milliseconds, or a few seconds during a failover. This is too long, in ms. */
const oldIntentMs = 30_000;

export type AlarmKind =
  | 'QUORUM_LOST'
  | 'PARTITION_STOPPED'
  | 'OLD_INTENT'
  | 'OLD_COPY'
  | 'DATA_CONFLICT'
  | 'DATA_LOST'
  | 'DATA_DAMAGED'
  | 'VERSION_MISMATCH'
  | 'DISK_HUNG'
  | 'DISK_FULL'
  | 'MEMORY_FULL'
  | 'JOBS_BLOCKED'
  | 'NO_ROOM'
  | 'DISK_NEARLY_FULL'
  | 'MEMORY_NEARLY_FULL'
  | 'CANNOT_SPLIT'
  | 'CPU_STARVED'
  | 'SLOW_FSYNC'
  | 'CLOCK_JUMP'
  | 'LINK_CUT'
  | 'CERTIFICATE_EXPIRED'
  | 'CERTIFICATE_EXPIRING';

/** A certificate that has expired or expires soon. */
export interface CertificateNotice {
  readonly message: string;
  readonly hasExpired: boolean;
  /** Whether clients cannot connect because of it. */
  readonly stopsClients: boolean;
}

/** The measurements that alarms are based on. */
export interface NodeCondition {
  /** Groups with a replica on this node that have had no leader for some time, and no reachable majority. */
  readonly cutOff: readonly GroupId[];
  /** Partitions whose replica on this node has stopped, because an entry has failed. */
  readonly stopped: readonly GroupId[];
  /** For each partition that this node leads: how long its oldest intent has lasted, in ms. */
  readonly oldestIntentMs: ReadonlyMap<GroupId, number>;
  /** For each such partition whose jobs wait for room: which limit they have reached. */
  readonly lacksOfRoom: readonly string[];
  /** The names of nodes that are rejected because their data is an older copy. */
  readonly oldCopies: readonly string[];
  /** Groups of which another node has other data, although both have acknowledged it. */
  readonly contradicted: readonly GroupId[];
  /** Partitions that wait for a snapshot, because an entry has needed a damaged tuple. */
  readonly tainted: readonly GroupId[];
  /** Partitions that have lost tuples, until an operator accepts that. */
  readonly withLostTuples: readonly GroupId[];
  /** Why this node, or one that it rejects, cannot work with the version of the others. */
  readonly mismatches: readonly string[];
  readonly isDiskHung: boolean;
  /** Why the node rejects writes: its disk or memory is full. Undefined if it accepts them. */
  readonly full: Full | undefined;
  /** Undefined if unknown. */
  readonly disk: FreeSpace | undefined;
  /** Used share of the memory limit, ignoring short peaks. */
  readonly memoryShare: number;
  /** Average duration of the last log syncs, in ms. 0 if there were too few. */
  readonly syncMs: number;
  /** How late the event loop was during these syncs, in ms. */
  readonly loopMs: number;
  /** How late the event loop usually was in the last seconds, in ms. */
  readonly usualLoopMs: number;
  /** The highest share of a second in which it has worked, during the last seconds. */
  readonly busyShare: number;
  /** How far the system clock was changed recently, in ms. 0 if it was not. */
  readonly clockStepMs: number;
  /** How the clocks of partitions differ from the system clock. Undefined if they agree. */
  readonly clockMismatch: string | undefined;
  /** Names of the running nodes that this node cannot reach. */
  readonly cutLinks: readonly string[];
  /** How many more nodes would take data and work from this one. 0: none can, because a tag cannot split. */
  readonly helpfulNodes: number;
  readonly certificates: readonly CertificateNotice[];
}

interface AlarmRow {
  /** Returns what is wrong, or undefined if the alarm is off. */
  readonly poll: (node: NodeCondition) => string | undefined;
  /** What the operator can do. */
  readonly fix: string;
  /** Whether a larger cluster is another fix. Default: no. */
  readonly needsNodes?: true;
  /**
   * Whether the node reports that it is not ready, so that clients use other nodes. Such an alarm
   * ends at once, so that they return. Default: no.
   */
  readonly stopsService?: (node: NodeCondition) => boolean;
  /** Replaces `alarmQuietMs`. */
  readonly quietMs?: number;
  /** While this alarm is active, only it is shown, because both have the same cause. */
  readonly hiddenBy?: AlarmKind;
}

const rows: Readonly<Record<AlarmKind, AlarmRow>> = {
  QUORUM_LOST: {
    poll: ({ cutOff }) => (cutOff.length === 0 ? undefined : `no leader in ${groupsText(cutOff)}`),
    fix: 'start the nodes that are down, or repair the network between the nodes',
  },
  PARTITION_STOPPED: {
    poll: ({ stopped }) =>
      stopped.length === 0
        ? undefined
        : `a log entry failed in ${groupsText(stopped)} (search the node's log for "has stopped at entry")`,
    fix: 'restart the node; if the alarm returns, see "Recover a stopped partition" in docs/guides/repair.md',
    quietMs: 0,
  },
  OLD_INTENT: {
    poll: ({ oldestIntentMs }) => {
      const stuck = [...oldestIntentMs].flatMap(([group, ms]) => (ms < oldIntentMs ? [] : group));
      return stuck.length === 0
        ? undefined
        : `a transaction has locked tuples in ${groupsText(stuck)} for more than ${oldIntentMs / 1_000} s, and waits for the decision of another partition`;
    },
    fix: 'restore the quorum of all partitions; if each has a leader, report a bug',
  },
  OLD_COPY: {
    poll: ({ oldCopies }) =>
      oldCopies.length === 0
        ? undefined
        : `rejected nodes whose data folder is an older copy: ${oldCopies.join(', ')}`,
    fix: 'start each with an empty folder and another --name, then remove the old node with tuplet cluster remove',
  },
  DATA_CONFLICT: {
    poll: ({ contradicted }) =>
      contradicted.length === 0
        ? undefined
        : `the data of this node differs from that of the others in ${groupsText(contradicted)}: the cluster has lost acknowledged writes`,
    fix: 'keep the data folder of this node, and start it with an empty one and another --name',
  },
  DATA_LOST: {
    poll: ({ withLostTuples }) =>
      withLostTuples.length === 0
        ? undefined
        : `tuples of ${groupsText(withLostTuples)} are lost, because no replica had an intact copy`,
    fix: 'check the disk; write the tuples that the log names again, and run tuplet cluster accept-loss',
  },
  DATA_DAMAGED: {
    poll: ({ tainted }) =>
      tainted.length === 0
        ? undefined
        : `a file is damaged: waiting for a snapshot of ${groupsText(tainted)} from its leader`,
    fix: 'the node repairs the file by itself; check the disk, for instance with dmesg',
  },
  VERSION_MISMATCH: {
    poll: ({ mismatches }) => mismatches.join('; ') || undefined,
    fix: 'run the same version of tuplet on all nodes',
  },
  DISK_HUNG: {
    poll: ({ isDiskHung }) => (isDiskHung ? 'the disk does not answer' : undefined),
    fix: 'check the disk, for instance with dmesg',
    stopsService: () => true,
  },
  // This alarm does not stop service: clients must still reach the node to take tuples, which frees
  // space.
  DISK_FULL: {
    poll: ({ full }) => (full === 'disk' ? fullText(full) : undefined),
    fix: 'remove other files from the disk, enlarge it, or take tuples that are no longer needed (this frees space only after --event-age, 10 minutes by default)',
    needsNodes: true,
  },
  MEMORY_FULL: {
    poll: ({ full }) => (full === 'memory' ? fullText(full) : undefined),
    fix: 'take tuples that are no longer needed, or raise --memory-bytes (if only one partition is full, give its tag a key so that it can split)',
    needsNodes: true,
  },
  JOBS_BLOCKED: {
    poll: ({ lacksOfRoom: [first] }) =>
      first && `jobs wait for room for their results or steps: ${first}`,
    fix: 'raise the limit that the message names, or take tuples; nothing is lost, and the jobs continue by themselves',
  },
  // The leader of the cluster map raises it.
  NO_ROOM: {
    poll: () => undefined,
    fix: `${shortfallFix}; to cancel a drain: tuplet cluster undrain`,
  },
  DISK_NEARLY_FULL: {
    poll: ({ disk }) => {
      if (disk === undefined || disk.availableBytes >= disk.limitBytes) return undefined;
      const { availableBytes, sizeBytes, limitBytes } = disk;
      return `the disk is nearly full: ${sizeText(availableBytes)} of ${sizeText(sizeBytes)} are free (below ${sizeText(limitBytes)}, writes can soon fail)`;
    },
    fix: 'remove other files from the disk, or enlarge it',
    hiddenBy: 'DISK_FULL',
  },
  MEMORY_NEARLY_FULL: {
    poll: ({ memoryShare }) =>
      memoryShare < memoryAlarmShare
        ? undefined
        : `the memory is nearly full: ${Math.round(100 * memoryShare)} % of the limit is used`,
    fix: 'start more workers if tuples pile up, or raise --memory-bytes',
    needsNodes: true,
    hiddenBy: 'MEMORY_FULL',
  },
  // The leader of the cluster map raises it.
  CANNOT_SPLIT: {
    poll: () => undefined,
    fix: 'see "Find out why more nodes do not help" in docs/guides/scale.md',
  },
  // The message is the same on all nodes, so that the status of the cluster shows it once.
  CPU_STARVED: {
    poll: ({ usualLoopMs }) =>
      usualLoopMs < starvedLoopMs
        ? undefined
        : `not enough CPU: the event loop is usually more than ${starvedLoopMs} ms late`,
    fix: 'find out what uses the CPU, for instance with top, or raise the CPU limit of the container',
    needsNodes: true,
  },
  SLOW_FSYNC: {
    poll: ({ syncMs, loopMs, busyShare }) =>
      syncMs < Math.max(slowSyncMs, slowSyncFactor * loopMs) || busyShare > saturatedShare
        ? undefined
        : `the disk is slow: a sync takes ${Math.round(syncMs)} ms on average`,
    fix: 'move other programs away from the disk, or replace it: start with tuplet cluster add',
    hiddenBy: 'DISK_HUNG',
  },
  CLOCK_JUMP: {
    poll: ({ clockStepMs, clockMismatch }) =>
      clockMismatch !== undefined || clockStepMs === 0
        ? clockMismatch
        : `the system clock was set ${clockStepMs > 0 ? 'forward' : 'back'} by ${(Math.abs(clockStepMs) / 1_000).toFixed(1)} s`,
    fix: 'check the date and NTP on this machine; partitions follow the system clocks after 5 minutes, if most nodes agree',
  },
  LINK_CUT: {
    poll: ({ cutLinks }) =>
      cutLinks.length === 0
        ? undefined
        : `cannot reach ${cutLinks.join(', ')}, which ${cutLinks.length > 1 ? 'are' : 'is'} running`,
    fix: 'repair the network between these nodes; the log says why the connection fails',
  },
  CERTIFICATE_EXPIRED: {
    poll: ({ certificates }) => noticesOf(certificates, true),
    fix: 'replace the file: the node reloads it',
    stopsService: ({ certificates }) => certificates.some(({ stopsClients }) => stopsClients),
  },
  CERTIFICATE_EXPIRING: {
    poll: ({ certificates }) => noticesOf(certificates, false),
    fix: 'replace the file: the node reloads it',
  },
};

function fullText(full: Full): string {
  return `the ${full} is full: writes are rejected`;
}

/** Several ports can use the same file, which is reported once. */
function noticesOf(
  certificates: readonly CertificateNotice[],
  hasExpired: boolean,
): string | undefined {
  const found = certificates.filter((each) => each.hasExpired === hasExpired);
  return [...new Set(found.map(({ message }) => message))].join('; ') || undefined;
}

/** All alarms, the most urgent first. */
export const alarmKinds = Object.keys(rows) as readonly AlarmKind[];

/** An active alarm. */
export interface Alarm extends NodeAlarm {
  readonly kind: AlarmKind;
  readonly stopsService: boolean;
}

interface ActiveAlarm {
  readonly message: string;
  readonly stopsService: boolean;
  /** When its cause was last seen. */
  readonly seenMs: number;
}

/** Tracks which alarms of a node are active. */
export class Alarms {
  readonly #active = new Map<AlarmKind, ActiveAlarm>();
  readonly #onChange: (kind: AlarmKind, alarm: Alarm | undefined) => void;
  #helpfulNodes = 0;

  /** `onChange` is called when an alarm starts, and with undefined when it ends. */
  constructor(onChange: (kind: AlarmKind, alarm: Alarm | undefined) => void) {
    this.#onChange = onChange;
  }

  /**
   * Starts an alarm as soon as its cause appears. Ends it when the cause has been gone for
   * `alarmQuietMs`.
   */
  poll(node: NodeCondition, nowMs: number): void {
    this.#helpfulNodes = node.helpfulNodes;
    const had = new Set(alarmKinds.filter((kind) => this.has(kind)));
    for (const kind of alarmKinds) {
      const { poll, stopsService, quietMs = alarmQuietMs } = rows[kind];
      const message = poll(node);
      const before = this.#active.get(kind);
      if (message !== undefined) {
        const stops = stopsService?.(node) === true;
        this.#active.set(kind, {
          message,
          stopsService: stops,
          seenMs: Math.max(nowMs, before?.seenMs ?? 0),
        });
      } else if (before?.stopsService === true || nowMs - (before?.seenMs ?? 0) >= quietMs)
        this.#active.delete(kind);
    }
    for (const kind of alarmKinds)
      if (had.has(kind) !== this.has(kind)) this.#onChange(kind, this.#alarm(kind));
  }

  /** Starts an alarm whose cause is an event, or lets it last longer. The cause counts until `seenMs`. */
  raise(kind: AlarmKind, message: string, seenMs: number): void {
    const had = this.has(kind);
    this.#active.set(kind, { message, stopsService: false, seenMs });
    if (!had) this.#onChange(kind, this.#alarm(kind));
  }

  /** Call it when the node begins to reject writes. At its limit, it can have room at every `poll`. */
  raiseFull(full: Full, nowMs: number): void {
    this.raise(full === 'disk' ? 'DISK_FULL' : 'MEMORY_FULL', fullText(full), nowMs);
  }

  has(kind: AlarmKind): boolean {
    const { hiddenBy } = rows[kind];
    return this.#active.has(kind) && (hiddenBy === undefined || !this.#active.has(hiddenBy));
  }

  /** The active alarms, the most urgent first. */
  all(): readonly Alarm[] {
    return alarmKinds.flatMap((kind) => this.#alarm(kind) ?? []);
  }

  #alarm(kind: AlarmKind): Alarm | undefined {
    const active = this.#active.get(kind);
    if (active === undefined || !this.has(kind)) return undefined;
    const { message, stopsService } = active;
    const { fix, needsNodes } = rows[kind];
    const count = needsNodes ? this.#helpfulNodes : 0;
    const growth = `; or add ${count === 1 ? 'a node' : `${count} nodes`}: tuplet cluster add`;
    return { kind, message, fix: count === 0 ? fix : fix + growth, stopsService };
  }
}
