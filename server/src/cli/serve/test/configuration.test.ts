import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Command, type OptionValues } from 'commander';
import { addServe } from '../../commands/serve-command.ts';
import { parseSize } from '../../terminal/durations-and-sizes.ts';
import { Configuration } from '../configuration.ts';

/** A command with a value, a list, a switch and a file, with these arguments. */
function serving(
  args: readonly string[],
  environment: Readonly<Record<string, string>> = {},
): { readonly configuration: Configuration } {
  const command = new Command('serve')
    .option('--memory-bytes <size>', 'memory', parseSize(1))
    .option('--initial-members <list>', 'nodes')
    .option('--listen <address>', 'address', 'localhost:7447')
    .option('--insecure', 'no TLS')
    .option('--config <file>', 'file')
    .option('--tls-key <file>', 'key')
    .exitOverride();
  const configuration = new Configuration(command, environment);
  command.parse(args, { from: 'user' });
  return { configuration };
}

function fileWith(t: ExecutionContext, text: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-config-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'tuplet.yaml');
  writeFileSync(path, text);
  return path;
}

test('the command line overrides the environment, which overrides the file', async (t) => {
  const file = fileWith(
    t,
    'memory-bytes: 1GB\nlisten: file:1\ninitial-members: {1: a:1, 2: b:1}\n',
  );
  const environment = {
    TUPLET_MEMORY_BYTES: '2GB',
    TUPLET_LISTEN: 'variable:1',
    TUPLET_CONFIG: '',
  };
  const { configuration } = serving(['--listen', 'line:1', '--config', file], environment);
  t.deepEqual((await configuration.read()).options, {
    memoryBytes: 2e9,
    listen: 'line:1',
    initialMembers: '1=a:1,2=b:1',
    config: file,
  });
  t.is(
    await configuration.text(),
    `memory-bytes: 2GB # TUPLET_MEMORY_BYTES\ninitial-members: 1=a:1,2=b:1 # ${file}\nlisten: line:1 # command line`,
  );
});

test('a switch can be turned off in the environment', async (t) => {
  const file = fileWith(t, 'insecure: true');
  for (const [value, expected] of [
    ['false', false],
    ['off', false],
    ['No', false],
    ['0', false],
    ['true', true],
    ['on', true],
  ] as const) {
    const { configuration } = serving(['--config', file], { TUPLET_INSECURE: value });
    t.is((await configuration.read()).options['insecure'], expected);
  }
});

test('a switch that is neither on nor off is rejected', async (t) => {
  const variable = serving([], { TUPLET_INSECURE: 'disabled' });
  await t.throwsAsync(variable.configuration.read(), {
    message: 'invalid insecure "disabled" in TUPLET_INSECURE: expected true or false',
  });
  const file = fileWith(t, 'insecure: maybe');
  await t.throwsAsync(serving(['--config', file]).configuration.read(), {
    message: `invalid insecure "maybe" in ${file}: expected true or false`,
  });
  const other = serving(['--config', fileWith(t, 'memory-bytes: false')]);
  await t.throwsAsync(other.configuration.read(), {
    message: /^invalid memory-bytes "false" in /,
  });
});

test('an error in the configuration names the option, the value and its source', async (t) => {
  const wrong = serving([], { TUPLET_MEMORY_BYTES: 'lots' });
  await t.throwsAsync(wrong.configuration.read(), {
    message:
      'invalid memory-bytes "lots" in TUPLET_MEMORY_BYTES: A size looks like 512MB, 2GB, 1.5GiB or 1048576.',
  });
  const unknown = serving(['--config', fileWith(t, 'memory: 1GB')]);
  await t.throwsAsync(unknown.configuration.read(), { message: /^unknown option "memory" in / });
  await t.throwsAsync(serving(['--config', '/missing']).configuration.read(), {
    message: /^cannot read \/missing: ENOENT/,
  });
});

test('a key in place of the path of its file is not shown', async (t) => {
  const { configuration } = serving([], { TUPLET_TLS_KEY: '-----BEGIN PRIVATE KEY-----\nsecret' });
  await t.throwsAsync(configuration.read(), {
    message:
      'tls-key in TUPLET_TLS_KEY must be the path of a file, got a text that looks like a token or a key',
  });
});

test('a reload finds the changes in the file', async (t) => {
  const file = fileWith(t, 'memory-bytes: 1GB\nlisten: a:1');
  const { configuration } = serving(['--config', file]);
  await configuration.read();
  const changes = async (check?: (_: OptionValues) => void) => {
    const { options, changed } = await configuration.read(check);
    return changed.map((name) => [name, options[name === 'listen' ? name : 'memoryBytes']]);
  };
  t.deepEqual(await changes(), []);
  writeFileSync(file, 'memory-bytes: 2GB');
  const expected = [
    ['memory-bytes', 2e9],
    ['listen', 'localhost:7447'],
  ];
  const reject = (options: OptionValues): void => {
    t.like(options, { memoryBytes: 2e9, listen: 'localhost:7447', config: file });
    throw new Error('these options cannot be combined');
  };
  await t.throwsAsync(changes(reject), { message: 'these options cannot be combined' });
  t.deepEqual(await changes(), expected);
  t.deepEqual(await changes(), []);
});

