import { spawn } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  type Channel,
  type ChannelModel,
  type ConfirmChannel,
  type ConsumeMessage,
  connect,
} from 'amqplib';
import { filler, type Target, type TargetClient } from '../target.ts';
import {
  eventually,
  freePorts,
  isInstalled,
  Processes,
  type Program,
  settings,
} from './processes.ts';
import { PushQueue } from './push-queue.ts';

/** Debian's scripts without their wrapper, which would change the user. */
const scripts = '/usr/lib/rabbitmq/bin';
const queues = ['job', 'hand-off'];
/** Number of messages that a consumer may have unacknowledged: as many as there are lanes. */
const prefetch = 64;
const body = Buffer.from(`${filler}${'y'.repeat(100 - filler.length)}`);

/**
 * Starts the brokers of a cluster with quorum queues in a folder. Undefined if RabbitMQ is not
 * installed.
 */
export async function startRabbitmq(folder: string, count: number): Promise<Target | undefined> {
  const brokers = await startBrokers(folder, count);
  if (brokers === undefined) return undefined;
  try {
    const admin = await brokers.open();
    const channel = await admin.createChannel();
    return {
      connect: async () => RabbitmqClient.open(await brokers.open()),
      clear: () => declare(channel, count),
      close: async () => {
        await admin.close();
        await brokers.close();
      },
    };
  } catch (error) {
    await brokers.close();
    throw error;
  }
}

/** The brokers of a cluster. */
interface Brokers extends Pick<Processes, 'pids' | 'kill' | 'close'> {
  /** Connects to the first broker. */
  open(): Promise<ChannelModel>;
  /** Starts the brokers again after `kill`. Does not wait for them. */
  start(): Promise<void>;
}

/** As `startRabbitmq`, without queues. `more`: additional lines of the configuration. */
export async function startBrokers(
  folder: string,
  count: number,
  more: readonly string[] = [],
): Promise<Brokers | undefined> {
  if (!isInstalled(`${scripts}/rabbitmq-server`)) return undefined;
  const [epmdPort = 0, ...ports] = await freePorts(1 + 2 * count);
  const env = environment(folder, epmdPort);
  const epmd = new Processes([
    { path: 'epmd', args: ['-port', `${epmdPort}`, '-address', '127.0.0.1'] },
  ]);
  const programs = ports
    .slice(0, count)
    .map((port, at) =>
      broker(folder, { at, port, distPort: ports[count + at] ?? 0, env, count, more }),
    );
  let processes = new Processes(programs);
  const brokers: Brokers = {
    open: () => open(ports[0] ?? 0),
    pids: () => processes.pids(),
    kill: () => processes.kill(),
    start: async () => {
      processes = new Processes(programs);
    },
    close: async () => {
      await processes.close();
      await epmd.close();
    },
  };
  try {
    await (await eventually(brokers.open)).close();
    await allJoined(count, env);
    return brokers;
  } catch (error) {
    await brokers.close();
    throw error;
  }
}

type Environment = Readonly<Record<string, string>>;

/** Shared by brokers and tools: a home folder with the cookie, and their own port mapper. */
function environment(folder: string, epmdPort: number): Environment {
  writeFileSync(join(folder, '.erlang.cookie'), 'bench', { mode: 0o400 });
  writeFileSync(join(folder, 'enabled_plugins'), '[].\n');
  return {
    HOME: folder,
    ERL_EPMD_PORT: `${epmdPort}`,
    ERL_EPMD_ADDRESS: '127.0.0.1',
    RABBITMQ_CONF_ENV_FILE: join(folder, 'none'),
    RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'enabled_plugins'),
  };
}

