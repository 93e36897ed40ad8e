/** A real nginx between a client and its node. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { freePorts } from '../cluster/free-ports.ts';

export interface Nginx {
  readonly address: string;
  /** Resolves when the old process has exited, and so has ended its streams. */
  reload(): Promise<void>;
}

/** `settings`: the content of the block `http`. A free port replaces that in `listen 7447`. */
export async function startNginx(t: ExecutionContext, settings: string): Promise<Nginx> {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-nginx-'));
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  // Only root can write to the default folders.
  const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${name};`,
  );
  writeFileSync(
    join(folder, 'nginx.conf'),
    `daemon off; pid pid; error_log stderr notice; worker_shutdown_timeout 100ms; events {}
    http { access_log off; ${folders.join(' ')} ${settings.replace('listen 7447', `listen ${address}`)} }`,
  );
  const nginx = spawn('nginx', ['-p', folder, '-c', 'nginx.conf', '-e', 'stderr']);
  const closed = once(nginx, 'close');
  t.teardown(async () => {
    nginx.kill();
    await closed;
    rmSync(folder, { recursive: true });
  });
  let log = '';
  nginx.stderr.on('data', (text) => {
    log += text;
  });
  const logged = async (text: string): Promise<void> => {
    for (log = ''; !log.includes(text); await Promise.race([once(nginx.stderr, 'data'), closed]))
      if (nginx.exitCode !== null) throw new Error(`nginx has exited:\n${log}`);
  };
  await logged('start worker process');
  const reload = (): Promise<void> => {
    nginx.kill('SIGHUP');
    return logged('exited with code 0');
  };
  return { address, reload };
}
