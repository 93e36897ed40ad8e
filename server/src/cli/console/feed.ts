/**
 * Asks the cluster for its state every 2 s, once for all open pages, and not at all while none is
 * open.
 */
import { type Client, TupletError } from '@tuplet/client';
import { problemsOf, warningsOf } from '../cluster-status/cluster-health.ts';
import { headOf, hintsOf } from '../cluster-status/cluster-status.ts';
import { type ClusterSample, ratedLoads } from '../cluster-status/rates.ts';
import { slownesses, slowProblems } from '../cluster-status/slow-nodes.ts';
import { poll } from '../jobs/cluster-sample.ts';
import { type IdleWorker, idleWorkers, kindsOf, termsOf } from '../jobs/kinds.ts';
import { shownCalls } from '../jobs/waiting-calls.ts';
import { StuckFinder } from '../jobs/why-jobs-wait.ts';
import { explain } from '../terminal/exit.ts';
import { pause } from '../terminal/pause.ts';
import type { News, Sample } from './api.ts';
import { Charted } from './chart-series.ts';
import { shownNodes, shownPartitions } from './shown-cluster.ts';

/** Time between two samples, in ms. */
const everyMs = 2_000;
/** The second sample comes sooner, because rates and latencies need two. */
const soonMs = 500;
/** Rates and latencies are those of this period, in ms, so that the numbers do not jump. */
const ratedMs = 10_000;

/** Jobs can be rare, so the rates of their kinds are those of this period, in ms. */
const kindsRatedMs = 60_000;

export type Follower = (news: News) => void;

export class Feed {
  readonly #client: Client;
  /** For users that cannot observe the cluster. They can still read tuples. */
  readonly #nothing: Sample;
  readonly #followers: Set<Follower> = new Set();
  /** What the pages have seen in the last minutes. */
  readonly charted: Charted = new Charted();
  readonly #stuck: StuckFinder;
  /** The takes that waited at the last poll. */
  workers: readonly IdleWorker[] = [];
  /** Those of the last `kindsRatedMs`, or else the last one. */
  #samples: readonly ClusterSample[] = [];
  /** The last sample, also if no page was open since. */
  #known: Sample;
  #latest: News | undefined;
  #stop: AbortController | undefined;

  constructor(client: Client, isReadOnly: boolean) {
    this.#client = client;
    this.#stuck = new StuckFinder(client);
    this.#nothing = {
      isReadOnly,
      isLoading: false,
      cluster: '',
      problems: [],
      hints: [],
      nodes: [],
      partitions: [],
      spaces: [],
      kinds: [],
      stuck: [],
      points: 0,
      waiting: [],
    };
    this.#known = this.#nothing;
  }

  /** The last known loads of the spaces. Empty if the user cannot observe them. */
  get spaces(): Sample['spaces'] {
    return this.#known.spaces;
  }

  /** The last known kinds of jobs. Empty if the user cannot observe and read them. */
  get kinds(): Sample['kinds'] {
    return this.#known.kinds;
  }

  /**
   * Calls `follower` at once with what is known, and then with each sample. Returns a function that
   * ends this.
   */
  follow(follower: Follower): () => void {
    this.#followers.add(follower);
    follower(this.#latest ?? { ...this.#known, isLoading: true });
    if (this.#stop === undefined) {
      this.#stop = new AbortController();
      void this.#run(this.#stop.signal);
    }
    return () => {
      this.#followers.delete(follower);
      if (this.#followers.size > 0) return;
      this.#stop?.abort();
      this.#stop = undefined;
      this.#latest = undefined;
    };
  }

  async #run(signal: AbortSignal): Promise<void> {
    do {
      const news = await poll({ client: this.#client }, signal)
        .then((now) => this.#sampleOf(now))
        .catch((error: unknown) => this.#withoutSample(error));
      if (signal.aborted) return;
      this.#latest = news;
      if (!('error' in news)) this.#known = news;
      for (const follower of this.#followers) follower(news);
    } while (await pause(this.#samples.length === 1 ? soonMs : everyMs, signal));
  }

  #withoutSample(error: unknown): News {
    const isDenied = error instanceof TupletError && error.reason === 'PERMISSION_DENIED';
    return isDenied ? this.#nothing : { error: explain(error).text };
  }

  async #sampleOf(now: ClusterSample): Promise<Sample> {
    const recent = this.#samples.filter(({ atMs }) => now.atMs - atMs <= kindsRatedMs);
    const before = recent.find(({ atMs }) => now.atMs - atMs <= ratedMs) ?? this.#samples.at(-1);
    const kinds = kindsOf(
      recent.find((each) => termsOf(each) === termsOf(now)),
      now,
    );
    this.#samples = [...recent, now];
    const { cluster } = now;
    this.workers = idleWorkers(cluster);
    const spaces = ratedLoads(before, now);
    this.charted.add(spaces, Date.now());
    const slow = before === undefined ? [] : slownesses(before, now);
    return {
      ...this.#nothing,
      cluster: headOf(cluster),
      problems: [...problemsOf(cluster), ...warningsOf(cluster), ...slowProblems(cluster, slow)],
      hints: hintsOf(cluster),
      nodes: shownNodes(before, now, slow),
      partitions: shownPartitions(cluster),
      spaces,
      kinds,
      stuck: await this.#stuck.find(kinds, this.workers),
      points: this.charted.count,
      waiting: shownCalls(cluster),
    };
  }
}
