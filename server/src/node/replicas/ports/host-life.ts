/**
 * The states of a host: starting, serving, closing, closed or failed. A fatal error during the
 * start rejects the current step. Later it calls `onFatal`, and `close` stops waiting.
 */
export class HostLife {
  readonly #onFatal: (error: Error) => void;
  readonly #onEnd: () => void;
  #state: 'starting' | 'serving' | 'closing' | 'closed' | 'failed' = 'starting';
  #failStep: ((error: Error) => void) | undefined;
  #failClose: (() => void) | undefined;

  constructor(options: {
    /**
     * Called when the host can no longer write to its disk. During the start, the start is rejected
     * instead.
     */
    onFatal: (error: Error) => void;
    /**
     * Called when the host has ended, possibly more than once. No message, turn or answer may
     * follow.
     */
    onEnd: () => void;
  }) {
    this.#onFatal = options.onFatal;
    this.#onEnd = options.onEnd;
  }

  /** Whether the host accepts new work. */
  get isServing(): boolean {
    return this.#state === 'serving';
  }

  /** Whether messages can arrive: from the start until the end. */
  get runs(): boolean {
    return this.#state !== 'failed' && this.#state !== 'closed';
  }

  /** Whether the host is closing or has ended. Start nothing new then. */
  get isEnding(): boolean {
    return this.#state !== 'starting' && this.#state !== 'serving';
  }

  /** Runs one step of the start. Rejects on a fatal error. */
  async step(run: (resolve: () => void) => void): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      this.#failStep = reject;
      run(resolve);
    });
    this.#failStep = undefined;
  }

  /** Call it when the start is complete. */
  serve(): void {
    this.#state = 'serving';
  }

  /**
   * Starts to close. The promise resolves only if a fatal error or `abandon` interrupts the
   * shutdown.
   */
  beginClosing(): Promise<void> {
    this.#state = 'closing';
    return new Promise((resolve) => {
      this.#failClose = resolve;
    });
  }

  /** Call it when all accepted work is done and the host is closed. */
  closed(): void {
    this.#end('closed');
  }

  /** Ends the host at once, without waiting for its work. */
  abandon(): void {
    if (this.#state === 'closed') return;
    this.#end('failed');
    this.#failClose?.();
  }

  /** Ends the host after a fatal error. Ignores later errors. */
  fail(error: Error): void {
    if (!this.runs) return;
    this.#end('failed');
    if (this.#failStep !== undefined) this.#failStep(error);
    else this.#onFatal(error);
    this.#failClose?.();
  }

  #end(state: 'closed' | 'failed'): void {
    this.#state = state;
    this.#onEnd();
  }
}
