/** `grpcurl` and `buf curl` use the API with nothing but reflection, as the guide shows. */
import { execFile, spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import * as contract from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { codeBlocks } from '../code-blocks.ts';
import { ServerProcess } from '../process/server-process.ts';
import { repositoryRoot } from '../repository.ts';
import { Authority } from '../transport/authority.ts';

const page = 'docs/guides/other-languages.md';
const blocks = codeBlocks(page, readFileSync(join(repositoryRoot, page), 'utf8'));
const token = 'the-token-of-the-administrator';
const path = `${join(repositoryRoot, 'node_modules/.bin')}:${process.env['PATH']}`;
const env = { ...process.env, PATH: path, TOKEN: token };

async function serve(t: ExecutionContext, ...flags: readonly string[]): Promise<string> {
  const server = await ServerProcess.start({ arguments: flags });
  t.teardown(() => server.dispose());
  return server.address;
}

async function run(command: string): Promise<string> {
  return (await promisify(execFile)('bash', ['-c', command], { env })).stdout;
}

function guideScript(tool: string, address: string, calls = 'calls'): string {
  const parts = [tool, calls].map((tag) => blocks.find(({ tags }) => tags.includes(tag))?.code);
  return parts.join('').replaceAll('localhost:7447', address);
}

/** Runs the commands until the last one has shown the take. */
async function checkCalls(t: ExecutionContext, script: string, cwd?: string): Promise<void> {
  const shell = spawn('bash', ['-ec', `exec 2>&1\n${script}`], { cwd, env, detached: true });
  let output = '';
  for await (const text of shell.stdout) {
    output += text;
    if (!output.includes('EVENT_KIND_TAKEN')) continue;
    process.kill(-Number(shell.pid));
    break;
  }
  t.regex(output, /"tupleIds".*("found".*"hello".*){2}KIND_WRITTEN.*"hello".*KIND_TAKEN/s);
}

test('both tools find every method, with its comment, and can check the health', async (t) => {
  const address = await serve(t);
  const methods = Object.values(contract)
    .flatMap((each) => ('methods' in each ? Object.values<{ path: string }>(each.methods) : []))
    .map((method) => method.path.slice(1));
  const described = await run(`grpcurl -plaintext ${address} describe`);
  for (const method of methods)
    t.regex(described, new RegExp(`// .+\\n +rpc ${method.split('/')[1]} \\(`));
  for (const version of ['v1', 'v1alpha']) {
    const curl = `buf curl --protocol grpc --http2-prior-knowledge --reflect-protocol grpc-${version}`;
    const listed = await run(`${curl} --list-methods http://${address}`);
    t.deepEqual(listed.match(/^tuplet.*/gm)?.sort(), methods.sort());
    t.regex(await run(`${curl} http://${address}/grpc.health.v1.Health/Check`), /"SERVING"/);
  }
  const count = `-d '{"space": "x"}' ${address} tuplet.v1.GridService/Count`;
  await t.throwsAsync(run(`grpcurl -plaintext ${count}`), { message: /"reason": "\w+"/ });
  await t.throwsAsync(run(`grpcurl -plaintext ${address} describe no`), { message: /not found/ });
});

for (const tool of ['grpcurl', 'buf']) {
  test(`${tool} writes, reads, takes and watches`, async (t) => {
    await checkCalls(t, guideScript(tool, await serve(t)));
  });

  test(`${tool} commits a transaction, but not with an old check`, async (t) => {
    const script = guideScript(tool, await serve(t), 'commit');
    const output = await run(`exec 2>&1\n${script}\ntrue`);
    t.regex(output, /"written".*\n{}\n.*aborted/is);
  });

  test(`${tool} does the same with TLS and a token`, async (t) => {
    const authority = Authority.for(t);
    const { certificate, key } = authority.sign('server');
    const tokenFile = join(authority.folder, 'token');
    writeFileSync(tokenFile, token);
    const tls = ['--client-tls-cert', certificate, '--client-tls-key', key];
    const secure = '--cacert ca.pem -H "authorization: Bearer $TOKEN"';
    const script = guideScript(tool, await serve(t, ...tls, '--admin-token-file', tokenFile))
      .replaceAll('-plaintext', secure)
      .replace('--http2-prior-knowledge', `${secure} --reflect-header '*'`)
      .replace('http://', 'https://');
    await checkCalls(t, script, authority.folder);
  });
}
