import { isIP } from 'node:net';
import { checkServerIdentity, createSecureContext, type SecureContext } from 'node:tls';
import { ChannelCredentials, type ChannelOptions, Metadata } from '@grpc/grpc-js';
import { unrefSockets } from '@tuplet/proto/grpc-internals';
import { DialedClient } from './dialed-client.ts';
import {
  contentOf,
  type FileSource,
  hostOf,
  isFile,
  mayDial,
  type Security,
  tokenIn,
} from './tls-and-tokens.ts';

/** Creates the client's connections, with their certificates and the access token. */
export class Dialer {
  readonly #security: Security;
  readonly #name: string;
  readonly #isUnref: boolean;
  #context: SecureContext | undefined;

  /** The last token that was read from the file. */
  #token = '';

  /**
   * `name`: that of the client, for operators. `isUnref`: its sockets do not keep the process running.
   * Throws if a file cannot be read, or if a certificate or
   * key is invalid.
   */
  constructor(security: Security, name = '', isUnref = false) {
    this.#security = security;
    this.#name = name;
    this.#isUnref = isUnref;
    this.#secureContext();
    this.metadata();
  }

  /** Whether the client can connect to an address without exposing its token. */
  mayDial(address: string): boolean {
    return mayDial(this.#security, address);
  }

  /** Returns a connection to an address. It connects when it is first used. */
  dial(address: string): DialedClient {
    const secureContext = this.#secureContext();
    if (secureContext === undefined)
      return this.#client(address, ChannelCredentials.createInsecure());
    const name = this.#security.tls?.serverName ?? hostOf(address);
    const credentials = ChannelCredentials.createFromSecureContext(secureContext, {
      checkServerIdentity: (_host, certificate) => checkServerIdentity(name, certificate),
    });
    // TLS does not allow an IP address here.
    const requested = isIP(name) === 0 ? name : 'ip-address.invalid';
    const options = { 'grpc.ssl_target_name_override': requested };
    return this.#client(address, credentials, options);
  }

  #client(
    address: string,
    credentials: ChannelCredentials,
    options?: ChannelOptions,
  ): DialedClient {
    if (this.#isUnref) unrefSockets(credentials);
    return new DialedClient(address, credentials, this.metadata, options);
  }

  /** Returns the metadata of a call: the name and the token of the client, if it has them. */
  readonly metadata = (): Metadata => {
    const metadata = new Metadata();
    // gRPC allows non-ASCII values only for keys that end in `-bin`.
    if (this.#name !== '') metadata.set('client-name-bin', Buffer.from(this.#name));
    const { token } = this.#security;
    if (token !== undefined) metadata.set('authorization', `Bearer ${this.#currentToken(token)}`);
    return metadata;
  };

  /** Calls are few, because most requests share a stream. So each one reads the file again. */
  #currentToken(token: string | FileSource): string {
    if (typeof token === 'string') return token;
    try {
      this.#token = tokenIn(token.file);
    } catch (error) {
      // While the file is being replaced, it may be missing or empty. Keep using the previous token.
      if (this.#token === '') throw error;
    }
    return this.#token;
  }

  #secureContext(): SecureContext | undefined {
    const { tls } = this.#security;
    if (tls === undefined) return undefined;
    const { ca, cert, key } = tls;
    if (this.#context !== undefined && ![ca, cert, key].some(isFile)) return this.#context;
    try {
      this.#context = createSecureContext({
        ca: ca && contentOf(ca, '--ca, TUPLET_CA or the SDK option tls.ca'),
        cert: cert && contentOf(cert, '--cert, TUPLET_CERT or the SDK option tls.cert'),
        key: key && contentOf(key, '--key, TUPLET_KEY or the SDK option tls.key'),
      });
    } catch (error) {
      // While files are being replaced, they may be missing or not fit together. Keep using the
      // previous ones.
      if (this.#context === undefined) throw error;
    }
    return this.#context;
  }
}
