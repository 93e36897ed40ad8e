/** Knows whether the running code belongs to a transaction or a handler, and rejects the calls that it must not make. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { errorFor, type TupletError } from '../base/error.ts';
import type { Method } from '../base/error-call-site.ts';
import { warnOnce } from '../base/warn-once.ts';
import type { Location } from '../grpc/cluster-url.ts';

/** The client and the space of a call. */
export interface Target {
  readonly host: { readonly location: Location };
  readonly spaceName: string;
}

/** A run of a transaction's function. */
export const transactionScope: AsyncLocalStorage<{
  readonly target: Target;
  readonly run: { readonly isRunning: boolean };
}> = new AsyncLocalStorage();

/** A run of a worker's handler. */
export interface HandlerScope {
  readonly jobs: readonly {
    readonly claim: { readonly id: number; readonly token: number; readonly ending: unknown };
  }[];
  /** Returns the error for a call. Set only between the start of a wait and the end of the handler. */
  fence?: (() => TupletError) | undefined;
  /** The tags that it has changed outside steps, if any. See `checkBorrowed`. */
  borrowed?: Set<string> | undefined;
}

/** Set inside the function of a step, or of a claim's transaction. */
export const stepScope: AsyncLocalStorage<object> = new AsyncLocalStorage();

/** The handler that the running code belongs to. */
export const handlerScope: AsyncLocalStorage<HandlerScope> = new AsyncLocalStorage();

/** Throws if a method of a space must not be called here. */
export function checkScope(method: Method, { host, spaceName }: Target): void {
  const { target, run } = transactionScope.getStore() ?? {};
  if (run?.isRunning && target !== undefined) {
    const isSame =
      target.spaceName === spaceName && target.host.location.name === host.location.name;
    const message = `space.${method.name} was called inside a transaction, but is not a part of it; ${isSame ? 'use `tx`, or ' : ''}move the call out of the function`;
    if (isSame && (target.host === host || host.location.isFolder))
      throw errorFor('REQUEST_INVALID', message);
    // A repeated read of another space does no harm, and tests use a second client to provoke a conflict.
    warnOnce(message);
  }
  const { fence, borrowed } = handlerScope.getStore() ?? {};
  if (fence !== undefined && borrowed === undefined) throw fence();
}

/** Throws if a method of a claim is called inside a transaction. It would take effect even if that run is discarded. */
export function checkOutsideTransaction({ name }: Method): void {
  if (!transactionScope.getStore()?.run.isRunning) return;
  const message = `claim.${name.replace('claim.', '')} was called inside a transaction, but is not a part of it; call it before or after the transaction`;
  throw errorFor('REQUEST_INVALID', message);
}
