/** Converts the events of a node into log lines, such as `connected to node-2`. */

import { groupsText } from '@tuplet/proto';
import type { Logger } from 'pino';
import type { Clock } from '../../base/environment.ts';
import type { GroupId, NodeId } from '../../base/ids.ts';
import { Role } from '../../core/raft/state.ts';
import type { GatewayOptions } from '../../edge/gateway/gateway.ts';
import type { Alarm, AlarmKind } from '../../edge/monitoring/alarms.ts';
import type { Rejection } from '../../node/network/connections/handshake.ts';
import type { HostEvent } from '../../node/replicas/ports/host-event.ts';
import type { RestoredMap } from '../../schema/gen/map.ts';
import { LogRateLimit } from './rate-limit.ts';

/** Extra fields of a log line about a connection. */
interface LinkDetails {
  readonly level: 'info' | 'warn';
}

const roleNames: Readonly<Record<Role, string>> = {
  [Role.follower]: 'follower',
  [Role.candidate]: 'candidate',
  [Role.leader]: 'leader',
  [Role.preCandidate]: 'pre-candidate',
};

/** How many names a line lists. The rest is counted. */
const namesMax = 10;

/** Writes a plain sentence for each event, with the names of the nodes, partitions and terms. */
export class NodeLog {
  /** Returns the name of a node. Undefined if the cluster map does not contain it yet. */
  nameOf: (node: NodeId) => string | undefined = () => undefined;
  /** Returns the node of a replica. Undefined if unknown. */
  nodeOf: (group: GroupId, replica: number) => NodeId | undefined = () => undefined;
  readonly #logger: Logger;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #warnings: LogRateLimit;
  readonly #errors: LogRateLimit;
  // A limit of their own: other machines can cause many of these lines, and they must not suppress
  // this node's warnings.
  readonly #rejections: LogRateLimit;
  readonly #changes: LogRateLimit;
  /**
   * One limit per peer, so that an unstable connection does not suppress lines about other nodes.
   */
  readonly #links = new Map<NodeId, LogRateLimit<LinkDetails>>();
  /** Nodes that have announced their shutdown and have not reconnected since. */
  readonly #stopped = new Set<NodeId>();

  constructor(logger: Logger, clock: Pick<Clock, 'monotonicMs'>) {
    this.#logger = logger;
    this.#clock = clock;
    this.#warnings = new LogRateLimit(clock, (line, details) => logger.warn(details, line));
    this.#errors = new LogRateLimit(clock, (line, details) => logger.error(details, line));
    this.#rejections = new LogRateLimit(clock, (line, details) => logger.warn(details, line));
    this.#changes = new LogRateLimit(clock, (line, details) => logger.info(details, line));
  }

