/** Verifies JSON Web Tokens of an identity provider. */
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import {
  createRemoteJWKSet,
  customFetch,
  errors,
  type JSONWebKeySet,
  type JWTPayload,
  jwksCache,
  jwtVerify,
} from 'jose';
import { hostClock } from '../../node/system/clock.ts';
import { StartError } from '../../node/system/start-error.ts';
import type { Failure } from '../../schema/failure.ts';
import type { KnownToken } from './users-and-roles.ts';

/**
 * How far the clock of an identity provider can differ from this node's, in ms. JSON Web Tokens stay
 * valid for this long after their expiry.
 */
const webTokenSkewMs = 30_000;
/** How often a node loads the keys of an identity provider again, in ms. Providers rarely change them. */
const webKeysPollMs = 600_000;
/** The same for keys in a file, in ms. */
const webKeyFilePollMs = 5_000;
/**
 * Minimum time between two loads of the keys because of tokens with unknown keys, in ms. Such tokens
 * wait for the next load. If a server is silent for longer, the SDK switches to another one.
 */
const webKeysPauseMs = 1_000;

export interface JsonWebTokenOptions {
  /** File or `https://` URL with the public keys, as a JSON Web Key Set. */
  readonly keys: string;
  /** Required `aud` of a token. */
  readonly audience: string;
  /** Required `iss` of a token. Undefined allows any. */
  readonly issuer?: string;
}

/** Only algorithms with public keys. A shared secret must not be in a published key set. */
const algorithms = ['ES256', 'ES384', 'ES512', 'EdDSA', 'Ed25519', 'PS256', 'PS384', 'PS512'];
algorithms.push('RS256', 'RS384', 'RS512');

export class JsonWebTokens {
  readonly #options: JsonWebTokenOptions;
  readonly #onProblem: (message: string) => void;
  /** The keys that were loaded last. */
  readonly #keys: ReturnType<typeof createRemoteJWKSet>;
  readonly #pollMs: number;
  /** When the last load began, by the monotonic clock. */
  #loadedMs = Number.NEGATIVE_INFINITY;
  /** Why the last load failed. Undefined if it succeeded. */
  #problem: Failure | undefined;
  /** The running or next load. Undefined if none is planned. */
  #loading: Promise<Failure | undefined> | undefined;

