/** `tuplet scaler` tells KEDA how many workers Kubernetes must run. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createSecureContext } from 'node:tls';
import { type Command, InvalidArgumentError } from 'commander';
import { type ClientOptions, clientCommand, examples, run } from '../connection/client-command.ts';
import { parseTemplate } from '../language/parse.ts';
import type { ScalerOptions } from '../scaler/keda-scaler.ts';
import { UsageError } from '../terminal/exit.ts';

interface ScalerCommandOptions extends ClientOptions {
  readonly listen: string;
  readonly allow?: readonly string[];
  readonly kedaTls?: string;
}

const help = `
Answers KEDA's "external" and "external-push" triggers with the number of ready and claimed jobs.
The trigger's metadata selects the jobs:
  scalerAddress: tuplet-scaler.default.svc:7490
  space: default
  template: mail,...
  jobsPerReplica: '10'

The scaler needs the read right in these spaces. With the observe right, it ignores jobs that are held back
by an order or a limit. Without --keda-tls, it answers any caller that reaches
its port. It only accepts templates with a tag and types, such as mail,?string,... Counts for other
templates would reveal the content of jobs. List those that you need with --allow.
${examples('scaler --listen 0.0.0.0:7490 --keda-tls /etc/tuplet/keda', "scaler --listen 0.0.0.0:7490 --allow 'mail,urgent,...'")}`;

export function addScaler(program: Command): void {
  clientCommand(program, 'scaler', 'let KEDA scale workers in Kubernetes', {
    hasOutput: false,
    limit: '',
  })
    .option(
      '-l, --listen <host:port>',
      'address for KEDA; port 0 picks a free port',
      parseListen,
      '127.0.0.1:7490',
    )
    .option(
      '--allow <template>',
      'accept this template even though it filters on job content; may be repeated',
      (text: string, before: readonly string[] = []) => [...before, text],
    )
    .option(
      '--keda-tls <folder>',
      'use TLS with tls.crt and tls.key in this folder, and accept only callers with a certificate signed by its ca.crt',
    )
    .addHelpText('after', help)
    .action((options: ScalerCommandOptions) =>
      run(options, async ({ client, signal, print }) => {
        // Imported here because the other commands start faster without gRPC's server.
        const { startScaler } = await import('../scaler/keda-scaler.ts');
        const { listen, allow = [], kedaTls } = options;
        const tls = kedaTls === undefined ? undefined : readTls(kedaTls);
        const allowed = allow.map((text) => parseTemplate(text));
        const scaler = await startScaler(client, { listen, allowed, tls });
        print(`answering KEDA on ${listen.replace(/\d+$/, String(scaler.port))}`);
        if (!signal.aborted) await once(signal, 'abort');
        scaler.close();
      }),
    );
}

function readTls(folder: string): ScalerOptions['tls'] {
  try {
    const read = (name: string): Buffer => readFileSync(join(folder, name));
    const tls = { ca: read('ca.crt'), cert: read('tls.crt'), key: read('tls.key') };
    // With a wrong file, the scaler would start and then reject KEDA.
    void new X509Certificate(tls.ca);
    void new X509Certificate(tls.cert);
    createSecureContext(tls);
    return tls;
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new UsageError(
      `--keda-tls needs the PEM files ca.crt, tls.crt and tls.key in ${folder}: ${reason}`,
    );
  }
}

function parseListen(text: string): string {
  if (/^.+:\d{1,5}$/.test(text)) return text;
  throw new InvalidArgumentError('Expected host:port, such as 0.0.0.0:7490.');
}
