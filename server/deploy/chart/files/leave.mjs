// Runs before a pod stops. If the StatefulSet was scaled down, the node first moves its data to the
// other nodes and leaves the cluster. Before a restart it does nothing.
import { execFileSync } from 'node:child_process';
import { openSync, readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { setTimeout as pause } from 'node:timers/promises';

const [, , statefulSet, replicationFactor] = process.argv;
const { POD = '', KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
const account = '/var/run/secrets/kubernetes.io/serviceaccount';
const drainAgainMs = 5_000;
const log = containerLog();
const say = (text) => writeFileSync(log, `${JSON.stringify({ msg: text })}\n`);

/** Kubernetes does not show the output of this script, so it writes to the log of process 1. */
function containerLog() {
  try {
    return openSync('/proc/1/fd/2', 'a');
  } catch {
    return 2;
  }
}

/** The number of pods that the StatefulSet should have. */
async function podsWanted() {
  const read = (name) => readFileSync(`${account}/${name}`, 'utf8');
  const path = `/apis/apps/v1/namespaces/${read('namespace')}/statefulsets/${statefulSet}`;
  const headers = { authorization: `Bearer ${read('token')}` };
  const response = await new Promise((resolve, reject) => {
    const options = { host, port, path, headers, ca: read('ca.crt'), timeout: 5_000 };
    const request = get(options, resolve).on('error', reject);
    request.on('timeout', () => request.destroy(new Error('Kubernetes does not answer')));
  });
  let text = '';
  for await (const chunk of response) text += chunk;
  // 404: the whole release is being deleted.
  if (response.statusCode === 404) return 0;
  if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}: ${text}`);
  return JSON.parse(text).spec.replicas;
}

function tuplet(...args) {
  return execFileSync('tuplet', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', log] });
}

/** The number of this pod's node, or the name of its machine if it has run several processes. */
function ownNode() {
  // The exit code is 1 if the cluster has problems.
  const script = 'tuplet cluster status -o json; [ $? -le 1 ]';
  const status = execFileSync('sh', ['-c', script], { encoding: 'utf8' });
  const isOwn = ({ peerAddress, state }) =>
    state !== 'removed' && peerAddress.startsWith(`${POD}.`);
  const own = JSON.parse(status).nodes.find(isOwn);
  return own?.machine || own?.node;
}

async function mustLeave() {
  const wanted = await podsWanted();
  const isLeaving = Number(POD.slice(POD.lastIndexOf('-') + 1)) >= wanted;
  // Fewer nodes cannot hold all replicas, for instance if all pods are stopped for a while.
  return isLeaving && wanted >= Number(replicationFactor);
}

/**
 * The cluster rejects a drain that does not fit. The pod stops when this script ends, and its replicas
 * would be missing. So it keeps serving until there is room, or the scale-down is undone.
 */
async function drain(node) {
  do {
    try {
      return tuplet('cluster', 'drain', String(node));
    } catch {
      say('the drain has failed, and will be retried: correct the error above, or scale up again');
      await pause(drainAgainMs);
    }
  } while (await mustLeave().catch(() => true));
  throw new Error('the StatefulSet was scaled again, so this pod keeps its data');
}

try {
  if (await mustLeave()) {
    const node = ownNode();
    if (node === undefined) throw new Error(`the cluster has no node at ${POD}`);
    say('the StatefulSet was scaled down: moving all replicas to the other pods');
    await drain(node);
    // The next start with this volume begins with an empty folder.
    writeFileSync('/data/left', '');
    say('all replicas have moved: leaving the cluster');
    tuplet('cluster', 'remove', String(node));
  }
} catch (error) {
  say(`cannot find out whether to leave the cluster, or cannot leave it: ${error.message}`);
}
