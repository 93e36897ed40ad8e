/** `tuplet serve` with a deliberate bug: reads ignore intents (protocol T4). Changes still wait for them. */
import { type LoadHook, register } from 'node:module';
import { isMainThread } from 'node:worker_threads';

/** For the end of a file's path: the compiled text to replace, and its replacement. */
const edits = [
  ['partition-leader/tuples/reads.js', 'state.intents.count > 0 &&', 'false &&'],
  ['transactions/transaction-reads.js', 'if (intents.count === 0)', 'if (true)'],
  ['transactions/validations.js', 'state.intents.count > 0', 'false'],
] as const;

/** Node.js calls this in another thread, for each module. */
export const load: LoadHook = async (url, context, next) => {
  const loaded = await next(url, context);
  const [, find, replacement] = edits.find(([file]) => url.endsWith(file)) ?? [];
  if (find === undefined) return loaded;
  const parts = String(loaded.source).split(find);
  if (parts.length !== 2) throw new Error(`${url} must contain "${find}" exactly once`);
  return { ...loaded, source: parts.join(replacement) };
};

if (isMainThread) {
  register(import.meta.url);
  // End with the test.
  process.on('disconnect', () => process.exit(2));
  const { Command } = await import('commander');
  const { addServe } = await import('../../src/cli/commands/serve-command.ts');
  const program = new Command('blind-server');
  addServe(program, async () => ({}));
  await program.parseAsync();
}
