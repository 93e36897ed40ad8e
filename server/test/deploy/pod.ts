/** Runs the container of a StatefulSet as a kubelet would: with its own network, processes and volumes. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chownSync,
  closeSync,
  fchownSync,
  mkdirSync,
  openSync,
  readFileSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { tupletCommand } from '../process/command.ts';
import { repositoryRoot } from '../repository.ts';
import type { Manifest } from './tools.ts';

/** The network of the pods and the Kubernetes API. */
export const apiAddress = '10.99.0.1';

const user = 1000;

/** Connects pods that are started later. Call it in its own network namespace. */
export function addBridge(): void {
  for (const command of [
    'link set lo up',
    'link add pods address 02:00:00:00:00:01 type bridge',
    `address add ${apiAddress}/24 dev pods`,
    'link set pods up',
  ])
    execFileSync('ip', command.split(' '));
}

/** Mounts this machine's file system with the pod's volumes, then runs process 1. */
const startScript = `set -e
folder=$1 address=$2; shift 2
mount --make-rprivate /
mount -t tmpfs tmpfs "$folder/root"
mkdir "$folder/root/upper" "$folder/root/work" "$folder/root/all"
mount -t overlay overlay -o "lowerdir=/,upperdir=$folder/root/upper,workdir=$folder/root/work" "$folder/root/all"
cd "$folder/root/all"
mkdir -p data scripts admin certificates/nodes certificates/clients run/secrets/kubernetes.io/serviceaccount ".$REPOSITORY"
mount --bind "$folder/data" data
mount --bind "$folder/scripts" scripts
mount --bind "$folder/nodes" certificates/nodes
mount --bind "$folder/clients" certificates/clients
mount --bind "$folder/admin" admin
mount --bind "$folder/account" run/secrets/kubernetes.io/serviceaccount
mount --rbind "$REPOSITORY" ".$REPOSITORY"
mount -t proc proc proc
mount --rbind /dev dev
cp "$folder/hosts" etc/hosts
ln -sf "${tupletCommand}" usr/local/bin/tuplet
until ip link show eth0 >/dev/null 2>&1; do sleep 0.05; done
ip link set lo up
ip address add "$address/24" dev eth0
ip link set eth0 up
exec chroot --userspec=1000:1000 --groups= . "$@"`;

export interface PodOptions {
  readonly folder: string;
  readonly ordinal: number;
  readonly manifests: readonly Manifest[];
  /** Names and addresses, as in /etc/hosts. */
  readonly hosts: string;
  /** The files of the service account. */
  readonly account: Readonly<Record<string, string>>;
}

export class Pod {
  readonly name: string;
  readonly address: string;
  readonly #folder: string;
  readonly #child: ChildProcess;
  // biome-ignore lint/suspicious/noExplicitAny: as in Manifest.
  readonly #container: any;
  readonly #environment: NodeJS.ProcessEnv;
  readonly ended: Promise<unknown[]>;

