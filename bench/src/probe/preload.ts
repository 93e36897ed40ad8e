/**
 * Loaded into a server (`node --import …`) to measure its internals. The server's own code does not
 * know it, and has no cost without it.
 */
import type { Numbered, ProbeRequest } from './messages.ts';
import { countFunctionCalls, countWork } from './work-counter.ts';

process.on('message', (message) => void answer(message as Numbered<ProbeRequest>));
// The channel alone must not keep the server alive.
process.channel?.unref();

async function answer({ number, body }: Numbered<ProbeRequest>): Promise<void> {
  process.send?.({ number, body: body.kind === 'work' ? countWork() : await countFunctionCalls() });
}