test('a variable that resembles an option is an error', async (t) => {
  for (const name of ['TUPLET_MEMORYBYTES', 'TUPLET_MEMORY'])
    await t.throwsAsync(serving([], { [name]: '2GB' }).configuration.read(), {
      message: `unknown variable ${name}: did you mean TUPLET_MEMORY_BYTES? Rename or unset it`,
    });
});

test('any other variable that no command knows gives a warning with the nearest name', async (t) => {
  const unknown = {
    TUPLET_TOKENFILE: '/token',
    TUPLET_PORT: '7447',
  };
  const known = { TUPLET_LISTEN: 'a:1', TUPLET_TOKEN: 'x', TUPLET_ID: '5', TUPLET_NOTHING: '' };
  const { configuration } = serving([], { ...unknown, ...known, HOME: '/' });
  await configuration.read();
  t.deepEqual(configuration.warnings(), [
    'ignoring the unknown variable TUPLET_TOKENFILE: did you mean TUPLET_TOKEN_FILE?',
    'ignoring the unknown variable TUPLET_PORT',
  ]);
});

test('variables that Kubernetes sets for services give no warning', (t) => {
  const url = 'tcp://10.0.0.5:7447';
  const { configuration } = serving([], {
    TUPLET_SERVICE_HOST: '10.0.0.5',
    TUPLET_SERVICE_PORT: '7447',
    TUPLET_SERVICE_PORT_GRPC: '7447',
    TUPLET_PORT: url,
    TUPLET_PORT_7447_TCP: url,
    TUPLET_PORT_7447_TCP_PROTO: 'tcp',
    TUPLET_PORT_7447_TCP_PORT: '7447',
    TUPLET_PORT_7447_TCP_ADDR: '10.0.0.5',
    TUPLET_NODES_SERVICE_HOST: '10.0.0.6',
    TUPLET_NODES_PORT: url,
  });
  t.deepEqual(configuration.warnings(), []);
});

/** A valid value of each option of `tuplet serve` that a file can contain. */
const served: Readonly<Record<string, string>> = {
  data: '/var/lib/a folder',
  listen: '[::1]:7447',
  advertise: 'a:1',
  'listen-http': 'a:3',
  partitions: '4',
  'spread-keys': 'true',
  processes: 'auto',
  'process-ports': '8500',
  restore: '/backups/#1',
  'event-bytes': '0',
  'event-age': '1.5m',
  'erase-every': '2h',
  'ignore-long-outage': 'true',
  'memory-bytes': '1.5GiB',
  'large-memory-bytes': '1GB',
  'log-level': 'warn',
  'log-format': 'json',
  slow: '0',
  'client-tls-cert': 'client: a.crt',
  'client-tls-key': 'client.key',
  'client-tls-ca': 'ca.crt',
  'client-auth': 'none',
  'admin-token-file': 'admin-token',
  'jwt-keys': 'https://a/keys?b=c#d',
  'jwt-audience': 'true',
  'jwt-issuer': 'https://a',
  'max-client-connections': '10',
  'max-client-sessions': '10',
  node: '1',
  'initial-members': '1=a:1,2=b:1',
  replicas: '3',
  join: 'a:1,b:1',
  name: 'null',
  zone: '1e3',
  machine: 'db-1',
  'listen-peer': '0.0.0.0:1',
  'advertise-peer': 'a:1',
  'replace-after': '250ms',
  heartbeat: '250ms',
  'tls-ca': 'ca.crt',
  'tls-cert': 'node.crt',
  'tls-key': 'node.key',
  insecure: 'true',
};

test('the output of --check is a file for --config with the same options', async (t) => {
  /** Reads these variables, and returns the options and the output of `--check`. */
  const checked = async (environment: Readonly<Record<string, string>>) => {
    const program = new Command();
    addServe(program);
    const [serve = program] = program.commands;
    const configuration = new Configuration(serve, environment);
    const { config: _, ...options } = (await configuration.read()).options;
    const names = serve.options.map(({ long }) => long?.slice(2) ?? '');
    return { options, names, text: await configuration.text() };
  };
  const variables = Object.entries(served).map(
    ([name, value]) => [`TUPLET_${name.toUpperCase().replaceAll('-', '_')}`, value] as const,
  );
  for (const environment of [{}, Object.fromEntries(variables)]) {
    const { options, names, text } = await checked(environment);
    t.deepEqual(names.sort(), [...Object.keys(served), 'config', 'check'].sort());
    t.deepEqual((await checked({ TUPLET_CONFIG: fileWith(t, text) })).options, options);
  }
});
