/** Explains why a certificate was rejected, for example because it has expired or was revoked. */
import type { TLSSocket } from 'node:tls';

export interface CertificateProblem {
  readonly message: string;
  /**
   * Whether the certificate may be valid: this node cannot check it because of its clock or its
   * revocation lists.
   */
  readonly isUnchecked: boolean;
}

/**
 * Why the certificate of a connection is not valid; undefined if it is. `caOption`: the option that
 * names the CA.
 */
export function certificateProblem(
  socket: TLSSocket,
  caOption: string,
): CertificateProblem | undefined {
  if (socket.authorized) return undefined;
  const invalid = (message: string) => ({ message, isUnchecked: false });
  const unchecked = (message: string) => ({ message, isUnchecked: true });
  const { fingerprint256, subject, subjectaltname, valid_from } = socket.getPeerCertificate();
  if (fingerprint256 === undefined) return invalid('it shows no certificate');
  const names = subject?.CN === undefined ? subjectaltname : `CN=${subject.CN}`;
  // Anyone can write anything into a certificate.
  const name = `its certificate (${JSON.stringify(String(names).slice(0, 128)).slice(1, -1)})`;
  const lists = `the revocation list in this node's ${caOption}`;
  // Despite its type, this is an OpenSSL error code and not an error object.
  const reason = String(socket.authorizationError);
  switch (reason) {
    case 'CERT_HAS_EXPIRED':
      return invalid(`${name} has expired`);
    case 'CERT_REVOKED':
      return invalid(`${name} was revoked`);
    case 'INVALID_PURPOSE':
      return invalid(`${name} does not allow client use (clientAuth)`);
    case 'CERT_NOT_YET_VALID':
      return unchecked(`${name} is not valid before ${valid_from} by the clock of this node`);
    case 'CRL_HAS_EXPIRED':
      return unchecked(`${lists} has expired: replace it`);
    case 'CRL_NOT_YET_VALID':
      return unchecked(`${lists} is not valid yet: check the clock of this node`);
    case 'UNABLE_TO_GET_CRL':
      return unchecked(`${lists} is not from the CA of ${name}: add the list of that CA`);
    default:
      return invalid(`${name} is not signed by a CA in this node's ${caOption} (${reason})`);
  }
}