  /** Writes suppressed lines that are due. Call it regularly. */
  flush(): void {
    for (const limit of [this.#warnings, this.#errors, this.#rejections, this.#changes])
      limit.flush();
    for (const limit of this.#links.values()) limit.flush();
  }

  // Connections to other nodes.

  connected(peer: NodeId): void {
    // The end of a planned stop is always logged.
    if (this.#stopped.delete(peer)) this.#links.delete(peer);
    this.#link(peer, 'info', `connected to ${this.node(peer)}`);
  }

  shuttingDown(peer: NodeId): void {
    this.#stopped.add(peer);
    this.#logger.info({ peer: this.name(peer) }, `${this.node(peer)} is shutting down`);
  }

  disconnected(peer: NodeId, reason: string): void {
    const name = this.node(peer);
    if (this.#stopped.has(peer))
      this.#logger.info({ peer: this.name(peer) }, `${name} has shut down`);
    else this.#link(peer, 'warn', `lost connection to ${name}: ${reason}`);
  }

  unreachable(peer: NodeId, address: string, reason: string): void {
    const text = `cannot connect to ${this.node(peer)} at ${address}: ${reason}`;
    // Expected, because the node was stopped.
    if (this.#stopped.has(peer)) this.#logger.debug({ peer: this.name(peer) }, text);
    else this.#link(peer, 'warn', text);
  }

  #link(peer: NodeId, level: LinkDetails['level'], text: string): void {
    let limit = this.#links.get(peer);
    if (limit === undefined) {
      limit = new LogRateLimit(this.#clock, (line, details) =>
        this.#logger[details.level]({ peer: this.name(peer) }, line),
      );
      this.#links.set(peer, limit);
    }
    limit.log(text, { level });
  }

  rejectedBy(peer: NodeId, { reason, message }: Rejection): void {
    // A busy peer can learn of a new node late. The node then tries again.
    this.#logger[reason === 'UNKNOWN_NODE' ? 'warn' : 'error'](
      { peer: this.name(peer), reason },
      `${this.node(peer)} rejected this node: ${message}`,
    );
  }

  /** Logs a rejected peer connection. `caller` is the node that it claims to be. */
  rejected(host: string, reason: string, caller?: NodeId): void {
    const claim = caller === undefined ? '' : `, which claims to be ${this.node(caller)}`;
    this.rejection(`rejected peer connection from ${host}${claim}: ${reason}`);
  }

  /** Logs a rejected connection or message from another machine. */
  rejection(message: string): void {
    this.#rejections.log(message, {});
  }

  /** Writes a line of a kind that cannot flood the log. */
  tell(level: 'info' | 'warn', text: string, details: object = {}): void {
    this.#logger[level](details, text);
  }

  // Problems of this node.

  /** See `BugListener`. */
  bug(effect: string, error: unknown): void {
    this.#errors.log(`${effect}; please report this bug: ${error}`, { err: error });
  }

  warning(message: string): void {
    this.#warnings.log(message, {});
  }

  /** Logs an error in the server's code. */
  #callFailed(error: unknown): void {
    const place = error instanceof Error ? error.stack?.split('\n    at ')[1] : undefined;
    const where = place === undefined ? '' : ` at ${place}`;
    this.#errors.log(`a call failed because of a bug in the server${where}`, { error });
  }

  /** Logs the start of an alarm, or its end if `alarm` is undefined. */
  alarm(kind: AlarmKind, alarm: Alarm | undefined): void {
    if (alarm === undefined) this.#logger.info({ alarm: kind }, `alarm ${kind} is over`);
    else this.#logger.warn({ alarm: kind }, `alarm ${kind}: ${alarm.message}; ${alarm.fix}`);
  }

  // Partitions.

  caughtUp(tookMs: number): void {
    const time = secondsText(tookMs);
    this.#logger.info(`all replicas on this node have caught up, ${time} after the start`);
  }

  replicaAdded(group: GroupId, replica: number): void {
    this.#logger.info(
      { partition: group, replica },
      `added a replica of partition ${group} on this node`,
    );
  }

  replicaRemoved(group: GroupId, replica: number): void {
    this.#logger.info(
      { partition: group, replica },
      `removed the replica of partition ${group} from this node`,
    );
  }

  // The cluster map.

  /** Logs an administrative change and the client that made it. */
  administered(client: string, change: string): void {
    this.#changes.log(`client ${client} ${change}`, { client });
  }

  restored({ backup, spaces }: RestoredMap): void {
    const what = `backup ${backup.slice(0, 12)} with ${spacesText(spaces.map(({ name }) => name))}`;
    this.#logger.info({ backup }, `restored ${what} into a new cluster`);
  }

  /** Logs the events of the ports for clients. */
  readonly gateway: Pick<GatewayOptions, 'failed' | 'onConnection' | 'onLimit'> = {
    onConnection: (client, isOpen) =>
      this.#logger.debug(`client ${client} ${isOpen ? 'connected' : 'disconnected'}`),
    onLimit: (message) => this.rejection(message),
    failed: (error) => this.#callFailed(error),
  };

  /** Logs an event of the host. Most have the debug level. */
  detail(event: HostEvent): void {
    // Never suppressed: this line is all that remains of the data.
    if (event.kind === 'loss')
      this.#logger.error(`${event.message}, because no replica has an intact copy`);
    else if (event.kind === 'change-failed') this.#warnings.log(this.#detailText(event), {});
    else if (this.#logger.isLevelEnabled('debug')) this.#logger.debug(this.#detailText(event));
  }

  #detailText(event: HostEvent): string {
    switch (event.kind) {
      case 'role': {
        const { group, role, lead, term } = event;
        const leader = lead === 0 ? 'none' : this.#replicaNode(group, lead);
        const text = `${groupsText([group])}: ${roleNames[role]} in term ${term}`;
        return role === Role.leader ? text : `${text}, leader: ${leader}`;
      }
      case 'contradiction':
        return `${groupsText([event.group])}: ignored a message, because the data of its sender differs from that of this node`;
      case 'unreadable':
        return `${groupsText([event.group])}: ignored the leader, because this version cannot read its entries: ${event.message}`;
      case 'damage':
      case 'loss':
        return event.message;
      case 'change-failed':
        // It speaks of one attempt, because a summary can repeat it after a later one has succeeded.
        return `an attempt to ${event.change === 'split' ? 'split' : 'merge'} partition ${event.partition} failed: ${event.why}`;
      case 'rewound':
        return `${groupsText([event.group])}: took back changes that were never answered, and applies its log again from index ${event.index}`;
      case 'snapshot-cut': {
        const { group, index, bytes, tookMs } = event;
        const took = `${Math.round(tookMs)} ms`;
        return `${groupsText([group])}: wrote a snapshot at index ${index}, ${bytes} bytes in ${took}`;
      }
      case 'snapshot-sent': {
        const { group, to, bytes, isLost } = event;
        const what = isLost ? 'failed to send a snapshot' : 'sent a snapshot';
        return `${groupsText([group])}: ${what} to ${this.#replicaNode(group, to)}, ${bytes} bytes`;
      }
      case 'full':
        return `the ${event.full} is full`;
      case 'slow-sync':
        return `a sync of the log took ${Math.round(event.tookMs)} ms: the disk is slow, or the machine lacks CPU`;
      case 'session-ended': {
        const client = event.client === '' ? '' : ` of client ${event.client}`;
        return `session ${event.session}${client} ended`;
      }
    }
  }

  #replicaNode(group: GroupId, replica: number): string {
    const node = this.nodeOf(group, replica);
    return node === undefined ? `replica ${replica}` : this.node(node);
  }

  /** The node's name, or one made from its number. */
  name(node: NodeId): string {
    return this.nameOf(node) ?? `node-${node}`;
  }

  /** The node's name, and its number if the name does not contain it. */
  node(node: NodeId): string {
    const name = this.name(node);
    return name === `node-${node}` ? name : `${name} (node ${node})`;
  }
}

/** Lists spaces, such as `spaces a, b and 3 more`. */
export function spacesText(names: readonly string[]): string {
  const shown = names.slice(0, namesMax).join(', ');
  const more = names.length > namesMax ? ` and ${names.length - namesMax} more` : '';
  return `${names.length === 1 ? 'space' : 'spaces'} ${shown}${more}`;
}

export function secondsText(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}
