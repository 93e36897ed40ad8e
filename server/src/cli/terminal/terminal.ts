/**
 * Writes all output to the terminal, and escapes control sequences, which could come from tuples.
 */
import { createInterface } from 'node:readline/promises';

/**
 * Control characters except line breaks, and characters that are invisible or reorder text (Unicode
 * category Cf). In JSON and in tuples they occur only inside quotes, where the escaped form means
 * the same.
 */
const unprintable = /(?!\n)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** Escapes these characters, for example as `\u001b`. */
export function printable(text: string): string {
  return text.replace(unprintable, (character) =>
    [...Array(character.length).keys()]
      .map((at) => `\\u${character.charCodeAt(at).toString(16).padStart(4, '0')}`)
      .join(''),
  );
}

/** Prints a result on standard output. */
export function print(text: string): void {
  process.stdout.write(`${printable(text)}\n`);
}

/** Prints a result. Resolves with false if it could not be written. */
export function printed(text: string): Promise<boolean> {
  return new Promise((resolve) => {
    process.stdout.write(printable(text));
    // Write the line break separately: if the disk fills up during a write, only the next write
    // reports it.
    process.stdout.write('\n', (error) => resolve(error === undefined || error === null));
  });
}

/** Prints a line for people on standard error. */
export function say(text: string): void {
  process.stderr.write(`${printable(text)}\n`);
}

/**
 * Prints the error output of a command that `tuplet work` runs. It is not escaped, as if the user
 * had run the command directly.
 */
export function forward(chunk: Uint8Array): void {
  process.stderr.write(chunk);
}

/** In a terminal, a command asks before it changes more tuples than this. */
export const unaskedMax = 10;

/** Asks a question. Resolves with true if the user answers yes. */
export async function agrees(question: string): Promise<boolean> {
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  try {
    // Ctrl-C and Ctrl-D close it without an answer.
    const closed = new Promise<string>((resolve) => terminal.once('close', () => resolve('')));
    const answer = await Promise.race([
      terminal.question(`${question} [y/N] `).catch(() => ''),
      closed,
    ]);
    return /^y(es)?$/i.test(answer.trim());
  } finally {
    terminal.close();
  }
}

/** Draws a text on the whole terminal. `close` brings back what was there before. */
export class Screen {
  readonly #onKey: (key: string) => void;
  #text = '';
  #isOpen = true;

  /** `onKey` gets each key. In this mode, Ctrl-C is a key too (`\x03`) and sends no signal. */
  constructor(onKey: (key: string) => void) {
    this.#onKey = onKey;
    const { stdin, stdout } = process;
    if (stdin.isTTY) stdin.setRawMode(true).on('data', this.#read).resume();
    stdout.on('resize', this.#draw);
    // Also do this after an uncaught error.
    process.once('exit', this.close);
    // Switch to the alternate screen, and hide the cursor.
    stdout.write('\x1b[?1049h\x1b[?25l');
  }

  /** Replaces the text. What does not fit is left out. */
  show(text: string): void {
    this.#text = text;
    this.#draw();
  }

  readonly close = (): void => {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    const { stdin, stdout } = process;
    process.off('exit', this.close);
    stdout.off('resize', this.#draw);
    stdout.write('\x1b[?25h\x1b[?1049l');
    if (stdin.isTTY) stdin.off('data', this.#read).setRawMode(false).pause();
  };

  readonly #read = (chunk: Buffer): void => {
    for (const key of chunk.toString()) this.#onKey(key);
  };

  readonly #draw = (): void => {
    const { columns = 80, rows = 24 } = process.stdout;
    const lines = printable(this.#text).split('\n').slice(0, rows);
    // Overwrite the lines in place, because a cleared screen flickers.
    const drawn = lines.map((line) => `${line.slice(0, columns)}\x1b[K`).join('\n');
    process.stdout.write(`\x1b[H${drawn}\x1b[J`);
  };
}
