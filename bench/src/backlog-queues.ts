/** The queues in `backlog`: Tuplet and RabbitMQ's quorum queue, with the same limit of memory. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { connect, t } from '@tuplet/client';
import type { ContentKind } from './backlog-contents.ts';
import { freePorts } from './cluster/processes.ts';
import { startBrokers } from './cluster/rabbitmq.ts';
import { MeasuredServer } from './server-process.ts';

/** Number of writes, and of jobs, in progress at the same time. */
export const inFlight = 64;

export interface QueueOptions {
  readonly nodes: number;
  /** A node must stop accepting writes when it uses this much. */
  readonly limitBytes: number;
  readonly content: ContentKind;
}

/** The servers of a queue. */
export interface BacklogQueue {
  /** The processes of each node. */
  pids(): readonly (readonly number[])[];
  /** Rejects while the servers do not answer. */
  connect(): Promise<BacklogClient>;
  /** Ends all servers with SIGKILL. */
  kill(): Promise<void>;
  /** Starts them again on their data. */
  start(): Promise<void>;
  close(): Promise<void>;
}

export interface BacklogClient extends AsyncDisposable {
  /** Resolves when the job is on disk. */
  write(job: number, content: Buffer): Promise<unknown>;
  count(): Promise<number>;
  /** Completes jobs until the result is called. */
  work(handle: (job: number, content: Uint8Array) => void): Promise<() => Promise<unknown>>;
}

export async function tupletQueue(
  folder: string,
  { nodes, limitBytes, content: kind }: QueueOptions,
): Promise<BacklogQueue> {
  const ports = await freePorts(nodes);
  const initialMembers = ports.map((port, at) => `${at + 1}=127.0.0.1:${port}`).join(',');
  let servers: readonly MeasuredServer[] = [];
  const startNode = (node: number): Promise<MeasuredServer> => {
    const cluster =
      nodes > 1 ? ['--node', `${node}`, '--initial-members', initialMembers, '--insecure'] : [];
    const data = join(folder, `node-${node}`);
    return MeasuredServer.start(folder, {
      data,
      arguments: ['--memory-bytes', `${limitBytes}`, ...cluster],
    });
  };
  const kill = async (): Promise<void> => {
    await Promise.all(servers.map((server) => server.kill()));
  };
  const start = async (): Promise<void> => {
    servers = await Promise.all(ports.map((_, at) => startNode(at + 1)));
  };
  await start();
  return {
    kill,
    start,
    close: kill,
    pids: () => servers.map(({ pid }) => [pid]),
    connect: async () => {
      const client = await connect(`tuplet://${servers.map(({ address }) => address).join(',')}`);
      const space = client.space('default');
      return {
        write: (job, content) =>
          space.write(['job', job, kind === 'text' ? content.toString('latin1') : content]),
        count: () => space.count(['job', t.int, t.any]),
        work: async (handle) => {
          const worker = space.worker(
            ['job', t.int, t.any],
            ([, job, content]) =>
              handle(
                job,
                typeof content === 'string' ? Buffer.from(content) : (content as Uint8Array),
              ),
            { concurrency: inFlight },
          );
          return () => worker.close();
        },
        [Symbol.asyncDispose]: () => client.close(),
      };
    },
  };
}

/** Undefined if RabbitMQ is not installed. */
export async function rabbitmqQueue(
  folder: string,
  { nodes, limitBytes }: QueueOptions,
): Promise<BacklogQueue | undefined> {
  mkdirSync(folder, { recursive: true });
  const brokers = await startBrokers(folder, nodes, [
    `vm_memory_high_watermark.absolute = ${limitBytes}`,
    // RabbitMQ keeps its write-ahead log in memory too, and recommends 3 to 4 times as much memory.
    `raft.wal_max_size_bytes = ${Math.min(512e6, Math.round(limitBytes / 8))}`,
  ]);
  if (brokers === undefined) return undefined;
  const queueArguments = { 'x-queue-type': 'quorum', 'x-quorum-initial-group-size': nodes };
  return {
    ...brokers,
    connect: async () => {
      const connection = await brokers.open();
      // The calls report errors too.
      connection.on('error', () => undefined);
      const channel = await connection.createConfirmChannel();
      channel.on('error', () => undefined);
      await channel.assertQueue('job', { durable: true, arguments: queueArguments });
      await channel.prefetch(inFlight);
      return {
        write: (job, content) =>
          new Promise((resolve, reject) => {
            const options = { persistent: true, messageId: `${job}` };
            channel.sendToQueue('job', content, options, (error: unknown) =>
              error ? reject(error) : resolve(job),
            );
          }),
        count: async () => (await channel.checkQueue('job')).messageCount,
        work: async (handle) => {
          const { consumerTag } = await channel.consume('job', (message) => {
            if (message === null) return;
            handle(Number(message.properties.messageId), message.content);
            channel.ack(message);
          });
          return () => channel.cancel(consumerTag);
        },
        // A connection that RabbitMQ has blocked would never confirm that it is closed.
        [Symbol.asyncDispose]: async () => void connection.close().catch(() => undefined),
      };
    },
  };
}
