/** Builds the Dockerfile with buildah and runs the image as a container engine would. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import { repositoryRoot } from '../repository.ts';
import { writeBaseImage } from './base-image.ts';

/** The settings in an image. */
interface ImageConfig {
  readonly User: string;
  readonly Env: readonly string[];
  readonly Entrypoint: readonly string[];
  readonly Cmd: readonly string[];
  readonly Healthcheck: { readonly Test: readonly string[] };
}

/** Builds images in a temporary folder. */
class Images {
  readonly #folder: string;

  constructor(folder: string) {
    this.#folder = folder;
  }

  run(...args: readonly string[]): string {
    const storage = [
      '--root',
      join(this.#folder, 'images'),
      '--runroot',
      join(this.#folder, 'run'),
    ];
    return execFileSync('buildah', [...storage, ...args], {
      env: { ...process.env, BUILDAH_ISOLATION: 'chroot' },
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'pipe'],
      maxBuffer: 100_000_000,
    });
  }

  build(image: string, file: string, context: string, ...more: readonly string[]): void {
    const options = ['--format=docker', '--layers=false', '--pull-never', ...more];
    this.run('bud', ...options, '-t', image, '-f', file, context);
  }

  config(image: string): ImageConfig {
    return JSON.parse(this.run('inspect', '--type', 'image', image)).Docker.config;
  }

  /** Returns a folder with the files of an image. */
  mount(image: string): string {
    return this.run('mount', this.run('from', '--pull-never', image).trim()).trim();
  }
}

/** Runs in its own namespaces, mounts the image read-only, and starts its command as process 1. */
const startScript = `set -e
root=$1 data=$2 user=$3; shift 3
mount --make-rprivate /
mount --bind "$root" "$root"
mount -o remount,bind,ro "$root"
mount --bind "$data" "$root/data"
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
busybox ip link set lo up
exec setpriv --no-new-privs /usr/sbin/chroot --userspec="$user" --groups= "$root" "$@"`;

class Container {
  readonly #config: ImageConfig;
  readonly #root: string;
  readonly #child: ChildProcess;
  readonly #ended: Promise<unknown[]>;
  log = '';

  constructor(config: ImageConfig, root: string, data: string, environment: object) {
    this.#config = config;
    this.#root = root;
    const { User, Entrypoint, Cmd } = config;
    const namespaces = ['--mount', '--net', '--pid', '--fork', '--kill-child'];
    const start = ['sh', '-c', startScript, 'sh', root, data, User, ...Entrypoint, ...Cmd];
    this.#child = spawn('unshare', [...namespaces, ...start], {
      env: {
        ...Object.fromEntries(config.Env.map((each) => each.split(/=(.*)/s))),
        ...environment,
      },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    this.#ended = once(this.#child, 'exit');
    for (const stream of [this.#child.stdout, this.#child.stderr])
      stream?.on('data', (chunk: Buffer) => {
        this.log += chunk.toString();
      });
  }

  /** The host's pid of the container's process 1. */
  get #pid(): string {
    const { pid } = this.#child;
    return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim();
  }

  /** Runs a command in the container, as `docker exec` does. */
  run(...command: readonly string[]): string {
    const inside = ['--target', this.#pid, '--net', '--pid', '--mount'];
    const user = ['chroot', `--userspec=${this.#config.User}`, this.#root];
    // The container lacks the files that this process preloads.
    const env = { ...process.env, NODE_OPTIONS: '' };
    return execFileSync('nsenter', [...inside, ...user, ...command], { encoding: 'utf8', env });
  }

  /** Resolves when the health check of the image passes. */
  async healthy(): Promise<void> {
    const [, ...command] = this.#config.Healthcheck.Test;
    for (let tries = 0; tries < 500; tries += 1) {
      try {
        this.run(...command);
        return;
      } catch {
        // Not ready yet.
        await pause(200);
      }
    }
    throw new Error(`the container did not become healthy:\n${this.log}`);
  }

  /** Resolves with the exit code. */
  async ended(): Promise<unknown> {
    const [code] = await this.#ended;
    return code;
  }

  /** Stops the container like `docker stop`. Resolves with the exit code. */
  async stop(): Promise<unknown> {
    process.kill(Number(this.#pid), 'SIGTERM');
    return await this.ended();
  }

  /**
   * Kills process 1, which outlives `unshare`: the kernel clears --kill-child when the user
   * changes.
   */
  kill(): void {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    const first = this.#pid;
    if (first !== '') process.kill(Number(first), 'SIGKILL');
    this.#child.kill('SIGKILL');
  }
}

test('the Dockerfile builds an image that serves without root on a read-only file system', async (t) => {
  // The build installs and compiles everything.
  t.timeout(900_000);
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-image-'));
  const images = new Images(folder);
  t.teardown(() => {
    images.run('rm', '--all');
    rmSync(folder, { recursive: true, force: true });
  });
  const base = join(folder, 'base');
  mkdirSync(base);
  writeBaseImage(base);
  images.build('localhost/node', join(base, 'Containerfile'), base);
  const cache = join(homedir(), '.npm');
  mkdirSync(cache, { recursive: true });
  const file = join(repositoryRoot, 'server/deploy/Dockerfile');
  const options = ['--build-arg=NODE_IMAGE=localhost/node', `--volume=${cache}:/root/.npm`];
  images.build('localhost/tuplet', file, repositoryRoot, ...options);

  const config = images.config('localhost/tuplet');
  const root = images.mount('localhost/tuplet');
  const data = join(folder, 'data');
  mkdirSync(data);
  chownSync(data, 1000, 1000);
  const unprotected = new Container(config, root, data, {});
  t.is(await unprotected.ended(), 2);
  t.regex(unprotected.log, /no encryption .* and no access control/);
  for (const start of ['first', 'second']) {
    const container = new Container(config, root, data, { TUPLET_INSECURE: 'true' });
    t.teardown(() => container.kill());
    await container.healthy();
    if (start === 'first') container.run('tuplet', 'write', 'hello,1');
    else t.is(container.run('tuplet', 'take', 'hello,?int').trim(), 'hello,1');
    t.throws(() => container.run('touch', '/opt/file'), { message: /Read-only file system/ });
    t.is(container.run('id', '-u').trim(), '1000');
    t.is(await container.stop(), 0, container.log);
  }
});
