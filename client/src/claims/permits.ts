/**
 * Gets permits for the steps of a client that wait for a limit (semantics 5.28).
 *
 * The limit `payments` is a take limit of the space `limits`. A step writes the permit `['payments']`
 * there, claims any such tuple, and removes it when its function has ended. Permits have a lease, so a
 * step that stops waiting, or whose process dies, need not clean up. In the space of the jobs, they
 * would count towards its quotas, and templates without a tag would match them.
 */
import { clearInterval, setInterval, setTimeout } from 'node:timers';
import type { Admin } from '../admin/admin.ts';
import { orAborted } from '../calls/space-address.ts';
import { isRetryable, TupletError } from '../error.ts';
import type { Space } from '../space.ts';
import type { Permit, Permits } from './step-limits.ts';

/** A permit expires after this many ms, unless it is claimed. */
const permitLeaseMs = 10_000;
/** A waiting step writes another permit after this many ms, well before its last one expires. */
const renewalMs = 4_000;
/** How long the client remembers that a limit exists, in ms. */
const definedMs = 1_000;

interface PermitHost {
  readonly admin: Admin;
  space(name: string): Space;
}

export class SpacePermits implements Permits {
  readonly #client: PermitHost;
  /** The lookups of the last `definedMs`, by limit. */
  readonly #lookups = new Map<string, Promise<void>>();

  constructor(client: PermitHost) {
    this.#client = client;
  }

  async claim(limit: string, signal: AbortSignal, stallTimeoutMs?: number): Promise<Permit> {
    const { name, tag } = placeOf(limit);
    const space = this.#client.space(name);
    const write = async (): Promise<void> => {
      await this.#check(limit, signal);
      await space.write([tag], { leaseMs: permitLeaseMs, signal });
    };
    await write();
    // Wait in a single `claim` call, so that the step keeps its place in the queue.
    const waiting = new AbortController();
    const end = (): void => waiting.abort();
    let failure: unknown;
    const renewals = setInterval(() => {
      write().catch((error: unknown) => {
        if (isRetryable(error)) return;
        failure = error;
        end();
      });
    }, renewalMs);
    try {
      const stall = stallTimeoutMs === undefined ? {} : { stallTimeoutMs };
      const options = { signal: AbortSignal.any([signal, waiting.signal]), maxFailures: 0 };
      return await space.claim([tag], { ...options, ...stall });
    } catch (error) {
      throw failure ?? error;
    } finally {
      clearInterval(renewals);
    }
  }

  /** Rejects unless the limit exists. Without one, each permit would be ready at once. */
  #check(limit: string, signal: AbortSignal): Promise<void> {
    let lookup = this.#lookups.get(limit);
    if (lookup === undefined) {
      lookup = this.#poll(limit);
      this.#lookups.set(limit, lookup);
      const forget = (): boolean => this.#lookups.delete(limit);
      lookup.then(() => setTimeout(forget, definedMs).unref(), forget);
    }
    return orAborted(lookup, signal);
  }

  async #poll(limit: string): Promise<void> {
    const { name, tag } = placeOf(limit);
    const space = await this.#client.admin.describeSpace(name).catch((error: unknown) => {
      if (TupletError.from(error).reason !== 'SPACE_NOT_FOUND') throw error;
    });
    if (space?.takeLimits.some((each) => each.tag === tag)) return;
    if (space?.takeLimits.some(({ tags }) => tags?.includes(tag)))
      throw new Error('it has several tags; give it only one, and name that in all its steps');
    throw new Error(
      `it is not defined; run for example \`tuplet space ${space ? 'set' : 'create'} ${name} --take-limit ${tag}=5/1s\``,
    );
  }
}

function placeOf(limit: string): { readonly name: string; readonly tag: string } {
  const at = limit.lastIndexOf('/') + 1;
  return { name: `${limit.slice(0, at)}limits`, tag: limit.slice(at) };
}
