/**
 * Rules of conduct between replicas, beyond safety: a term begins only with a majority's consent, a
 * leader that transfers its leadership or has left accepts no entries.
 */
import { type Configuration, isVoter } from '../../src/core/raft/configuration.ts';
import { type Entry, EntryKind, type Message, MessageKind } from '../../src/core/raft/message.ts';
import type { RaftOptions } from '../../src/core/raft/options.ts';
import { Role } from '../../src/core/raft/state.ts';
import type { Accuse, Claim, Suspect } from './ledger.ts';

/** Messages of one life that allow a replica to begin a term and to lead it. */
interface Licence {
  readonly life: number;
  /** The replicas that consented, by requested term. */
  readonly consents: Map<number, Set<number>>;
  /** The numbers of its vote requests, and the replicas that voted for it in reply. */
  readonly requests: Set<number>;
  readonly votes: Map<number, Set<number>>;
  /** Terms that a leader asked it to begin. */
  readonly asked: Set<number>;
}

/** See the top of the file. */
export class Conduct {
  readonly #accuse: Accuse;
  readonly #options: Pick<RaftOptions, 'preVote'>;
  readonly #licences = new Map<number, Licence>();

  constructor(accuse: Accuse, options: Pick<RaftOptions, 'preVote'>) {
    this.#accuse = accuse;
    this.#options = options;
  }

  /** Called when a replica sends a message. */
  sent({ id, life }: Suspect, { kind, context }: Message): void {
    if (kind === MessageKind.vote) this.#licenceOf(id, life).requests.add(context);
  }

  /** Called when a message reaches a replica. */
  heard({ id, life }: Suspect, { kind, from, term, reject, context }: Message): void {
    if (kind === MessageKind.timeoutNow) {
      this.#licenceOf(id, life).asked.add(term + 1);
    } else if (kind === MessageKind.preVoteAnswer && !reject) {
      note(this.#licenceOf(id, life).consents, term, from);
    } else if (kind === MessageKind.voteAnswer && !reject) {
      const { requests, votes } = this.#licenceOf(id, life);
      if (requests.has(context)) note(votes, term, from);
    }
  }

  /** Called after each event of a replica, with its previous claim in this life. */
  claimed(suspect: Suspect, before: Claim | undefined, claim: Claim): void {
    if (claim.role === Role.leader && before?.role !== Role.leader) this.#isElected(suspect, claim);
    if (claim.role !== Role.candidate) return;
    if (before?.role === Role.candidate && before.term === claim.term) return;
    if (this.#options.preVote) this.#isAllowed(suspect, claim);
    const { log, id } = suspect;
    for (let index = claim.applied + 1; index <= claim.committed; index += 1) {
      if (log.entry(index)?.kind !== EntryKind.change) continue;
      this.#accuse('one change under way', `${id} campaigns with the change at ${index} unapplied`);
      return;
    }
  }

  /** Answers of a replica, with its commit index: up to there its log matches every leader's. */
  answered({ id }: Suspect, committed: number, answers: readonly Message[]): void {
    for (const { kind, reject, index } of answers) {
      if (kind !== MessageKind.appendAnswer || !reject || index > committed) continue;
      this.#accuse('log matching', `${id} rejects entry ${index}, but has committed ${committed}`);
    }
  }

  /** Entries that a leader adds in its own term; `handsOver`: it is transferring its leadership. */
  added({ id }: Suspect, claim: Claim, handsOver: boolean, entries: readonly Entry[]): void {
    if (!isVoter(claim.configuration, id)) {
      this.#accuse('removed replica', `${id} logs ${entries[0]?.index}, but is not a voter`);
    }
    if (handsOver) {
      this.#accuse('transfer', `${id} logs ${entries[0]?.index} during a transfer`);
    }
  }

  #isAllowed({ id, life }: Suspect, { term, configuration }: Claim): void {
    const { consents, asked } = this.#licenceOf(id, life);
    if (asked.has(term)) return;
    const from = new Set(consents.get(term)).add(id);
    if (isMajority(configuration, (voter) => from.has(voter))) return;
    this.#accuse('pre-vote', `${id} begins term ${term} with pre-votes only from ${[...from]}`);
  }

  #isElected({ id, life }: Suspect, { term, configuration }: Claim): void {
    const from = new Set(this.#licenceOf(id, life).votes.get(term)).add(id);
    if (isMajority(configuration, (voter) => from.has(voter))) return;
    this.#accuse(
      'earlier life',
      `${id} leads term ${term} with votes only from ${[...from]} in life ${life}`,
    );
  }

  #licenceOf(id: number, life: number): Licence {
    const known = this.#licences.get(id);
    if (known?.life === life) return known;
    const fresh = {
      life,
      consents: new Map(),
      requests: new Set<number>(),
      votes: new Map(),
      asked: new Set<number>(),
    };
    this.#licences.set(id, fresh);
    return fresh;
  }
}

function note(voters: Map<number, Set<number>>, term: number, from: number): void {
  const known = voters.get(term) ?? new Set();
  known.add(from);
  voters.set(term, known);
}

/** Whether some voters are a majority, in both halves of a joint configuration. */
export function isMajority(
  { voters, outgoing }: Configuration,
  has: (voter: number) => boolean,
): boolean {
  return [voters, outgoing].every(
    (half) => half.length === 0 || half.filter(has).length > half.length / 2,
  );
}

/** Whether every majority of one configuration shares a voter with every majority of another. */
export function majoritiesOverlap(left: Configuration, right: Configuration): boolean {
  const all = [left, right].flatMap(({ voters, outgoing }) => [...voters, ...outgoing]);
  const ids = [...new Set(all)];
  for (let chosen = 0; chosen < 2 ** ids.length; chosen += 1) {
    const has = (voter: number): boolean => (chosen & (1 << ids.indexOf(voter))) !== 0;
    if (isMajority(left, has) && isMajority(right, (voter) => !has(voter))) return false;
  }
  return true;
}
