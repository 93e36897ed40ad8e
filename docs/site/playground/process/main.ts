/** The script of every process. The first message says whether it is a node or a client. */
import '../system/globals.ts';
import type { NodeId } from '../../../../server/src/base/ids.ts';
import { startNode } from '../../../../server/src/lifecycle/node.ts';
import { type Files, nodeNames } from '../messages.ts';
import { KeptDisk } from '../system/disk.ts';
import { joinNetwork } from '../system/network.ts';
import { onMessage, tellPage } from '../system/page.ts';
import { failureOf, runProgram } from './program.ts';
import { watch } from './watcher.ts';

/** Size of a log segment in bytes: holds two of the largest entries and is quick to prepare. */
const segmentBytes = 8_388_608;

async function serve(name: string, files: Files): Promise<void> {
  const initialMembers = new Map(nodeNames.map((each, at) => [(at + 1) as NodeId, `${each}:7448`]));
  const node = (nodeNames.indexOf(name) + 1) as NodeId;
  await startNode({
    disk: await KeptDisk.from(files),
    listen: `${name}:7447`,
    segmentBytes,
    onFatal: reportError,
    cluster: {
      name,
      listen: `${name}:7448`,
      advertise: `${name}:7448`,
      credentials: { kind: 'insecure' },
      way: { kind: 'initialMembers', node, initialMembers, replicaCount: nodeNames.length },
      onExpelled: reportError,
    },
  });
  tellPage({ kind: 'serving' });
}

// As in Node.js, an error that nothing catches ends the process.
addEventListener('error', (event) => {
  event.preventDefault();
  tellPage(failureOf(event.error, event.lineno));
});
addEventListener('unhandledrejection', (event) => {
  event.preventDefault();
  tellPage(failureOf(event.reason));
});

onMessage((message) => {
  if (message.kind !== 'node' && message.kind !== 'program' && message.kind !== 'watcher') return;
  joinNetwork(message.name);
  if (message.kind === 'node') void serve(message.name, message.files);
  else if (message.kind === 'program') runProgram(message.code);
  else void watch();
});
