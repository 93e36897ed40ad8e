/** Certificates for tests, made by OpenSSL. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Certificates } from '../../src/node/network/tls/peer-credentials.ts';

/** Differences from a valid certificate. */
export interface CertificateOptions {
  /** Its names in OpenSSL's notation. Default: `IP:127.0.0.1`. */
  readonly names?: string;
  /** The start and end of its validity, as `YYYYMMDDHHMMSSZ`. Default: two days from now. */
  readonly valid?: readonly [string, string];
  /** Its purpose in OpenSSL's notation. Default: everything. */
  readonly usage?: string;
  /** Whether it may sign other certificates. */
  readonly isAuthority?: boolean;
}

/** A certificate authority, and the files of certificates that it has signed. */
export class Authority {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'tuplet-tls-'));

  private constructor(above: Authority | undefined) {
    if (above === undefined) {
      this.#openssl('req', '-x509', ...newKey, '-keyout', 'ca.key', '-out', 'ca.pem', ...forDays);
      return;
    }
    const { certificate, key } = above.sign('between', { isAuthority: true });
    copyFileSync(certificate, this.file);
    copyFileSync(key, join(this.folder, 'ca.key'));
  }

  /** Creates an authority for a test, or one below another. */
  static for(t: ExecutionContext, above?: Authority): Authority {
    const made = new Authority(above);
    t.teardown(() => rmSync(made.folder, { recursive: true }));
    return made;
  }

  /** The path of its own certificate. */
  get file(): string {
    return join(this.folder, 'ca.pem');
  }

  /** Creates `NAME.pem` and `NAME.key` in its folder, and replaces earlier ones. */
  sign(name: string, options: CertificateOptions = {}): { certificate: string; key: string } {
    const { names = 'IP:127.0.0.1', usage, valid, isAuthority = false } = options;
    const extensions = [
      `subjectAltName=${names}`,
      `basicConstraints=CA:${isAuthority}`,
      usage === undefined ? '' : `extendedKeyUsage=${usage}`,
    ];
    writeFileSync(join(this.folder, 'extensions'), extensions.join('\n'));
    this.#openssl('req', ...newKey, '-keyout', 'key', '-out', 'request', '-subj', `/CN=${name}`);
    const signing = ['-in', 'request', '-out', 'pem', '-extfile', 'extensions'];
    if (valid === undefined) {
      const by = ['-CA', 'ca.pem', '-CAkey', 'ca.key', '-CAcreateserial', '-days', '2'];
      this.#openssl('x509', '-req', ...by, ...signing);
    } else this.#signWithin(valid, signing);
    // Replaces both files as close together as possible.
    this.#openssl('pkey', '-in', 'key', '-out', `${name}.key`);
    this.#openssl('x509', '-in', 'pem', '-out', `${name}.pem`);
    return { certificate: join(this.folder, `${name}.pem`), key: join(this.folder, `${name}.key`) };
  }

  /** Reads certificate files. */
  certificates(name: string, options: CertificateOptions = {}): Certificates {
    const { certificate, key } = this.sign(name, options);
    return {
      authority: readFileSync(this.file),
      certificate: readFileSync(certificate),
      key: readFileSync(key),
    };
  }

  /** `openssl x509` only supports whole days. */
  #signWithin([from, to]: readonly [string, string], signing: readonly string[]): void {
    writeFileSync(join(this.folder, 'settings'), settings);
    writeFileSync(join(this.folder, 'index'), '');
    const by = ['-cert', 'ca.pem', '-keyfile', 'ca.key', '-md', 'sha256', '-notext', '-batch'];
    const when = ['-startdate', from, '-enddate', to];
    this.#openssl('ca', '-config', 'settings', ...by, ...when, ...signing);
  }

  /** Revokes `NAME.pem`, and returns the list of revoked certificates. Default: valid for two days. */
  revoke(name: string, validSeconds = 172_800): string {
    writeFileSync(join(this.folder, 'settings'), settings);
    writeFileSync(join(this.folder, 'index'), '');
    const by = ['-config', 'settings', '-cert', 'ca.pem', '-keyfile', 'ca.key', '-md', 'sha256'];
    this.#openssl('ca', ...by, '-revoke', `${name}.pem`);
    const end = ['-crlsec', String(validSeconds)];
    this.#openssl('ca', ...by, '-gencrl', ...end, '-out', 'list');
    return readFileSync(join(this.folder, 'list'), 'utf8');
  }

  #openssl(...args: readonly string[]): void {
    execFileSync('openssl', args, { cwd: this.folder, stdio: 'ignore' });
  }
}

const settings =
  '[ca]\ndefault_ca=a\n[a]\ndatabase=index\nrand_serial=yes\nnew_certs_dir=.\npolicy=p\n[p]\ncommonName=supplied\n';
const newKey = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes'];
const forDays = ['-days', '2', '-subj', '/CN=authority'];