  /**
   * `onProblem` is called with a log message if the keys cannot be loaded later. Throws StartError
   * if the file is invalid. Keys at a URL are loaded by the first `refresh`.
   */
  constructor(options: JsonWebTokenOptions, onProblem: (message: string) => void) {
    const { keys } = options;
    this.#options = options;
    this.#onProblem = onProblem;
    // `#load` decides when to load the keys. Until it succeeds, the known ones stay in use.
    const lasting = {
      cacheMaxAge: Number.POSITIVE_INFINITY,
      cooldownDuration: Number.POSITIVE_INFINITY,
    };
    const isUrl = /^https?:/.test(keys);
    this.#pollMs = isUrl ? webKeysPollMs : webKeyFilePollMs;
    this.#keys = isUrl
      ? createRemoteJWKSet(new URL(keys), lasting)
      : createRemoteJWKSet(pathToFileURL(keys), {
          ...lasting,
          [customFetch]: async () => new Response(await readFile(keys)),
          [jwksCache]: { uat: Date.now(), jwks: keysIn(keys) },
        });
    if (!isUrl && !this.#keys.fresh) throw unreadable(keys, 'it must have a list of "keys"');
  }

  /** Loads the keys again if they may have changed. Call it regularly. */
  refresh(): void {
    if (performance.now() - this.#loadedMs >= this.#pollMs) void this.#load();
  }

  /** Returns the user and the expiry of a token, or why it is rejected. */
  async verify(token: string): Promise<KnownToken | Failure> {
    if (this.#keys.fresh) {
      const known = await this.#check(token);
      if (known !== undefined) return known;
    }
    // The identity provider may have new keys.
    const problem = await this.#load();
    return problem ?? (await this.#check(token)) ?? invalid('its signature matches no key');
  }

  /** Returns undefined if none of the known keys has signed the token. */
  async #check(token: string): Promise<KnownToken | Failure | undefined> {
    const { audience, issuer } = this.#options;
    try {
      const { sub, exp = 0 } = await this.#claimsOf(token);
      // jose only checks that it is present.
      if (typeof sub !== 'string') return invalid('"sub" must be a string');
      return { user: sub, endMs: exp * 1_000 + webTokenSkewMs };
    } catch (error) {
      if (error instanceof errors.JWKSNoMatchingKey) return undefined;
      if (error instanceof errors.JWSSignatureVerificationFailed) return undefined;
      if (error instanceof errors.JWTExpired) return invalid('it has expired');
      if (!(error instanceof errors.JOSEError) || error instanceof errors.JWKSInvalid)
        return this.#unavailable(error);
      const claim = error instanceof errors.JWTClaimValidationFailed ? error.claim : undefined;
      const wanted = claim === 'aud' ? audience : claim === 'iss' ? issuer : undefined;
      return invalid(`${error.message}${wanted === undefined ? '' : `; expected ${wanted}`}`);
    }
  }

  async #claimsOf(token: string): Promise<JWTPayload> {
    const { audience, issuer } = this.#options;
    const expected = {
      algorithms,
      audience,
      requiredClaims: ['exp', 'sub'],
      clockTolerance: webTokenSkewMs / 1_000,
      currentDate: new Date(hostClock.wallMs()),
      ...(issuer === undefined ? {} : { issuer }),
    };
    try {
      return (await jwtVerify(token, this.#keys, expected)).payload;
    } catch (error) {
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
      // The token does not name its key, so try all of them.
      for await (const key of error) {
        const result = await jwtVerify(token, key, expected).catch((failure: unknown) => {
          if (!(failure instanceof errors.JWSSignatureVerificationFailed)) throw failure;
        });
        if (result !== undefined) return result.payload;
      }
      throw new errors.JWSSignatureVerificationFailed();
    }
  }

  /**
   * Loads the keys, but not more often than every `webKeysPauseMs`. All tokens that arrive before
   * the next load share it. So forged tokens cannot overload the identity provider.
   */
  async #load(): Promise<Failure | undefined> {
    const isSoon = performance.now() - this.#loadedMs < webKeysPauseMs;
    // Clients retry, and this tells them the reason. While a call waits, the server seems to hang.
    if (isSoon && this.#loading === undefined && this.#problem !== undefined) return this.#problem;
    this.#loading ??= this.#loadAfterPause().finally(() => {
      this.#loading = undefined;
    });
    return this.#loading;
  }

  async #loadAfterPause(): Promise<Failure | undefined> {
    const pauseMs = this.#loadedMs + webKeysPauseMs - performance.now();
    if (pauseMs > 0) await pause(pauseMs, undefined, { ref: false });
    this.#loadedMs = performance.now();
    try {
      await this.#keys.reload();
      this.#problem = undefined;
    } catch (error) {
      this.#problem = this.#unavailable(error);
    }
    return this.#problem;
  }

  /** Logs why the keys are not usable. Returns the error for callers, which cannot fix that. */
  #unavailable(error: unknown): Failure {
    const rest = this.#keys.fresh ? '; the previous keys stay valid' : '';
    this.#onProblem(`${unreadable(this.#options.keys, error).message}${rest}`);
    const message = 'cannot check the JSON Web Token: the server cannot load the keys for it';
    return { reason: 'AUTHENTICATION_UNAVAILABLE', message, retryMs: webKeysPauseMs };
  }
}

/** Reads a file with keys at the start. Throws StartError. */
function keysIn(path: string): JSONWebKeySet {
  try {
    return JSON.parse(readFileSync(path, 'utf8'));
  } catch (error) {
    throw unreadable(path, error);
  }
}

function unreadable(keys: string, cause: unknown): StartError {
  return new StartError(
    'CERTIFICATES',
    `cannot read a JSON Web Key Set from ${keys}: ${reasonOf(cause)}`,
    { cause },
  );
}

function reasonOf(error: unknown): string {
  // The message quotes the content, which is a secret if the option names the wrong file.
  if (error instanceof SyntaxError) return 'it does not contain JSON';
  if (!(error instanceof Error)) return String(error);
  // `fetch` has the reason in the cause.
  const { cause, message } = error;
  return cause instanceof Error ? `${message}: ${reasonOf(cause)}` : message;
}

function invalid(why: string): Failure {
  return { reason: 'UNAUTHENTICATED', message: `the JSON Web Token is invalid: ${why}` };
}
