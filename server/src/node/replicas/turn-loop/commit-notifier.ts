import type { Cancel, Clock } from '../../../base/environment.ts';
import type { LogIndex } from '../../../base/ids.ts';
import type { AnyGroup } from '../raft-groups/groups.ts';

/**
 * How long a leader waits before it sends a new commit index on its own, in ms. Usually the next
 * entries contain it, because callers send their next request within this time. Followers publish
 * events later by up to this time.
 */
const commitTellMs = 2;

/**
 * Sends the commit index to followers from which clients read events, if no new entries contain it
 * within `commitTellMs`. Other followers get it with the next entries or heartbeat. One timer
 * serves all groups.
 */
export class CommitNotifier {
  readonly #clock: Clock;
  /** The commit index that each group had not sent when the timer was started. */
  readonly #owed = new Map<AnyGroup, LogIndex>();
  readonly #wake: (group: AnyGroup) => void;
  #cancel: Cancel | undefined;

  /** `wake` requests a turn, which sends the messages. */
  constructor(clock: Clock, wake: (group: AnyGroup) => void) {
    this.#clock = clock;
    this.#wake = wake;
  }

  /** Call it when a group may have committed entries, or when a follower has answered. */
  poll(group: AnyGroup): void {
    const { replica } = group;
    if (this.#owed.has(group) || !replica.owesCommits) return;
    this.#owed.set(group, replica.committed);
    this.#cancel ??= this.#clock.after(commitTellMs, () => this.#tell());
  }

  stop(): void {
    this.#cancel?.();
    this.#owed.clear();
  }

  #tell(): void {
    this.#cancel = undefined;
    const owed = [...this.#owed];
    this.#owed.clear();
    for (const [group, index] of owed) {
      if (group.isRemoved) continue;
      group.replica.tellCommits(index);
      // Newer commits get their own delay.
      this.poll(group);
      this.#wake(group);
    }
  }
}
