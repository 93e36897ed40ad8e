/** AdminService: manages spaces and reports the state of this node. */

import type { ServerWritableStream } from '@grpc/grpc-js';
import {
  CompiledCut,
  doneBytesDefault,
  durationOfMs,
  encodeValue,
  limits,
  noFailureLimit,
  timestampOfMs,
} from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import type { Lineage } from '../../core/cluster/lineage.ts';
import { failuresMaxOf, withHistoryOf } from '../../core/cluster/space-checks.ts';
import type { Answer } from '../../node/calls/router/requests/request.ts';
import type { Router } from '../../node/calls/router/router.ts';
import type { SpaceDirectory } from '../../node/calls/router/routing/routing.ts';
import type { MapPort } from '../../node/replicas/raft-groups/map-port.ts';
import { type Failure, invalid, isFailure, noSpace } from '../../schema/failure.ts';
import type { SpaceQuotas, SpaceRecord, SpaceSettings } from '../../schema/gen/map.ts';
import type { AccessMap } from '../access/access-control.ts';
import type { Caller } from '../access/caller-rights.ts';
import { callerOf, clientText } from '../api/authenticate.ts';
import { receivedBytes } from '../codecs/decode.ts';
import { requestIdOf } from '../codecs/decode-fields.ts';
import { orderOf } from '../codecs/definition-codec.ts';
import { failureOf, grpcErrorOf, isRejection } from '../codecs/grpc-status.ts';
import { durationMs, RejectedError } from '../codecs/rejected.ts';
import { accessMethods } from './access-admin.ts';
import { type StreamName, type StreamPorts, streamMethods } from './admin-streams.ts';
import { type ClusterPorts, clusterMethods } from './cluster-admin.ts';
import { changeMap } from './map-failure.ts';

interface PartitionState {
  readonly partition: number;
  readonly term: number;
  readonly applied: number;
  readonly ready: number;
  readonly handed: number;
  readonly claimed: number;
  readonly delayed: number;
  readonly waiting: number;
  readonly dead: number;
  readonly waiters: number;
  readonly sessions: number;
}

/** Functions of the node that AdminService calls. */
export interface AdminPorts extends StreamPorts {
  readonly map: Pick<AccessMap, 'access' | 'accessRevision'> & {
    readonly clusterId: string;
    readonly lineage: Lineage;
    readonly epoch: number;
    space(name: string): SpaceRecord | undefined;
    spaces(): readonly SpaceRecord[];
  };
  /** Changes the cluster map. */
  readonly change: MapPort['change'];
  readonly spaces: Pick<SpaceDirectory, 'settle' | 'checkMap' | 'resolve' | 'onChange'>;
  readonly call: Router['call'];
  readonly cluster: ClusterPorts;
  /** Logs a change by a client to spaces, nodes or leaders, such as `set node-2 to draining`. */
  changed?(client: string, change: string): void;
  partitionStates(): readonly PartitionState[];
  /**
   * How many messages this node has sent to leaders for its clients: to leaders on this node and on
   * other nodes.
   */
  sent(): { readonly here: number; readonly elsewhere: number };
  readonly version: string;
  uptimeMs(): number;
  /** Logs an internal error. */
  failed(error: unknown): void;
}

type Methods = typeof contract.AdminService.methods;
type Reply<Name extends keyof Methods> = Parameters<Methods[Name]['response']['encode']>[0];

/** The client that makes a call. */
interface AdminClient {
  /** Undefined if access control is off. */
  readonly caller: Caller | undefined;
  /** Logs a change, such as `set node-2 to draining`. */
  changed(change: string): void;
}

/** Functions that answer decoded requests. They throw RejectedError to reject one. */
export type AdminMethods<Name extends keyof Methods> = {
  readonly [Each in Name]: (
    request: ReturnType<Methods[Each]['request']['decode']>,
    ports: AdminPorts,
    client: AdminClient,
  ) => Each extends StreamName ? AsyncIterable<Reply<Each>> : Promise<Reply<Each>>;
};

type Stream = ServerWritableStream<Buffer, Buffer>;
type Handler = (stream: Stream) => void;

