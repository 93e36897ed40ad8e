/**
 * Looks up the id of a space before its first call, and again when a server reports that it is out
 * of date.
 */

import type { Layout } from '@tuplet/proto';
import type { CallRequestInit } from '@tuplet/proto/contract';
import { TupletError } from '../base/error.ts';
import type { NameOrId, SpaceReference } from '../engine/operation.ts';
import { Placement } from '../engine/partition-of-request.ts';
import { withinTimeout } from './time-left.ts';

/**
 * Timeout of the first lookup, in ms. The caller repeats it until the timeout of the call is over.
 * If this were longer, a call that times out could not say why.
 */
const lookupMs = 2_000;
/**
 * The timeout doubles after each failure, at most this often. Otherwise a busy server would never
 * answer in time.
 */
const lookupDoublingsMax = 3;

interface SpaceIdentity {
  readonly id: number;
  readonly mapEpoch: number;
}

/** `Admin` implements it. */
export interface SpaceDirectory {
  describeSpace(name: string, options: { readonly timeoutMs: number }): Promise<SpaceIdentity>;
}

/** The layout for each answer of `describeSpace`. It is hidden, because only the SDK computes partitions. */
export const layouts: WeakMap<SpaceIdentity, Layout> = new WeakMap();

/**
 * The id of a space, and the version of the cluster map that contains it (semantics 6.12). The
 * client looks them up for the first call, and again when the server reports that the version is
 * out of date.
 */
export class SpaceAddress implements SpaceReference {
  readonly name: string;
  /** See SpaceReference. Contains the space's name until its id is known. */
  reference: NameOrId;
  /** Whether id and map version are known. */
  isKnown = false;
  #placement: Placement | undefined;
  readonly #directory: SpaceDirectory;
  /** The running lookup. All calls that need it share it. */
  #looking: Promise<void> | undefined;
  /** Number of lookups that have failed since the last answer. */
  #failures = 0;

  constructor(name: string, directory: SpaceDirectory) {
    this.name = name;
    this.#directory = directory;
    this.reference = { name };
  }

  /** Looks up id and map version. Rejects with SPACE_NOT_FOUND if the space does not exist. */
  resolve(signal?: AbortSignal): Promise<void> {
    this.#looking ??= this.#lookUp().finally(() => {
      this.#looking = undefined;
    });
    return withinTimeout(this.#looking, () => (signal ? { signal } : {}));
  }

  partitionOf(request: CallRequestInit): number {
    return this.#placement?.partitionOf(request) ?? 0;
  }

  refresh(done: (error: TupletError | undefined) => void): void {
    this.resolve().then(
      () => done(undefined),
      (error: unknown) => done(TupletError.from(error)),
    );
  }

  async #lookUp(): Promise<void> {
    const described = await this.#describe();
    const { id, mapEpoch } = described;
    const layout = layouts.get(described);
    this.#placement = layout && new Placement(layout);
    this.reference = { id, mapEpoch };
    this.isKnown = true;
  }

  async #describe(): Promise<SpaceIdentity> {
    const timeoutMs = lookupMs * 2 ** Math.min(this.#failures, lookupDoublingsMax);
    this.#failures += 1;
    try {
      const space = await this.#directory.describeSpace(this.name, { timeoutMs });
      this.#failures = 0;
      return space;
    } catch (error) {
      const failure = TupletError.from(error);
      if (failure.reason !== 'SPACE_NOT_FOUND') throw failure;
      // Forget the id. After a restore, the cluster can assign it to another space.
      this.reference = { name: this.name };
      this.isKnown = false;
      const { name } = this;
      throw failure.saying(
        `no space is called "${name}"; correct the name, or create the space with client.admin.createSpace('${name}')`,
      );
    }
  }
}
