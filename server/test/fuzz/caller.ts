/** Sends calls to node 1, and measures what each costs. */
import { setTimeout as pause } from 'node:timers/promises';
import { Client, credentials, type StatusObject, status } from '@grpc/grpc-js';
import { decodeStatus, type ReceivedFailure, STATUS_TRAILER } from '@tuplet/proto';
import { present } from '../../src/base/assert.ts';
import { Prng } from '../prng.ts';
import { damaged, RoundAnswers } from './answers.ts';
import { type Call, describe, inner } from './call.ts';
import type { FuzzedNodes } from './nodes.ts';
import { type Rpc, rpcs } from './schema.ts';

/** Calls that wait, and streams, stay open beside the next calls for this long, in ms. */
const deadlineMs = 10_000;
/** A call counts as waiting once the nodes were idle at this many polls. */
const idlePollsMax = 3;
const pollMs = 15;
/** Reading the metrics costs more than a small call, so they are read after this much CPU time, in ms. */
const meteredMsMin = 40;
const rejectionCodes = new Set([
  status.INVALID_ARGUMENT,
  status.RESOURCE_EXHAUSTED,
  status.NOT_FOUND,
]);

export interface Outcome {
  /** The error of the call, or the first one inside its answers. */
  failure?: Pick<ReceivedFailure, 'code' | 'message' | 'metadata'>;
  /** The first failure that lies in the request itself, unlike a lost claim or a key that exists. */
  rejection?: Outcome['failure'];
  /** False without a failure: the call still waits. */
  isAccepted: boolean;
  /** The names of the fields of its answers. */
  readonly answered: Set<string>;
  /** `addedBytes`: about how much larger its log entries are than the request. */
  readonly cost: { cpuMs: number; work: number; addedBytes: number };
}

/** A call, the time at which it was sent, and all calls of its round. */
export interface Sent {
  readonly call: Call;
  readonly atMs: number;
  readonly round: readonly Call[];
}

export class FuzzCaller {
  answers: RoundAnswers = new RoundAnswers('');
  /** The last calls. */
  readonly sent: Sent[] = [];
  readonly counts: ReadonlyMap<Rpc, { sent: number; accepted: number; error: string }> = new Map(
    rpcs.map((rpc) => [rpc, { sent: 0, accepted: 0, error: '' }]),
  );
  readonly #nodes: FuzzedNodes;
  readonly #client: Client;
  readonly #open = new Set<{ cancel(): void }>();
  #round: Call[] = [];
  #rounds = 0;
  #work = 0;

  constructor(nodes: FuzzedNodes) {
    this.#nodes = nodes;
    this.#client = new Client(nodes.gateway.address, credentials.createInsecure());
  }

  /** Continues in a new space. Dropping the old one bounds the memory and the disk of a long run. */
  async beginRound(): Promise<void> {
    for (const stream of this.#open) stream.cancel();
    this.#rounds += 1;
    this.answers = new RoundAnswers(`round-${this.#rounds}`);
    await this.#nodes.reset(this.answers.space);
    this.#work = await this.#nodes.work();
    this.#round = [];
  }

  /** Resolves when the call has ended or waits. Throws once a fault was found. */
  async send(call: Call): Promise<Outcome> {
    const nodes = this.#nodes;
    if (nodes.faults.length > 0) throw new Error('stopped at the first fault');
    this.#round.push(call);
    if (this.sent.push({ call, atMs: Date.now(), round: this.#round }) > 1_000) this.sent.shift();
    const isAlone = (): boolean => this.sent.at(-1)?.call === call;
    const before = nodes.usage();
    const cost = { cpuMs: 0, work: 0, addedBytes: 0 };
    const outcome: Outcome = { isAccepted: false, answered: new Set(), cost };
    const { stream, ended } = this.#start(call, outcome);
    for (const part of call.parts) {
      // Encoded only now, because it can refer to answers on this stream.
      for (let each = 0; each < part.times; each += 1) {
        const bytes = this.answers.encode(inner(part));
        // Node 1 gets the request twice: from the client, and in the log.
        cost.addedBytes -= 2 * bytes.length;
        stream.write(call.damage === undefined ? bytes : damaged(bytes, new Prng(call.damage)));
      }
      if (!part.field.isRepeated) stream.end();
      for (let idlePolls = 0; this.#open.has(stream) && idlePolls < idlePollsMax;) {
        await Promise.race([ended, pause(pollMs)]);
        // Other calls can keep the nodes busy for as long as this one waits.
        if (!isAlone()) idlePolls += outcome.isAccepted || outcome.failure ? 1 : 0.05;
        else if (stream.writableLength === 0 && nodes.isIdle()) idlePolls += 1;
      }
    }
    const after = nodes.usage();
    cost.cpuMs = after.cpuMs - before.cpuMs;
    cost.addedBytes += after.receivedBytes - before.receivedBytes;
    if (cost.cpuMs >= meteredMsMin && isAlone()) {
      const total = await nodes.work();
      cost.work = total - this.#work;
      this.#work = total;
    }
    return { ...outcome, cost: { ...cost } };
  }

  /** Opens a stream that fills in the outcome. On the wire, every kind of RPC is such a stream. */
  #start(call: Call, outcome: Outcome) {
    const { rpc } = call;
    const { answers } = this;
    const same = (bytes: Buffer): Buffer => bytes;
    const deadline = Date.now() + deadlineMs;
    const stream = this.#client.makeBidiStreamRequest(rpc.path, same, same, { deadline });
    const count = present(this.counts.get(rpc), 'each RPC must be counted');
    count.sent += 1;
    const fail = (failure: NonNullable<Outcome['failure']>): void => {
      if (failure.code === status.INTERNAL || failure.code === status.UNKNOWN)
        this.#nodes.faults.push(
          `${status[failure.code]}: ${failure.message}, for ${describe(call)}`,
        );
      outcome.failure ??= failure;
      if (rejectionCodes.has(failure.code)) outcome.rejection ??= failure;
      outcome.isAccepted = false;
      count.error = failure.message;
    };
    stream.on('data', (bytes: Buffer) => {
      const { names, failures } = answers.add(rpc, bytes);
      outcome.cost.addedBytes -= bytes.length;
      for (const name of names) outcome.answered.add(name);
      for (const failure of failures) fail(failure);
      if (outcome.isAccepted || outcome.failure) return;
      outcome.isAccepted = true;
      count.accepted += 1;
    });
    this.#open.add(stream);
    stream.on('error', ({ code, details, metadata }: Error & StatusObject) => {
      const [bytes] = metadata.get(STATUS_TRAILER);
      const failure = bytes instanceof Buffer ? decodeStatus(bytes) : undefined;
      fail(failure ?? { code, message: details, metadata: new Map() });
    });
    const ended = new Promise((resolve) => stream.on('end', resolve).on('error', resolve));
    return { stream, ended: ended.then(() => this.#open.delete(stream)) };
  }
}
