/** Random names, data and options. Small sets of values make jobs collide. */
import type { FlowJob, JobsOptions, KeepJobs, RepeatOptions, WorkerOptions } from 'bullmq';
import { Prng } from 'tuplet/test/prng';
import { clock, longMs } from './clock.ts';

/** A program uses a random subset, so that a rare combination is frequent in some programs. */
export const features: readonly string[] = (
  'priority lifo delay jobId attempts removeOn keepLogs deduplication parent parentFailure ' +
  'timestamp limiter metrics large odd'
).split(' ');

export const queueNames: readonly string[] = ['a', 'b', 'ü {c}*'];
const oddStrings = ['', ' ', 'a\0b', '"\\\n', '😀é\u2028', '__proto__', '*?[x]%', 'a:b', '007'];
const oddValues = [null, 0, false, [], {}, -1.5e300, 2 ** 53, '\ud800', { a: [{}, [], null] }];
const parentFailureOptions = [
  'failParentOnFailure',
  'continueParentOnFailure',
  'ignoreDependencyOnFailure',
  'removeDependencyOnFailure',
];

export class Inputs extends Prng {
  readonly #features: readonly string[];

  constructor(seed: number, enabled: readonly string[]) {
    super(seed);
    this.#features = enabled;
  }

  /** True once in `outOf` times, if the program has the feature. */
  uses(feature: string, outOf = 3): boolean {
    return this.chance(1, outOf) && this.#features.includes(feature);
  }

  flag(): boolean {
    return this.chance(1, 2);
  }

  text(): string {
    const [plain, odd] = [this.pick(['x', 'y', 'z']), this.pick(oddStrings)];
    return this.uses('odd') ? odd : plain;
  }

  data(): unknown {
    const [text, odd, bytes] = [this.text(), this.pick(oddValues), this.between(1e5, 5e5)];
    if (this.uses('large', 8)) return { text: 'é.'.repeat(bytes / 3) };
    return this.uses('odd') ? odd : { text };
  }

  jobId(): string {
    const plain = `j${this.below(6)}`;
    const odd = this.pick(['ü😀', 'a b', 'x:y:z', '01', '1.5', '__proto__', 'j\0', 'J1', '\uffee']);
    return this.uses('odd') ? odd : plain;
  }

  deduplicationId(): string {
    return this.pick(['d1', 'd1', 'd:é']);
  }

  schedulerId(): string {
    return this.pick(['s1', 's1', 's2', 's:é']);
  }

  delayMs(): number {
    return this.pick([0, 1, 1_000, 1_000, 5_000, 60_000]);
  }

  priority(): number {
    return this.pick([0, 1, 1, 2, 3, 100, 2 ** 21 - 1]);
  }

  range(): [start: number, end: number] {
    return [this.pick([0, 0, 0, 1, 2, 5, -2]), this.pick([-1, -1, 0, 1, 3, 100, -2])];
  }

  keep(): KeepJobs {
    const [age, count] = [this.pick([1, 5, 60]), this.below(4)];
    return this.pick([{ count }, { age }, { age, count }, { age, limit: 1 }]);
  }

  /** The options that jobs of all kinds can have, also those of a scheduler. */
  templateOptions(): JobsOptions {
    const options: JobsOptions = {};
    if (this.uses('priority')) options.priority = this.priority();
    if (this.uses('lifo')) options.lifo = true;
    if (this.uses('keepLogs')) options.keepLogs = this.between(1, 3);
    if (this.uses('attempts', 2)) {
      options.attempts = this.between(1, 3);
      const backoff = { type: this.pick(['fixed', 'exponential']), delay: this.delayMs() };
      if (this.flag()) options.backoff = this.pick([backoff, 1_000]);
      if (this.chance(1, 4)) options.stackTraceLimit = this.below(2);
    }
    for (const name of ['removeOnComplete', 'removeOnFail'] as const)
      if (this.uses('removeOn')) options[name] = this.pick([true, false, 0, 2, this.keep()]);
    return options;
  }

  jobOptions(isChild = false): JobsOptions {
    const options = this.templateOptions();
    if (this.uses('delay')) options.delay = this.delayMs();
    if (this.uses('jobId')) options.jobId = this.jobId();
    if (this.uses('timestamp', 6)) options.timestamp = clock.now() - this.delayMs();
    if (isChild && this.uses('parentFailure', 1) && this.chance(4, 5))
      return { ...options, [this.pick(parentFailureOptions)]: true };
    if (isChild || !this.uses('deduplication', 2)) return options;
    options.deduplication = { id: this.deduplicationId() };
    if (this.flag()) options.deduplication.ttl = this.pick([longMs, 2 * longMs]);
    for (const mode of ['extend', 'replace', 'reschedule', 'keepLastIfActive'] as const)
      if (this.chance(1, 3)) options.deduplication[mode] = true;
    return options;
  }

  /** Each job has an id, because BullMQ would give it a random one. */
  flow(queues: readonly string[], depth = 0): FlowJob {
    const opts = { jobId: `f${this.below(100_000)}`, ...this.jobOptions(depth > 0) };
    const count = this.pick([[0, 1, 2, 2, 3], [0, 0, 0, 1, 2], [0]][depth] ?? []);
    const children = Array.from({ length: count }, () => this.flow(queues, depth + 1));
    const job = { name: this.text(), queueName: this.pick(queues), data: this.data(), opts };
    // BullMQ rejects it on a job with children.
    if (count > 0) delete opts.deduplication;
    return count === 0 ? job : { ...job, children };
  }

  repeatOptions(): RepeatOptions {
    const options: RepeatOptions = this.flag()
      ? { every: this.pick([1_000, 5_000, 60_000]) }
      : { pattern: this.pick(['* * * * * *', '*/5 * * * * *', '* * * * *']), tz: 'Asia/Kolkata' };
    if (this.chance(1, 4)) options.limit = this.between(1, 3);
    if (this.chance(1, 4)) options.endDate = clock.now() + this.delayMs();
    if (this.chance(1, 4)) options.startDate = clock.now() + this.delayMs() - 1_000;
    else if (options.pattern && this.flag()) options.immediately = true;
    if (options.every && this.chance(1, 4)) options.offset = 300;
    return options;
  }

  workerOptions(): Partial<WorkerOptions> {
    const options: Partial<WorkerOptions> = { maxStalledCount: this.below(3) };
    if (this.flag()) options.name = `worker-${this.below(3)}`;
    if (this.uses('attempts', 4)) options.maxStartedAttempts = 2;
    if (this.uses('limiter')) options.limiter = { max: this.between(1, 6), duration: longMs };
    if (this.uses('metrics', 1)) options.metrics = { maxDataPoints: this.pick([2, 100]) };
    if (this.uses('removeOn', 4)) options.removeOnComplete = this.keep();
    if (this.uses('removeOn', 4)) options.removeOnFail = this.keep();
    return options;
  }
}
