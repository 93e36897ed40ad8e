/** `tuplet console`: a web page for one person, or for all users of a cluster. */
import { connect } from '@tuplet/client';
import type { Command } from 'commander';
import { addressOf, isLoopback } from '../../base/address.ts';
import { FailedLogins } from '../../edge/limits/failed-logins.ts';
import { certificatesFrom } from '../../node/network/tls/certificate-files.ts';
import { contextOf } from '../../node/network/tls/tls-server.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  run,
  type Session,
} from '../connection/client-command.ts';
import type { Authenticator, LoginOptions } from '../console/authentication.ts';
import { listenArgument } from '../serve/cluster-options.ts';
import { UsageError } from '../terminal/exit.ts';
import { say } from '../terminal/terminal.ts';

interface ConsoleCommandOptions extends Omit<ClientOptions, 'output'> {
  readonly listen: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly readOnly: boolean;
}

export function addConsole(program: Command): void {
  clientCommand(program, 'console', 'show jobs, workers, failures and problems in a browser', {
    hasOutput: false,
    limit: '',
  })
    .option(
      '-l, --listen <host:port>',
      'address of the page; port 0 picks a free port',
      listenArgument,
      '127.0.0.1:7480',
    )
    .option('--tls-cert <file>', 'certificate for browsers; users then log in with their tokens')
    .option('--tls-key <file>', 'private key of --tls-cert')
    .option('--read-only', 'disallow changes to tuples and schedules', false)
    .addHelpText(
      'after',
      `
Prints the address of the page. Anyone who has it can act with your rights, so keep it secret.

The page can only be opened on this machine. To open it from another one, use SSH port forwarding.
On a phone, set up the forwarding in an SSH app, and open the printed address in the browser.

With --tls-cert, you can share the page with others: each user logs in with an access token or a JSON Web Token,
and has the rights of this token. The cluster needs access control.
${examples(
  'console',
  'console --read-only',
  'console -s tuplets://10.0.0.1 --token-file my-token',
  'console -s tuplets://10.0.0.1 --listen 0.0.0.0:443 --tls-cert page.crt --tls-key page.key',
)}
  $ ssh -t -L 7480:127.0.0.1:7480 server1 tuplet console`,
    )
    .action((options: ConsoleCommandOptions) =>
      run({ ...options, output: 'table' }, async (session) => {
        const { readPage, startConsole } = await import('../console/console-server.ts');
        const { listen, readOnly: isReadOnly } = options;
        const authenticator = await chooseAuthenticator(options, session);
        const where = { ...addressOf(listen), isReadOnly };
        const page = await startConsole(authenticator, await readPage(), where);
        session.print(`open ${page.url} (Ctrl-C ends the console)`);
        if (options.tlsCert === undefined)
          say('for a phone or another machine, see `tuplet console --help`');
        await new Promise((resolve) =>
          session.signal.addEventListener('abort', resolve, { once: true }),
        );
        await page.close();
      }),
    );
}

/** Uses the certificates and the delays for wrong tokens in the same way as a server. */
export function secured(
  { certificate, key }: { readonly certificate: string; readonly key: string },
  connectWith: LoginOptions['connect'],
): LoginOptions {
  const failures = new FailedLogins(() => performance.now());
  return {
    connect: connectWith,
    delayMs: (address) => failures.failed(address),
    certificates: async (onChanged) => {
      const tls = await certificatesFrom(
        { certificate, key, authority: certificate },
        {
          peers: 'clients',
          host: undefined,
          wallMs: Date.now,
          onChanged: (message) => {
            onChanged();
            say(message);
          },
          onRejected: say,
          onEnding: (endings) => {
            for (const { message } of endings) say(message);
          },
        },
      );
      return { certificate: () => tls.current.certificate, context: () => contextOf(tls.current) };
    },
  };
}

/** Who can use the page. Throws UsageError. */
export async function chooseAuthenticator(
  {
    listen,
    tlsCert: certificate,
    tlsKey: key,
    server,
    exposeToken = false,
    readOnly,
  }: ConsoleCommandOptions,
  { client }: Session,
): Promise<Authenticator> {
  const { loginAuthenticator, ownerAuthenticator } = await import('../console/authentication.ts');
  if (certificate !== undefined && key !== undefined) {
    const options = { exactValues: true, exposeToken };
    const connectWith = (token: string) => connect(server, { ...options, token });
    return loginAuthenticator(secured({ certificate, key }, connectWith), readOnly);
  }
  if (certificate !== undefined || key !== undefined)
    throw new UsageError('--tls-cert and --tls-key belong together: set both');
  if (isLoopback(listen)) return ownerAuthenticator(client, readOnly);
  const { port } = addressOf(listen);
  throw new UsageError(
    `--listen ${listen} needs --tls-cert and --tls-key, so that users can log in. For yourself, leave --listen out, and forward the port from the machine with your browser: ssh -L ${port}:127.0.0.1:${port} HOST`,
  );
}