/** Returns the handlers by method name. Over the network, a unary reply is a stream of one message. */
export function adminHandlers(ports: AdminPorts): Record<string, Handler> {
  const methods: AdminMethods<keyof Methods> = {
    ...spaceMethods,
    ...nodeMethods,
    ...clusterMethods,
    ...accessMethods,
    ...streamMethods(),
  };
  const names = Object.keys(methods) as (keyof Methods)[];
  return Object.fromEntries(names.map((name) => [name, handlerOf(ports, name, methods[name])]));
}

function handlerOf<Name extends keyof Methods>(
  ports: AdminPorts,
  name: Name,
  run: AdminMethods<Name>[Name],
): Handler {
  const { request, response } = contract.AdminService.methods[name];
  const answer = async (stream: Stream): Promise<void> => {
    const decoded = request.decode(receivedBytes(stream.request), 'reject');
    const caller = callerOf(stream.metadata);
    // Clients ask for the routing of a space before they use it, so this needs any right in it.
    const space = name === 'describeSpace' ? (decoded as { name: string }) : undefined;
    const rejection = caller?.rejectionOf(name, space && { name: space.name });
    if (rejection !== undefined) throw new RejectedError(rejection);
    const client = clientText(caller, stream.getPeer());
    const changed = (change: string): void => ports.changed?.(client, change);
    const result: Promise<unknown> | AsyncIterable<unknown> = run(decoded as never, ports, {
      caller,
      changed,
    });
    for await (const message of result instanceof Promise ? [await result] : result) {
      if (stream.cancelled || stream.destroyed) return;
      const bytes = Buffer.from(response.encode(message as never));
      if (!stream.write(bytes)) await drained(stream);
    }
    stream.end();
  };
  return (stream) => {
    // The client has disconnected, so ignore the error.
    stream.on('error', () => undefined);
    answer(stream).catch((error: unknown) => {
      if (!isRejection(error)) ports.failed(error);
      stream.emit('error', grpcErrorOf(failureOf(error)));
    });
  };
}

/**
 * Resolves when the connection has accepted the written data, or when the client has disconnected.
 */
function drained(stream: Stream): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      for (const event of ['drain', 'close', 'cancelled']) stream.off(event, end);
      resolve();
    };
    for (const event of ['drain', 'close', 'cancelled']) stream.on(event, end);
  });
}

const spaceMethods: AdminMethods<
  'createSpace' | 'setSpaceQuotas' | 'dropSpace' | 'listSpaces' | 'describeSpace'
> = {
  createSpace: async ({ name, settings, requestId }, ports, { changed }) => {
    const command = { kind: 'create-space', name, settings: settingsOf(settings) } as const;
    const identified = { ...command, ...identityOf(requestId, { name, settings }) };
    const { space, epoch } = await changeMap(ports, identified, 'created');
    changed(`created space ${name}`);
    return { space: descriptionOf(space), mapEpoch: epoch };
  },
  setSpaceQuotas: async ({ name, quotas, kept }, ports, { changed }) => {
    const change = {
      quotas: quotasOf(quotas, 'quotas'),
      kept: kept ?? undefined,
    };
    await changeMap(ports, { kind: 'set-quotas', name, ...change }, 'done');
    changed(`set the quotas of space ${name}`);
    // The caller may read the quotas through this node right away.
    await new Promise(ports.spaces.checkMap);
    return {};
  },
  dropSpace: async ({ name, requestId }, ports, { changed }) => {
    const command = { kind: 'drop-space', name, ...identityOf(requestId, { name }) } as const;
    const { epoch } = await changeMap(ports, command, 'dropped');
    changed(`dropped space ${name}`);
    return { mapEpoch: epoch };
  },
  listSpaces: async (_, { map }, { caller }) => {
    const spaces = map
      .spaces()
      .filter(({ name }) => caller?.rejectionOf('describeSpace', { name }) === undefined)
      .sort((one, other) => (one.name < other.name ? -1 : 1));
    return { spaces: spaces.map(descriptionOf), mapEpoch: map.epoch };
  },
  describeSpace: async ({ name }, { map, spaces }) => {
    const failure = await new Promise<Failure | undefined>((settled) =>
      spaces.settle({ name }, settled),
    );
    const record = map.space(name);
    if (failure !== undefined || record === undefined)
      throw new RejectedError(failure ?? noSpace(name, 'name'));
    const { epoch, lineage } = map;
    const splits = lineage.splits
      .filter(({ cut }) => CompiledCut.of(cut).concerns(record.id))
      .map(({ parent, child, cut: { slot, tags: moved = [] } }) => {
        const tags = moved.map(({ tags, key, hash }) => ({
          tags: tags.map((tag) => encodeValue(tag)),
          key: key.map(({ text }) => text),
          hash,
        }));
        return { parent, child, slot, tags };
      });
    return {
      space: descriptionOf(record),
      mapEpoch: epoch,
      partitions: lineage.initialPartitions,
      splits,
    };
  },
};

