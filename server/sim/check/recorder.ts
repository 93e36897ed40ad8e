/** Writes a history: adds ids and times to the lines, in the order that the format requires. */
import type {
  ArgumentsJson,
  EventJson,
  FoundJson,
  Homes,
  Line,
  OutcomeJson,
  ResultJson,
  Stop,
} from './history.ts';

/** Receives the lines. Belongs to the run. */
export class Recorder {
  readonly #nowNs: () => number;
  readonly #write: (line: Line) => void;
  readonly #open = new Map<number, { readonly process: string; readonly operation: string }>();
  #operations = 0;

  /** `nowNs` is the run's clock. `write` gets each line at once. */
  constructor(nowNs: () => number, write: (line: Line) => void) {
    this.#nowNs = nowNs;
    this.#write = write;
  }

  /** Number of invoked operations. */
  get operations(): number {
    return this.#operations;
  }

  start(settings: { readonly [name: string]: unknown }): void {
    this.#write({ kind: 'start', format: 1, time: this.#nowNs(), settings });
  }

  /**
   * Call this before the request can be sent. Returns the operation's id. `time` is for operations
   * that began earlier.
   */
  invoke(
    process: string,
    operation: string,
    asked: ArgumentsJson,
    time: number = this.#nowNs(),
  ): number {
    const id = ++this.#operations;
    this.#open.set(id, { process, operation });
    this.#write({ kind: 'invoke', id, process, operation, arguments: asked, time });
    return id;
  }

  /** Call this when the application has the answer. A second answer is ignored. */
  complete(id: number, outcome: OutcomeJson, result: ResultJson, session?: number): void {
    const open = this.#open.get(id);
    if (open === undefined) return;
    this.#open.delete(id);
    const of = session === undefined ? {} : { session };
    this.#write({ kind: 'complete', id, ...open, ...of, outcome, result, time: this.#nowNs() });
  }

  /** A server sent these tuples to a caller without a session. */
  given(process: string, found: readonly FoundJson[]): void {
    if (found.length === 0) return;
    this.#write({ kind: 'given', process, time: this.#nowNs(), found });
  }

  event(id: number, process: string, event: EventJson): void {
    this.#write({ kind: 'event', id, process, time: this.#nowNs(), event });
  }

  cursor(id: number, process: string, places?: Stop['places']): void {
    const known = places === undefined ? {} : { places };
    this.#write({ kind: 'cursor', id, process, time: this.#nowNs(), ...known });
  }

  /** The time of the history, in ns. */
  get nowNs(): number {
    return this.#nowNs();
  }

  /** The session of a process, or the named one, may have ended from now on, or since `time`. */
  end(
    process: string,
    reason: 'closed' | 'lost' | 'killed',
    session?: number,
    time: number = this.#nowNs(),
  ): void {
    const of = session === undefined ? {} : { session };
    this.#write({ kind: 'end', process, ...of, time, reason });
  }

  fault(fault: string, what: { readonly process?: string; readonly forMs?: number } = {}): void {
    this.#write({ kind: 'fault', fault, time: this.#nowNs(), ...what });
  }

  /** Call it at the end of a run with splits. */
  layout(homes: Homes): void {
    this.#write({ kind: 'layout', time: this.#nowNs(), ...homes });
  }

  quiet(): void {
    this.#write({ kind: 'quiet', time: this.#nowNs() });
  }
}
