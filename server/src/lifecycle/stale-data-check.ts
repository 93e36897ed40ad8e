/**
 * Detects that another node has started with an older copy of its data. Such a node has forgotten
 * writes that it acknowledged, so its votes could make the cluster lose them.
 *
 * The number of a node's newest log frame grows with each write and each start. Every node reports
 * its own, and saves those of the others in `peers.json`.
 */
import type { Clock, Disk } from '../base/environment.ts';
import type { NodeId } from '../base/ids.ts';
import { StartError } from '../node/system/start-error.ts';
import type { Hello } from '../schema/gen/peer.ts';
import { type JsonFile, readJson, writeJson } from './json-file.ts';

/** How often a node saves how far the other nodes have written their logs, in ms. */
const peerLogSaveMs = 10_000;

const file: JsonFile = { name: 'peers.json', what: "record of other nodes' logs" };

/** The newest frame that a node has reported, and the `life` of the process that reported it. */
interface Reported {
  readonly node: NodeId;
  readonly frame: number;
  readonly life: number;
}

interface StaleDataCheckOptions {
  readonly disk: Disk;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  /** Number of the newest frame of this node's log. */
  readonly ownFrame: () => number;
  readonly onWarning: (message: string) => void;
}

export class StaleDataCheck {
  readonly #options: StaleDataCheckOptions;
  readonly #peers: Map<NodeId, Reported>;
  readonly #oldCopies = new Set<NodeId>();
  #ownReported: number;
  #isSaved = true;
  #savedMs = Number.NEGATIVE_INFINITY;
  #saving: Promise<void> = Promise.resolve();

  private constructor(options: StaleDataCheckOptions, peers: readonly Reported[]) {
    this.#options = options;
    this.#peers = new Map(peers.map((peer) => [peer.node, peer]));
    this.#ownReported = options.ownFrame();
  }

  /** Reads what earlier runs of this node have saved. Rejects with FormatError or DiskError. */
  static async open(options: StaleDataCheckOptions): Promise<StaleDataCheck> {
    const saved = await readJson(options.disk, file).catch((error: unknown) => {
      if (!(error instanceof StartError)) throw error;
      options.onWarning(
        `${error.message}: this node may not detect older copies of other nodes' data`,
      );
      return undefined;
    });
    return new StaleDataCheck(options, (saved as { peers?: readonly Reported[] })?.peers ?? []);
  }

  /**
   * The newest own frame that this run has reported to any node. It does not grow while all nodes
   * reject this one, so an older copy cannot catch up with its original.
   */
  get ownReported(): number {
    return this.#ownReported;
  }

  /** Returns the newest own frame, for a report to another node. */
  report(): number {
    this.#ownReported = this.#options.ownFrame();
    return this.#ownReported;
  }

  /** The nodes that were rejected because their data is an older copy. */
  get oldCopies(): ReadonlySet<NodeId> {
    return this.#oldCopies;
  }

  /** Checks a node that is not connected yet. Returns false if its data is an older copy. */
  admits({ from, life, logFrame }: Hello): boolean {
    const known = this.#peers.get(from);
    // A start writes a frame, so another process must have more.
    const least = known === undefined ? 0 : known.frame + (known.life === life ? 0 : 1);
    if (logFrame < least) {
      this.#oldCopies.add(from);
      return false;
    }
    this.#oldCopies.delete(from);
    if (known?.life === life && known.frame === logFrame) return true;
    this.#peers.set(from, { node: from, frame: logFrame, life });
    void this.save();
    return true;
  }

  /** Handles a report of a connected node. */
  reported(node: NodeId, frame: number): void {
    // Only a late message of an earlier connection was rejected.
    this.#oldCopies.delete(node);
    const known = this.#peers.get(node);
    if (known === undefined || frame <= known.frame) return;
    this.#peers.set(node, { ...known, frame });
    this.#isSaved = false;
    if (this.#options.clock.monotonicMs() - this.#savedMs >= peerLogSaveMs) void this.save();
  }

  /** Saves the reports. Resolves when they are on disk, or after a warning if that fails. */
  save(): Promise<void> {
    const { disk, clock, onWarning } = this.#options;
    this.#isSaved = false;
    this.#savedMs = clock.monotonicMs();
    this.#saving = this.#saving.then(async () => {
      // The previous write already contained everything.
      if (this.#isSaved) return;
      this.#isSaved = true;
      try {
        await writeJson(disk, file, { peers: [...this.#peers.values()] });
      } catch (error) {
        onWarning(`cannot save ${file.name}: ${error instanceof Error ? error.message : error}`);
      }
    });
    return this.#saving;
  }
}