const nodeMethods: AdminMethods<'describeNode' | 'explainTake'> = {
  describeNode: async (_, ports) => {
    const { here, elsewhere } = ports.sent();
    return {
      version: ports.version,
      clusterId: ports.map.clusterId,
      uptime: durationOfMs(ports.uptimeMs()),
      partitions: ports.partitionStates(),
      sentHere: here,
      sentElsewhere: elsewhere,
    };
  },
  explainTake: async ({ space, template, order }, { call }) => {
    if (template === null)
      throw new RejectedError(invalid('REQUEST_INVALID', 'template', 'missing'));
    const states = ['ready'] as const;
    const request = { kind: 'count', space: { name: space }, template, states } as const;
    const answer = await new Promise<Answer>((done) =>
      call({ ...request, explains: true, order: orderOf(order) }, done),
    );
    if (isFailure(answer)) throw new RejectedError(answer);
    const found = answer.kind === 'counted' ? (answer.searches ?? []) : [];
    const searches = found.toSorted((one, other) => one.partition - other.partition);
    return { searches };
  },
};

/** The map recognizes a repeated request by its id. */
function identityOf(id: Uint8Array, request: object): { readonly requestId?: string } {
  return id.length === 0 ? {} : { requestId: requestIdOf(id, request, 'request_id') };
}

function settingsOf(settings: contract.SpaceSettings | null): SpaceSettings {
  const { like = '', tupleBytesMax = 0, errorsMax = 0, spread } = settings ?? {};
  return {
    like: like === '' ? undefined : like,
    tupleBytesMax: tupleBytesMax === 0 ? limits.tupleBytesDefault : tupleBytesMax,
    ...(errorsMax === 0 ? {} : { failuresMax: errorsMax === noFailureLimit ? 0 : errorsMax }),
    ...(settings?.quotas
      ? { quotas: withHistoryOf(undefined, quotasOf(settings.quotas, 'settings.quotas')) }
      : {}),
    ...(typeof spread === 'boolean' && { isSpread: spread }),
  };
}

function quotasOf(quotas: contract.SpaceQuotas | null, field: string): SpaceQuotas | undefined {
  if (quotas === null) return undefined;
  const { keepDone, readerBytesMax, doneBytesMax, ...sizes } = quotas;
  return {
    ...sizes,
    readerBytesMax: readerBytesMax || undefined,
    ...(keepDone !== null && { keepDoneMs: durationMs(keepDone, `${field}.keep_done`, 0) }),
    ...(doneBytesMax > 0 && { doneBytesMax }),
  };
}

function descriptionOf(record: SpaceRecord): contract.SpaceDescriptionInit {
  const { name, id, settings, routingName, createdAtMs } = record;
  return {
    name,
    id,
    settings: {
      like: settings.like ?? '',
      tupleBytesMax: settings.tupleBytesMax,
      errorsMax: failuresMaxOf(settings) || noFailureLimit,
      quotas: settings.quotas === undefined ? null : quotasMessage(settings.quotas),
      spread: settings.isSpread === true,
    },
    routingName,
    createdAt: timestampOfMs(createdAtMs),
  };
}

function quotasMessage({
  keepDoneMs,
  doneBytesMax = doneBytesDefault,
  ...sizes
}: SpaceQuotas): contract.SpaceQuotasInit {
  return {
    ...sizes,
    ...(keepDoneMs !== undefined && { keepDone: durationOfMs(keepDoneMs), doneBytesMax }),
  };
}
