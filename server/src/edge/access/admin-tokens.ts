import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { StartError } from '../../node/system/start-error.ts';

/** Minimum length. Shorter tokens could be guessed. */
const lengthMin = 20;

/** The tokens in the file `--admin-token-file`, one per line. They allow everything. */
export class AdminTokens {
  readonly #path: string;
  /** The content of the file. Undefined until it was valid for the first time. */
  #text: string | undefined;
  #hashes: ReadonlySet<string> = new Set();

  /** Throws StartError if the file has no valid token. */
  constructor(path: string) {
    this.#path = path;
    const problem = this.refresh();
    if (problem !== undefined)
      throw new StartError(
        'CERTIFICATES',
        `${problem}; to create a token: (umask 077; openssl rand -hex 32 > ${path})`,
      );
  }

  /** `hash` is a result of `hashOf`. */
  has(hash: string): boolean {
    return this.#hashes.has(hash);
  }

  /** Reads the file again. If it is invalid, returns the reason and keeps the previous tokens. */
  refresh(): string | undefined {
    let text: string;
    try {
      text = readFileSync(this.#path, 'utf8');
    } catch (error) {
      return `cannot read the admin token: ${error instanceof Error ? error.message : error}`;
    }
    if (text === this.#text) return undefined;
    const tokens = text.split(/\s+/).filter((token) => token !== '');
    if (tokens.length === 0 || tokens.some((token) => token.length < lengthMin))
      return `${this.#path} must contain an admin token of at least ${lengthMin} characters`;
    this.#text = text;
    this.#hashes = new Set(tokens.map(hashOf));
    return undefined;
  }
}

/**
 * Returns the SHA-256 hash of a token in hex. Tokens are long random texts, so a slow password hash
 * is not needed.
 */
export function hashOf(token: string): string {
  return createHash('sha256').update(token).digest('hex');
}
