/** Parses the certificates of a PEM file, and creates the errors for invalid files. */
import { X509Certificate } from 'node:crypto';
import { StartError } from '../../system/start-error.ts';

const pem = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;

export function parsed(bytes: Buffer, path: string): X509Certificate[] {
  const texts = bytes.toString('latin1').match(pem) ?? [];
  if (texts.length === 0) throw rejected(`${path} has no certificate in PEM`);
  try {
    return texts.map((text) => new X509Certificate(text));
  } catch (error) {
    throw rejected(`${path} has a certificate that cannot be read: ${textOf(error)}`, error);
  }
}

export function hasSigned(authority: X509Certificate, other: X509Certificate): boolean {
  if (authority.fingerprint256 === other.fingerprint256) return true;
  return other.checkIssued(authority) && other.verify(authority.publicKey);
}

export function rejected(message: string, cause?: unknown): StartError {
  return new StartError('CERTIFICATES', message, { cause });
}

export function textOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

export interface CertificatePaths {
  /** The CA certificates that signed the certificates of connecting nodes or clients. */
  readonly authority: string;
  /** The node's own certificate, followed by any intermediate certificates. */
  readonly certificate: string;
  readonly key: string;
}
