/**
 * AdminService methods that stream their answer: the data for backups, and the diagnostics of a
 * node.
 */
import type { PeerTransport } from '../../node/network/peer-transport.ts';
import { RejectedError } from '../codecs/rejected.ts';
import type { AdminMethods } from './admin.ts';
import { type ReadGroupPorts, readGroupMethod } from './read-group.ts';

/** The methods of AdminService in this file. */
export type StreamName = 'readGroup' | 'snapshotCluster' | 'readDiagnostics';

/** A text file. It contains no tuples. */
export interface DiagnosticFile {
  readonly name: string;
  readonly text: string;
}

/** Collects the files. */
export type Diagnostics = () => Promise<readonly DiagnosticFile[]>;

/** Functions of the node that these methods call. */
export interface StreamPorts extends ReadGroupPorts {
  readonly snapshotCluster: PeerTransport['snapshotCluster'];
  readonly diagnostics: Diagnostics;
}

/** Call it once for each server, because ReadGroup counts its clients. */
export function streamMethods(): AdminMethods<StreamName> {
  return {
    readGroup: readGroupMethod(),
    async *snapshotCluster(_, ports) {
      throw new RejectedError(yield* ports.snapshotCluster());
    },
    async *readDiagnostics(_, { diagnostics }) {
      for (const { name, text } of await diagnostics()) yield { name, text: withoutSecrets(text) };
    },
  };
}

/** Tokens of Tuplet, JSON Web Tokens, and the passwords and queries of URLs. */
const secrets = [
  /\btuplet_[\w-]{43}(?![\w-])/g,
  /\beyJ[\w-]+\.[\w-]+\.[\w-]*/g,
  /(?<=:\/\/)[^\s/@"]+(?=@)/g,
  /(?<=\bhttps?:\/\/[^\s?"]*\?)[^\s"]+/g,
];

/** Hides secrets that an operator may have written into an option or a path. */
function withoutSecrets(text: string): string {
  return secrets.reduce((hidden, secret) => hidden.replace(secret, '(hidden)'), text);
}
