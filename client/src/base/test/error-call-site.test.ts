/** Errors lead to the program's own line, whenever they arise. */
import { inspect } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { type GrpcFake, startGrpcFake } from '../../../test/grpc-server.ts';
import { type Client, connect, t as m, TupletError } from '../../index.ts';

async function start(t: ExecutionContext): Promise<{ fake: GrpcFake; client: Client }> {
  const fake = await startGrpcFake();
  const client = await connect(fake.url);
  t.teardown(async () => {
    await client.close();
    fake.stop();
  });
  return { fake, client };
}

/** The functions in the stack, without this file's helpers. */
function functionsOf(error: unknown): string[] {
  const { stack = '' } = error as Error;
  return [...stack.matchAll(/^ {4}at (?:async )?([\w.]+) \(/gm)].map(([, name = '']) => name);
}

async function errorOf(call: () => Promise<unknown>): Promise<TupletError> {
  try {
    await call();
  } catch (error) {
    if (error instanceof TupletError) return error;
    throw error;
  }
  throw new Error('the call succeeded');
}

// Serial: it needs the first calls of the process.
test.serial(
  'the stack of an early call leads to its caller, even if no async function awaits it',
  async (t) => {
    const { client } = await start(t);
    const error = await new Promise<unknown>((caught) => {
      function forget(): void {
        client.space('nowhere').take(['a']).catch(caught);
      }
      forget();
    });
    t.is(functionsOf(error)[0], 'forget');
  },
);

test("a server error names the call and has the caller's stack", async (t) => {
  const { client } = await start(t);
  const missing = client.space('missing');
  // The first calls of a program remember their caller. Later ones must not need that.
  const writes = Array.from({ length: 100 }, () => missing.write(['a']));
  await Promise.allSettled(writes);
  async function order(): Promise<void> {
    await missing.write(['order', 1]);
  }
  async function shop(): Promise<void> {
    await order();
  }
  const error = await errorOf(shop);
  t.is(error.operation, 'write');
  t.regex(error.message, /^write: no space is called "missing"; correct the name, or create/);
  t.deepEqual(functionsOf(error), ['order', 'shop', 'errorOf']);
});

test('an error in the arguments leads to the call, even if no async function awaits it', async (t) => {
  const { client } = await start(t);
  const jobs = client.space('jobs');
  const caught: unknown[] = [];
  function forget(): void {
    jobs.write(['a', new Map() as never]).catch((error: unknown) => caught.push(error));
  }
  forget();
  while (caught.length === 0) await new Promise(setImmediate);
  t.deepEqual(functionsOf(caught[0]).slice(0, 1), ['forget']);
  t.regex(String(caught[0]), /^TupletError: write: fields\[1\]: cannot store an instance of Map/);
});

test('a printed error has no empty properties and no frames of the SDK', async (t) => {
  const { client, fake } = await start(t);
  async function program(): Promise<void> {
    await client.space('jobs').take(['none'], { timeoutMs: 10 });
  }
  const text = inspect(await errorOf(program));
  t.notRegex(text, /undefined|engine|grpc/);
  t.notRegex(inspect(await errorOf(() => client.space('none').write(['a']))), /undefined|grpc/);
  fake.stop();
  t.notRegex(inspect(await errorOf(() => client.admin.listSpaces({ timeoutMs: 10 }))), /undefined/);
});

test('methods that throw are named in the stack, also those of admin and claims', async (t) => {
  const { client } = await start(t);
  const jobs = client.space('jobs');
  const calls: { readonly [operation: string]: () => unknown } = {
    space: () => client.space(5 as never),
    worker: () => jobs.worker(['a'], 5 as never),
    notify: () => jobs.notify(5 as never),
    createSpace: () => client.admin.createSpace(5 as never),
    describeSpace: () => client.admin.describeSpace('none'),
    takeIfExists: () => jobs.takeIfExists([] as never),
    increment: () => client.space('none').increment(['a'], 0),
    readGroup: () => client.admin.readGroup('a' as never).next(),
  };
  for (const [operation, call] of Object.entries(calls)) {
    const error = await errorOf(async () => call());
    t.is(error.operation, operation);
    t.true(error.message.startsWith(`${operation}: `), error.message);
    t.true(error.stack?.includes('error-call-site.test'), error.stack);
    t.notRegex(
      error.stack?.split('\n')[1] ?? '',
      /client\/src\/(?!base\/test\/error-call-site\.test)/,
      error.stack,
    );
  }
  await jobs.write(['a']);
  const claim = await jobs.claim(['a', m.rest]);
  const error = await errorOf(() => claim.complete([['b', undefined]] as never));
  t.is(error.operation, 'complete');
});