  constructor({ folder, ordinal, manifests, hosts, account }: PodOptions) {
    const find = (kind: string, suffix = ''): Manifest => {
      const found = manifests.find(
        (each) => each.kind === kind && each.metadata.name === `tuplet${suffix}`,
      );
      if (found === undefined) throw new Error(`no ${kind}`);
      return found;
    };
    this.name = `tuplet-${ordinal}`;
    this.address = addressOf(ordinal);
    this.#folder = join(folder, this.name);
    this.#container = find('StatefulSet')['spec'].template.spec.containers[0];
    const secrets = ['nodes', 'clients', 'admin'].flatMap((secret) =>
      Object.entries<string>(find('Secret', `-${secret}`)['data']).map(([name, value]) => [
        `${secret}/${name}`,
        Buffer.from(value, 'base64').toString(),
      ]),
    );
    this.#write({
      ...Object.fromEntries(secrets),
      ...Object.fromEntries(
        Object.entries(account).map(([name, text]) => [`account/${name}`, text]),
      ),
      'scripts/leave.mjs': find('ConfigMap', '-scripts')['data']['leave.mjs'],
      hosts,
    });
    for (const name of ['data', 'root']) mkdirSync(join(this.#folder, name), { recursive: true });
    chownSync(join(this.#folder, 'data'), user, user);
    const variables = this.#container.env as readonly { name: string; value?: string }[];
    this.#environment = {
      ...Object.fromEntries(variables.map(({ name, value }) => [name, value])),
      ...{ PATH: process.env['PATH'], REPOSITORY: repositoryRoot, POD: this.name, ZONE: '' },
      ...{ KUBERNETES_SERVICE_HOST: apiAddress, KUBERNETES_SERVICE_PORT: '443' },
    };
    const { command, args } = this.#container;
    const namespaces = ['--mount', '--net', '--pid', '--fork', '--kill-child'];
    const start = ['sh', '-c', startScript, 'sh', this.#folder, this.address];
    const withName = args.map((arg: string) => arg.replaceAll('$(POD)', this.name));
    // A file, because the hook opens the log again.
    const log = openSync(join(this.#folder, 'log'), 'a');
    fchownSync(log, user, user);
    this.#child = spawn('unshare', [...namespaces, ...start, ...command, ...withName], {
      env: this.#environment,
      stdio: ['ignore', log, log],
    });
    closeSync(log);
    this.ended = once(this.#child, 'exit');
  }

  get log(): string {
    return readFileSync(join(this.#folder, 'log'), 'utf8');
  }

  #write(files: Readonly<Record<string, string>>): void {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(this.#folder, name)), { recursive: true });
      writeFileSync(join(this.#folder, name), text, { mode: 0o644 });
    }
  }

  /** Connects the pod to the others. Resolves when its process has its own network. */
  async plug(): Promise<void> {
    const own = `/proc/${this.#child.pid}/ns/net`;
    const read = (path: string): string => execFileSync('readlink', [path], { encoding: 'utf8' });
    while (read(own) === read('/proc/self/ns/net'))
      await new Promise((next) => setTimeout(next, 20));
    const link = `pod${this.name.replace(/\D/g, '')}`;
    const { pid } = this.#child;
    for (const command of [
      `link add ${link} type veth peer name eth0 netns ${pid}`,
      `link set ${link} master pods up`,
    ])
      execFileSync('ip', command.split(' '));
  }

  /** Process 1 of the pod, as the host sees it. */
  get #pid(): string {
    const { pid } = this.#child;
    return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim();
  }

  /** Runs a command in the container. Resolves with its output. */
  async run(...command: readonly string[]): Promise<string> {
    const inside = ['--target', this.#pid, '--net', '--pid', '--mount', '--root', '--wd=/'];
    const user = ['setpriv', '--reuid=1000', '--regid=1000', '--clear-groups'];
    const child = spawn('nsenter', [...inside, ...user, ...command], { env: this.#environment });
    let [output, errors] = ['', ''];
    child.stdout.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
    child.stderr.on('data', (chunk: Buffer) => {
      errors += chunk.toString();
    });
    const [code] = await once(child, 'close');
    if (code !== 0) throw new Error(`${command.join(' ')} ended with ${code}:\n${errors}${output}`);
    return output;
  }

  /** Does nothing if process 1 has already ended. */
  #signal(signal: NodeJS.Signals): void {
    try {
      const first = Number(this.#pid);
      if (first > 0) process.kill(first, signal);
    } catch {
      // It has just ended.
    }
  }

  async isReady(): Promise<boolean> {
    const { path } = this.#container.readinessProbe.httpGet;
    const answer = await fetch(`http://${this.address}:7449${path}`).catch(() => undefined);
    return answer?.ok === true;
  }

  /** Stops the pod as Kubernetes does: first the hook, then SIGTERM. Resolves with the exit code. */
  async stop(): Promise<unknown> {
    // The hook ends with the pod if the node is removed from its cluster.
    await this.run(...this.#container.lifecycle.preStop.exec.command).catch(() => undefined);
    this.#signal('SIGTERM');
    const [code] = await this.ended;
    return code;
  }

  /** Ends process 1, which outlives `unshare`: the kernel forgets --kill-child when the user changes. */
  kill(): void {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    this.#signal('SIGKILL');
    this.#child.kill('SIGKILL');
  }
}

export function addressOf(ordinal: number): string {
  return `10.99.0.${10 + ordinal}`;
}
