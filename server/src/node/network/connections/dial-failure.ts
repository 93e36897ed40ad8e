/** Explains to this node's operator why another node cannot be reached. */

const ownCertificate = "it may not accept this node's certificate; its log has the reason";

/** Patterns in the errors of grpc-js and OpenSSL, with our own wording. The first match wins. */
const reasons: readonly (readonly [RegExp, string])[] = [
  [/wrong version number|packet length too long/, 'it does not use TLS, but this node does'],
  [/certificate has expired/, 'its certificate has expired'],
  [/certificate is not yet valid/, 'its certificate is not valid yet'],
  [/unsupported certificate purpose/, 'its certificate does not allow server use (serverAuth)'],
  [
    /self.signed certificate|unable to (verify|get)/,
    "its certificate is not signed by a CA in this node's --tls-ca",
  ],
  [/Failed to connect|alert/, `it closed the connection: ${ownCertificate}`],
];

/** Extracts the reason from a grpc-js status, without its prefixes and timestamps. */
export function dialFailure(details: string, isSecure: boolean): string {
  const found =
    /Last error: (?:Error(?: \[\w+\])?: )?(.*?)(?: \([\dT:.Z-]+\))?\. Resolution note: /s;
  const reason = found.exec(details)?.[1]?.trim() ?? details;
  if (isSecure) return reasons.find(([pattern]) => pattern.test(reason))?.[1] ?? reason;
  return reason === 'Failed to connect'
    ? 'it closed the connection: it may require TLS, which this node does not use'
    : reason;
}
