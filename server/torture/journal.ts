/**
 * The part of the history that one process writes: each line is in its file before the process
 * continues.
 */
import { openSync, writeSync } from 'node:fs';
import { performance } from 'node:perf_hooks';
import type { Line } from '../sim/check/history.ts';
import { Recorder } from '../sim/check/recorder.ts';

const nsPerMs = 1_000_000;
/** Nanoseconds without a tick after which a pause is recorded: it may have ended a session. */
export const gapNs: number = 200 * nsPerMs;
/** Milliseconds between two ticks. */
const tickMs = 50;
/** Number of operation ids reserved for each process. */
const idsPerProcess = 1_000_000;

/** The time of the history: CLOCK_MONOTONIC in nanoseconds, the same in all processes of the machine. */
export function nowNs(): number {
  return Number(process.hrtime.bigint());
}

/** The journal's access to its process; tests provide their own. */
export interface JournalEnvironment {
  nowNs(): number;
  /** Milliseconds that the event loop has been idle. */
  idleMs(): number;
  write(text: string): void;
  /** Runs after the present turn. */
  soon(run: () => void): void;
}

/** Appends to a file. When `write` returns, the kernel has the line, so it survives a SIGKILL. */
export function fileEnvironment(path: string): JournalEnvironment {
  const file = openSync(path, 'a');
  return {
    nowNs,
    idleMs: () => performance.nodeTiming.idleTime,
    write: (text) => {
      writeSync(file, text);
    },
    soon: (run) => {
      setImmediate(run);
    },
  };
}

/** Makes the ids of a process unique among all processes; sessions use ids of operations. */
function renumbered(line: Line, firstId: number): Line {
  const told = 'id' in line ? { ...line, id: firstId + line.id } : line;
  if (!('session' in told) || told.session === undefined) return told;
  return { ...told, session: firstId + told.session };
}

/**
 * The file of one client process. It detects pauses of its own process and records each as a
 * `pause` line, which starts at the last tick: its sessions may have expired since.
 */
export class Journal {
  readonly recorder: Recorder;
  readonly #environment: JournalEnvironment;
  readonly #process: string;
  #aliveNs: number;
  #idleMs: number;
  #heldUpMs = 0;

  /** `ordinal` identifies the process within a history, from 0. */
  constructor(environment: JournalEnvironment, name: string, ordinal: number) {
    this.#environment = environment;
    this.#process = name;
    this.#aliveNs = environment.nowNs();
    this.#idleMs = environment.idleMs();
    const firstId = ordinal * idsPerProcess;
    this.recorder = new Recorder(
      () => this.#timeNs(),
      (line) => this.#write(renumbered(line, firstId)),
    );
  }

  /** Starts to detect pauses. */
  startTicking(): void {
    setInterval(() => this.tick(), tickMs).unref();
  }

  /** Shows that the process runs. */
  tick(): void {
    this.#timeNs();
  }

  /**
   * Milliseconds for which the present turn was paused in its middle; 0: it was not. In such a
   * turn, the SDK checked the lease before the pause. In a turn that began after a pause, it must
   * have checked it since.
   */
  get heldUpMs(): number {
    this.#timeNs();
    return this.#heldUpMs;
  }

  #timeNs(): number {
    const timeNs = this.#environment.nowNs();
    const idleMs = this.#environment.idleMs();
    const aliveNs = this.#aliveNs;
    const silentNs = timeNs - aliveNs;
    const idleNs = (idleMs - this.#idleMs) * nsPerMs;
    this.#aliveNs = timeNs;
    this.#idleMs = idleMs;
    if (silentNs <= gapNs) return timeNs;
    const forMs = Math.ceil(silentNs / nsPerMs);
    const pause = { kind: 'fault', fault: 'pause', process: this.#process, forMs } as const;
    this.#write({ ...pause, time: aliveNs });
    if (idleNs < silentNs / 2) {
      this.#heldUpMs = forMs;
      this.#environment.soon(() => {
        this.#heldUpMs = 0;
      });
    }
    return timeNs;
  }

  #write(line: Line): void {
    this.#environment.write(`${JSON.stringify(line)}\n`);
  }
}
