/** How long `until` waits, in ms. It is shorter than AVA's timeout, which does not print the output. */
const waitMsMax = 200_000;

/** The output of processes. */
export class Heard {
  #text = '';
  readonly #polls = new Set<() => void>();

  /** The whole output. */
  get text(): string {
    return this.#text;
  }

  add(text: string): void {
    this.#text += text;
    for (const poll of this.#polls) poll();
  }

  /** Resolves when the output matches. Rejects with the end of the output if it never does. */
  until(pattern: RegExp): Promise<void> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        this.#polls.delete(poll);
        const end = this.#text.slice(-4_000);
        reject(new Error(`no output matched ${pattern} within ${waitMsMax} ms:\n${end}`));
      }, waitMsMax).unref();
      const poll = (): void => {
        if (!pattern.test(this.#text)) return;
        // Each poll reads the whole output again.
        this.#polls.delete(poll);
        clearTimeout(timer);
        resolve();
      };
      this.#polls.add(poll);
      poll();
    });
  }
}
