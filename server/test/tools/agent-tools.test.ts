import { Client, InMemoryTransport } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { t as m, type Space, TupletError } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { agentServer } from '../../src/cli/mcp/agent-tools.ts';
import { advanceUntil, startHouse } from '../contract/house.ts';
import { tupletCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';

interface Agent {
  readonly client: Client;
  /** Calls a tool. Returns its result, or the text of its error. */
  call(name: string, args: Record<string, unknown>, signal?: AbortSignal): Promise<unknown>;
}

/** An agent whose server runs in this process. */
async function agentOf(t: ExecutionContext, space: Space): Promise<Agent> {
  const [here, there] = InMemoryTransport.createLinkedPair();
  await agentServer(async () => space, '1.2.3').connect(there);
  return connected(t, here);
}

async function connected(
  t: ExecutionContext,
  transport: InMemoryTransport | StdioClientTransport,
): Promise<Agent> {
  const client = new Client({ name: 'agent', version: '1' });
  t.teardown(() => client.close());
  await client.connect(transport);
  const call: Agent['call'] = async (name, args, signal) => {
    const options = signal === undefined ? {} : { signal };
    const result = await client.callTool({ name, arguments: args }, options);
    const [content] = result.content;
    return result.isError && content?.type === 'text' ? content.text : result.structuredContent;
  };
  return { client, call };
}

const task = { template: 'task,...' };
type Claimed = { readonly claim: string };

test('an agent completes the job of a killed one, whose late result is rejected', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['task', 7, 'write the tests']);
  const transport = new StdioClientTransport({
    command: process.execPath,
    args: [tupletCommand, 'mcp', '--server', node.url, '--space', 'jobs'],
  });
  const first = await connected(t, transport);
  const lost = await first.call('claim_tuple', task);
  t.like(lost, { tuple: ['task', 7, 'write the tests'] });
  process.kill(transport.pid ?? Number.NaN, 'SIGKILL');

  const second = await agentOf(t, space);
  const waiting = second.call('claim_tuple', { ...task, waitSeconds: 50 });
  const { claim } = (await advanceUntil(node, waiting)) as Claimed;
  const results = [['done', 7]];
  t.deepEqual(await second.call('complete_claim', { claim, results }), { written: 1 });
  // The program of the first agent has started its server again.
  const restarted = await agentOf(t, space);
  const late = await restarted.call('complete_claim', {
    claim: (lost as Claimed).claim,
    results: [['done', 7, 'late']],
  });
  t.regex(String(late), /there is no claim .* changed nothing/);
  const all = { tuples: [{ tuple: ['done', 7] }], more: false };
  t.deepEqual(await second.call('read_tuples', { template: '...' }), all);
});

test('an agent keeps its claim if the key of a result exists, and reads claimed tuples [15.8]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('done', { key: 1, unique: true });
  await space.writeMany([
    ['task', 7],
    ['done', 7],
  ]);
  const agent = await agentOf(t, space);
  const { claim } = (await agent.call('claim_tuple', task)) as Claimed;
  t.regex(
    String(await agent.call('complete_claim', { claim, results: [['done', 7]] })),
    /^KEY_EXISTS/,
  );
  t.like(await agent.call('read_tuples', task), { tuples: [{ tuple: ['task', 7] }] });
  t.like(await agent.call('read_tuples', { ...task, state: 'ready' }), { tuples: { length: 0 } });
  t.deepEqual(await agent.call('complete_claim', { claim }), { written: 0 });
});

test('an agent can start before the server of Tuplet, and its tools say what is missing', async (t) => {
  const server = await ServerProcess.start();
  t.teardown(() => server.dispose());
  await server.kill();
  const transport = new StdioClientTransport({
    command: process.execPath,
    args: [tupletCommand, 'mcp', '--server', `tuplet://${server.address}`],
  });
  const agent = await connected(t, transport);
  const tuples = [['task', 1]];
  t.regex(
    String(await agent.call('write_tuples', { tuples })),
    /no Tuplet server answers at tuplet:/,
  );
  await server.restart();
  for (let tries = 0; ; tries += 1) {
    const answer = await agent.call('write_tuples', { tuples });
    if (typeof answer !== 'string' || tries > 10) return t.deepEqual(answer, { written: 1 });
  }
});