function broker(
  folder: string,
  one: {
    readonly at: number;
    readonly port: number;
    readonly distPort: number;
    readonly env: Environment;
    readonly count: number;
    readonly more: readonly string[];
  },
): Program {
  const own = join(folder, nodeName(one.at));
  mkdirSync(own);
  const members = Array.from(
    { length: one.count },
    (_, at) => `cluster_formation.classic_config.nodes.${at + 1} = ${nodeName(at)}`,
  );
  const config = join(own, 'rabbitmq.conf');
  const usual = settings('rabbitmq.conf', { port: one.port, members: members.join('\n') });
  writeFileSync(config, [usual, ...one.more, ''].join('\n'));
  return {
    path: `${scripts}/rabbitmq-server`,
    args: [],
    env: {
      ...one.env,
      RABBITMQ_NODENAME: nodeName(one.at),
      RABBITMQ_CONFIG_FILE: config,
      RABBITMQ_MNESIA_BASE: own,
      RABBITMQ_LOG_BASE: own,
      RABBITMQ_DIST_PORT: `${one.distPort}`,
      // RabbitMQ recommends this for hosts with several nodes: idle schedulers sleep instead of
      // spinning.
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS:
        '+sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}',
    },
  };
}

function nodeName(at: number): string {
  return `tuplet-bench-${at + 1}@localhost`;
}

/** Otherwise a queue would only get as many replicas as there are brokers at that time. */
function allJoined(count: number, env: Environment): Promise<void> {
  const args = ['-n', nodeName(0), 'await_online_nodes', `${count}`];
  const tool = spawn(`${scripts}/rabbitmqctl`, args, {
    stdio: 'ignore',
    env: { ...process.env, ...env },
  });
  return new Promise((resolve, reject) => {
    tool.once('error', reject);
    tool.once('exit', (code) =>
      code === 0 ? resolve() : reject(new Error('the brokers did not find each other')),
    );
  });
}

function open(port: number): Promise<ChannelModel> {
  return connect(`amqp://guest:guest@127.0.0.1:${port}`, { noDelay: true });
}

/** Creates the queue again, with its leader on the broker that all clients connect to. */
async function declare(channel: Channel, replicas: number): Promise<void> {
  for (const queue of queues) {
    await channel.deleteQueue(queue);
    await channel.assertQueue(queue, {
      durable: true,
      arguments: { 'x-queue-type': 'quorum', 'x-quorum-initial-group-size': replicas },
    });
  }
}

/** Publishes with confirms. Consumers acknowledge, which RabbitMQ does not confirm. */
class RabbitmqClient implements TargetClient {
  readonly #connection: ChannelModel;
  readonly #publisher: ConfirmChannel;
  readonly #consumer: Channel;
  readonly #inboxes = new Map<string, Promise<PushQueue<ConsumeMessage>>>();

  private constructor(connection: ChannelModel, publisher: ConfirmChannel, consumer: Channel) {
    this.#connection = connection;
    this.#publisher = publisher;
    this.#consumer = consumer;
  }

  static async open(connection: ChannelModel): Promise<RabbitmqClient> {
    const consumer = await connection.createChannel();
    await consumer.prefetch(prefetch);
    return new RabbitmqClient(connection, await connection.createConfirmChannel(), consumer);
  }

  write(): Promise<void> {
    return this.#publish('job', body);
  }

  async takeAny(): Promise<void> {
    await this.#next('job');
  }

  send(stamp: number): Promise<void> {
    return this.#publish('hand-off', Buffer.from(`${filler}${stamp}`));
  }

  async receive(): Promise<number> {
    return Number((await this.#next('hand-off')).subarray(filler.length).toString());
  }

  async close(): Promise<void> {
    await this.#connection.close();
  }

  #publish(queue: string, message: Buffer): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#publisher.sendToQueue(queue, message, { persistent: true }, (error: unknown) =>
        error === null ? resolve() : reject(error),
      );
    });
  }

  async #next(queue: string): Promise<Buffer> {
    let inbox = this.#inboxes.get(queue);
    if (inbox === undefined) {
      inbox = this.#consume(queue);
      this.#inboxes.set(queue, inbox);
    }
    const message = await (await inbox).next();
    this.#consumer.ack(message);
    return message.content;
  }

  async #consume(queue: string): Promise<PushQueue<ConsumeMessage>> {
    const inbox = new PushQueue<ConsumeMessage>();
    await this.#consumer.consume(queue, (message) => {
      if (message !== null) inbox.push(message);
    });
    return inbox;
  }
}
