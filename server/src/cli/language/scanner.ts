import { UsageError } from '../terminal/exit.ts';
import { printable } from '../terminal/terminal.ts';

/** How much of a long text the error shows before and after the mistake, in characters. */
const shownCharacters = 100;

/**
 * Thrown for an invalid tuple or template. The message shows the position of the mistake and how to
 * fix it.
 */
export class LanguageError extends UsageError {
  override readonly name = 'LanguageError';
  /** Position in the text, from 0. */
  readonly position: number;

  constructor(message: string, text: string, position: number) {
    const from = Math.max(0, position - shownCharacters);
    const to = position + shownCharacters;
    const before = `${from > 0 ? '…' : ''}${printable(text.slice(from, position))}`;
    const after = `${printable(text.slice(position, to))}${to < text.length ? '…' : ''}`;
    super(`${message}\n  ${before}${after}\n  ${' '.repeat(before.length)}^`);
    this.position = position;
  }
}

/** A bare word or a quoted text. */
export interface Atom {
  readonly text: string;
  readonly quoted: boolean;
  readonly position: number;
}

/** These characters end a bare word. `..` does as well. */
const stops = ',|;[]{}:"';

/** Splits a typed tuple or template into words, and reports mistakes with their position. */
export class Scanner {
  readonly text: string;
  #position = 0;

  constructor(text: string) {
    this.text = text;
  }

  get position(): number {
    return this.#position;
  }

  /** Whether only spaces are left. */
  get ended(): boolean {
    this.blanks();
    return this.#position >= this.text.length;
  }

  /** Throws if there is more text. */
  end(): void {
    if (this.ended) return;
    this.fail(
      this.sees(':') ? 'a text with : needs double quotes' : 'expected , between two fields',
    );
  }

  blanks(): void {
    while (/\s/.test(this.text.charAt(this.#position))) this.#position++;
  }

  /** Consumes `sign` if it comes next. Returns whether it did. */
  accept(sign: string): boolean {
    this.blanks();
    if (!this.text.startsWith(sign, this.#position)) return false;
    this.#position += sign.length;
    return true;
  }

  /** Consumes `sign`. Throws if something else comes next. */
  expect(sign: string): void {
    if (!this.accept(sign)) this.fail(`expected ${sign}`);
  }

  /** Whether `sign` comes next. */
  sees(sign: string): boolean {
    this.blanks();
    return this.text.startsWith(sign, this.#position);
  }

  /** Reads the next bare word or quoted text. */
  atom(): Atom {
    this.blanks();
    const position = this.#position;
    if (this.sees('"')) return { text: this.#quoted(), quoted: true, position };
    let end = position;
    while (end < this.text.length && !this.#ends(end)) end++;
    const text = this.text.slice(position, end).trimEnd();
    if (text === '') this.fail('expected a value');
    if (/\s/.test(text)) this.fail('a text with blanks needs double quotes', position);
    this.#position = end;
    return { text, quoted: false, position };
  }

  fail(message: string, position: number = this.#position): never {
    throw new LanguageError(message, this.text, position);
  }

  #ends(position: number): boolean {
    return stops.includes(this.text.charAt(position)) || this.text.startsWith('..', position);
  }

  /** Reads a JSON string. */
  #quoted(): string {
    const match = /^"(?:[^"\\]|\\.)*"/s.exec(this.text.slice(this.#position));
    if (match === null) this.fail('the quote is not closed');
    try {
      const text: unknown = JSON.parse(match[0]);
      if (typeof text !== 'string') this.fail('expected a quoted text');
      this.#position += match[0].length;
      return text;
    } catch (cause) {
      if (cause instanceof LanguageError) throw cause;
      return this.fail('not a JSON string: escape with \\" \\\\ \\n \\t \\u0000');
    }
  }
}
