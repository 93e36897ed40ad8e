/** Observes when the SDK's sessions lapse, which its public API does not show. */
import { Session } from '@tuplet/client/engine';

/**
 * Calls `onLapse` whenever a session of this process has not been renewed for a whole lease. From
 * then on, the servers may give its unconfirmed tuples to others. The SDK reports these tuples only
 * when it reaches a server again (semantics 4.9), which can be much later.
 */
export function watchLapses(onLapse: () => void): void {
  const { checkLease } = Session.prototype;
  Session.prototype.checkLease = function (nowMs) {
    const before = this.state;
    checkLease.call(this, nowMs);
    if (this.state !== before) onLapse();
  };
}
