/** Builds a base image from this machine's Node.js, so that a build needs no image registry. */
import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  realpathSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';

const containerfile = `FROM scratch
COPY . /
ENV PATH=/usr/local/bin:/usr/bin:/bin
`;

function run(command: string, args: readonly string[]): string {
  return execFileSync(command, args, { encoding: 'utf8' });
}

/** The shared libraries of a program, and its dynamic linker. */
function librariesOf(program: string): string[] {
  return [...run('ldd', [program]).matchAll(/(\/\S+) \(0x/g)].map(([, path = '']) => path);
}

/** Fills an empty folder with the parts of `node:slim` that the Dockerfile needs. */
export function writeBaseImage(folder: string): void {
  const copy = (from: string, to = from): void => {
    mkdirSync(dirname(join(folder, to)), { recursive: true });
    // Node.js refuses to copy a symbolic link over a file, even with `dereference`.
    cpSync(realpathSync(from), join(folder, to), { recursive: true, dereference: true });
  };
  copy(process.execPath, '/usr/bin/node');
  // Native packages need more of libc than Node.js does.
  const libc = run('dpkg', ['-L', 'libc6']).match(/^.*\.so\.\d+$/gm) ?? [];
  for (const library of [...libc, ...librariesOf(process.execPath)]) copy(library);
  // The image lacks this machine's list of folders with libraries.
  for (const library of librariesOf(process.execPath))
    copy(library, `/usr/lib/${basename(library)}`);
  const npm = dirname(dirname(realpathSync(run('which', ['npm']).trim())));
  copy(npm, '/usr/lib/npm');
  copy(run('which', ['busybox']).trim(), '/bin/busybox');
  for (const path of ['usr/local/bin', 'usr/sbin', 'sbin', 'tmp', 'root', 'proc', 'dev', 'etc'])
    mkdirSync(join(folder, path), { recursive: true });
  run('chroot', [folder, '/bin/busybox', '--install', '-s']);
  const script = '#!/bin/sh\nexec node /usr/lib/npm/bin/npm-cli.js "$@"\n';
  writeFileSync(join(folder, 'usr/bin/npm'), script, { mode: 0o755 });
  appendFileSync(
    join(folder, 'etc/passwd'),
    'root:x:0:0::/root:/bin/sh\nnode:x:1000:1000::/:/bin/sh\n',
  );
  appendFileSync(join(folder, 'etc/group'), 'root:x:0:\nnode:x:1000:\n');
  writeFileSync(join(folder, 'etc/hosts'), '127.0.0.1 localhost\n');
  // How this machine reaches the npm registry.
  const config = run('npm', ['config', 'get', 'globalconfig']).trim();
  if (existsSync(config)) copy(config, '/usr/etc/npmrc');
  const authorities = '/etc/ssl/certs/ca-certificates.crt';
  if (existsSync(authorities)) copy(authorities);
  writeFileSync(join(folder, '.containerignore'), '');
  writeFileSync(join(folder, 'Containerfile'), containerfile);
}
