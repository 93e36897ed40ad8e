import test from 'ava';
import {
  type CommandEnd,
  type CommandOptions,
  runCommand,
  SpawnError,
} from '../command-process.ts';

/** Runs a shell script, and returns its output too. */
async function shell(
  script: string,
  options: Partial<CommandOptions> = {},
): Promise<CommandEnd & { readonly output: string }> {
  const chunks: Buffer[] = [];
  const end = await runCommand({
    command: ['sh', '-c', script],
    input: '{}',
    environment: {},
    onOutput: (chunk) => chunks.push(chunk),
    signal: new AbortController().signal,
    ...options,
  });
  return { ...end, output: Buffer.concat(chunks).toString() };
}

test('a command gets one line of input and its environment variables', async (t) => {
  const { code, output } = await shell('read -r line; echo "$line $TUPLET_ID"; cat | wc -c', {
    input: '{"tuple":[1]}',
    environment: { TUPLET_ID: '7' },
  });
  t.is(code, 0);
  t.regex(output, /^\{"tuple":\[1\]\} 7\n *0\n$/);
});

test('a command does not have to read its input', async (t) => {
  t.is((await shell('exec true', { input: 'x'.repeat(1_000_000) })).code, 0);
});

test('the failure reason is the exit code and the last line of the error output', async (t) => {
  const reasonOf = async (script: string): Promise<string> => (await shell(script)).reason;
  t.is(await reasonOf('exit 3'), 'exit code 3');
  t.is(
    await reasonOf(`printf 'one\\n\\033[31mtwo\\033[0m \\n\\n' >&2; exit 3`),
    'exit code 3: two',
  );
  t.is(await reasonOf('kill -9 $$'), 'ended by SIGKILL');
  const long = await reasonOf(`head -c 9000 /dev/zero | tr '\\0' x >&2; exit 1`);
  t.is(long, `exit code 1: ${'x'.repeat(400)}…`);
});

test('when a command ends, all processes that it started end', async (t) => {
  const ending = new AbortController();
  // The output closes only when the second process has ended too.
  const { reason } = await shell('sleep 1000 & echo; wait', {
    signal: ending.signal,
    onOutput: () => ending.abort(),
  });
  t.is(reason, 'ended by SIGTERM');
});

test('running a command that cannot be started rejects', async (t) => {
  const message = /^cannot run \.\/none: not found; check its path/;
  await t.throwsAsync(shell('', { command: ['./none'] }), { instanceOf: SpawnError, message });
  const long = shell('', { command: ['true', 'x'.repeat(1_000_000)] });
  await t.throwsAsync(long, { instanceOf: SpawnError, message: /E2BIG/ });
});
