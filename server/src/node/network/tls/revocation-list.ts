/** Reads when certificate revocation lists expire. Node.js has no function for that. */

/** The validity of a revocation list, in Unix milliseconds. */
export interface RevocationTimes {
  readonly beginMs: number;
  readonly endMs: number;
}

const block = /-----BEGIN X509 CRL-----([^-]*)-----END X509 CRL-----/g;

const sequence = 0x30;
const utcTime = 0x17;
const generalizedTime = 0x18;

/**
 * Returns the validity of the lists in a PEM file, for each CA that of its newest one. Skips lists
 * that have no end.
 */
export function revocationTimes(pem: Uint8Array): readonly RevocationTimes[] {
  const text = Buffer.from(pem).toString('latin1');
  const newest = new Map<string, RevocationTimes>();
  for (const [, base64 = ''] of text.matchAll(block)) {
    // CertificateList is a sequence that begins with TBSCertList (RFC 5280, section 5.1).
    const [list] = elementsOf(Buffer.from(base64, 'base64'));
    const [signed] = elementsOf(list?.content ?? empty);
    if (signed?.tag !== sequence) continue;
    const elements = elementsOf(signed.content);
    const isTime = ({ tag }: Element): boolean => tag === utcTime || tag === generalizedTime;
    const [beginMs, endMs] = elements.filter(isTime).map(timeOf);
    // The name of the CA is the element before the times.
    const issuer = elements[elements.findIndex(isTime) - 1]?.content.toString('hex') ?? '';
    if (beginMs === undefined || endMs === undefined) continue;
    if (endMs > (newest.get(issuer)?.endMs ?? 0)) newest.set(issuer, { beginMs, endMs });
  }
  return [...newest.values()];
}

interface Element {
  readonly tag: number;
  readonly content: Buffer;
}

const empty = Buffer.alloc(0);

/** Splits DER into its elements. Ends early if a length is invalid. */
function elementsOf(der: Buffer): readonly Element[] {
  const elements: Element[] = [];
  for (let at = 0; at + 2 <= der.length;) {
    const first = der.readUInt8(at + 1);
    // From 128 on, the rest of the byte is the size of the length.
    const size = first < 128 ? 0 : first - 128;
    const begin = at + 2 + size;
    if (size > 6 || begin > der.length) break;
    const end = begin + (size === 0 ? first : der.readUIntBE(at + 2, size));
    elements.push({ tag: der.readUInt8(at), content: der.subarray(begin, end) });
    at = end;
  }
  return elements;
}

/** Converts `YYMMDDHHMMSSZ` or `YYYYMMDDHHMMSSZ`. */
function timeOf({ content }: Element): number {
  const text = content.toString('latin1');
  const long = text.length > 13 ? text : `${Number(text.slice(0, 2)) < 50 ? '20' : '19'}${text}`;
  return Date.parse(long.replace(/^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d)Z$/, '$1-$2-$3T$4:$5:$6Z'));
}
