/**
 * Ends client streams on a node that has lost quorum, so that the clients try another node. See
 * "Lost quorum" in DESIGN.md.
 */
import type { Cancel, Clock } from '../../base/environment.ts';
import { every } from '../../base/every.ts';

/** How often a node checks whether it has lost quorum, in ms (DESIGN.md, "Lost quorum"). */
const quorumPollMs = 200;
/**
 * A node without quorum sends waiting clients to other nodes. If they return, it waits longer each
 * time before it does so again. This is the maximum pause, in ms. By then, another node may be able
 * to serve them.
 */
const quorumPauseMsMax = 30_000;

/** A stream that can be ended so that its client tries another node. */
export interface SendAway {
  /** Ends the stream if its client is waiting for a reply or an event. Returns whether it did. */
  sendAway(): boolean;
}

/**
 * Regularly checks the quorum. While it is lost, ends the streams of waiting clients. Clients that
 * come back have found no better node, so the next round starts later: the pause doubles each time.
 */
export function watchQuorum(
  clock: Clock,
  hasLostQuorum: () => boolean,
  streams: () => Iterable<SendAway>,
  /** Called after each check with its result. */
  onChecked: (hasLostQuorum: boolean) => void,
): Cancel {
  let pauseMs = 0;
  let notBeforeMs = Number.NEGATIVE_INFINITY;
  const poll = (): void => {
    const nowMs = clock.monotonicMs();
    const isSo = hasLostQuorum();
    onChecked(isSo);
    if (!isSo) {
      pauseMs = 0;
      notBeforeMs = Number.NEGATIVE_INFINITY;
    } else if (nowMs >= notBeforeMs) {
      const sent = [...streams()].filter((stream) => stream.sendAway());
      // If no stream was ended, check again without a pause.
      if (sent.length > 0) {
        pauseMs = Math.min(quorumPauseMsMax, Math.max(quorumPollMs, 2 * pauseMs));
        notBeforeMs = nowMs + pauseMs;
      }
    }
  };
  return every(clock, quorumPollMs, poll);
}