test('a claim lasts as long as the agent has asked for, and then its result is rejected', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['task', 1]);
  const slow = await agentOf(t, space);
  const { claim } = (await slow.call('claim_tuple', { ...task, minutes: 0.1 })) as Claimed;
  await node.advance(5_000);
  t.regex(JSON.stringify(await slow.call('extend_claim', { claim, minutes: 0.1 })), /until/);
  await node.advance(5_000);
  t.is(
    await space.count(['task', 1], { states: ['ready'] }),
    0,
    'the agent has extended the claim',
  );
  await node.advance(2_000);
  const next = await agentOf(t, space);
  const its = (await next.call('claim_tuple', task)) as Claimed;
  const late = await slow.call('complete_claim', { claim, results: [['done']] });
  t.regex(String(late), /the claim has ended.* another agent may do the work now/);
  t.is(await space.count(['done']), 0);

  await next.call('fail_claim', { claim: its.claim, reason: 'no access to the repository' });
  await node.advance(2_000);
  const failures = ['the claim has timed out', 'no access to the repository'];
  t.like(await slow.call('claim_tuple', task), { failures });
});

test('an agent is told if its results may have been written although its claim is lost', async (t) => {
  const error = new TupletError({
    ...{ reason: 'SESSION_EXPIRED', code: 'FAILED_PRECONDITION', message: 'the session ended' },
    ...{ definite: false, retryable: true },
  });
  const lost = {
    id: 1,
    token: 2,
    tuple: ['task'],
    isLost: true,
    complete: () => Promise.reject(error),
  };
  const agent = await agentOf(t, { claim: async () => lost } as unknown as Space);
  const { claim } = (await agent.call('claim_tuple', task)) as Claimed;
  const answer = String(await agent.call('complete_claim', { claim, results: [['done']] }));
  t.regex(answer, /may have happened/);
  t.notRegex(answer, /changed nothing/);
});

test('an agent is told that its job was cancelled, and the next claim ends it', async (t) => {
  const { space } = await startHouse(t);
  const agent = await agentOf(t, space);
  await space.write(['task', 1]);
  const { claim } = (await agent.call('claim_tuple', task)) as Claimed;
  await space.cancel(['task', 1]);
  const answer = String(await agent.call('complete_claim', { claim, results: [['done']] }));
  t.regex(answer, /the job was cancelled, and no results were written/);
  t.like(await agent.call('claim_tuple', task), { claim: null });
  t.is(await space.count(), 0);
});

test('a tuple is not lost if the agent no longer waits for it', async (t) => {
  const { space } = await startHouse(t);
  const agent = await agentOf(t, space);
  const aborting = new AbortController();
  const waiting = agent.call('claim_tuple', { ...task, waitSeconds: 50 }, aborting.signal);
  aborting.abort();
  await t.throwsAsync(waiting);
  await space.write(['task', 1]);
  t.truthy(await space.claim(['task', m.int]));
});

test('an answer with many tuples is limited', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany(Array.from({ length: 60 }, (_, at) => ['page', at, 'x'.repeat(2_000)]));
  const { call } = await agentOf(t, space);
  const read = async (max: number): Promise<unknown> => {
    const answer = await call('read_tuples', { template: 'page,...', max });
    const { tuples, more } = answer as { tuples: unknown[]; more: boolean };
    return [tuples.length, more];
  };
  t.deepEqual(await read(10), [10, true]);
  t.deepEqual(await read(100), [24, true]);
});

test('errors say what to correct', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['order', 4711]);
  const { call } = await agentOf(t, space);
  t.regex(String(await call('write_tuples', { tuples: ['task', 7] })), /write \[\["task", 7\]\]/);
  t.regex(String(await call('read_tuples', { template: 'a b' })), /needs double quotes/);
  t.like(await call('explain_template', { template: 'order,"4711"' }), {
    closest: [
      {
        tuple: 'order,4711',
        why: 'field 1 is a whole number (4711), but the template asks for a text',
      },
    ],
  });
});

test('an agent cannot write tuples that control servers and programs [11.9]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['task', 7]);
  const { call } = await agentOf(t, space);
  const { claim } = (await call('claim_tuple', task)) as Claimed;
  for (const tuple of [
    ['tuplet/schedule', 'it', 1, 1_000, 'UTC', ['task'], null],
    ['tuplet/pump', null],
  ]) {
    const tuples = [['fine'], tuple];
    t.regex(String(await call('write_tuples', { tuples })), /"tuplet\/\w+" is reserved/);
    t.regex(String(await call('complete_claim', { claim, results: tuples })), /is reserved/);
  }
  t.is(await space.count(['fine']), 0);
});

test('every model provider accepts the schemas of the tools', async (t) => {
  const { space } = await startHouse(t);
  const { client } = await agentOf(t, space);
  const { tools } = await client.listTools();
  t.is(tools.length, 9);
  const text = JSON.stringify(tools.map(({ inputSchema }) => inputSchema));
  // Gemini rejects them, and then the agent has no tools at all.
  t.notRegex(text, /"type":\[|"items":\{\}|"type":"array"(?!,"items")[^{]*\}/);
});
