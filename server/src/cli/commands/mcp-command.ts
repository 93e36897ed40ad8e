/** `tuplet mcp`: offers a space to an AI agent. */
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import type { Space } from '@tuplet/client';
import type { Command } from 'commander';
import { exitCodes } from '../../base/exit-codes.ts';
import { type ClientOptions, clientCommand, run } from '../connection/client-command.ts';

/** How long a tool waits for a server, in ms. */
const answerMs = 5_000;

export function addMcp(program: Command): void {
  clientCommand(program, 'mcp', 'expose a space to an AI agent (Model Context Protocol)', {
    hasSpace: true,
    hasOutput: false,
    limit: '',
  })
    .addHelpText(
      'after',
      `
Agents such as Claude Code, Claude Desktop and Cursor start this command themselves. Add it to their
configuration:
  { "mcpServers": { "tuplet": { "command": "tuplet", "args": ["mcp", "--space", "default"] } } }

The agent gets the rights of the token. When the agent exits, its claims are released.`,
    )
    .action(async (options: ClientOptions) => {
      // Imported here because the other commands do not need them, and start faster without.
      const { serveStdio } = await import('@modelcontextprotocol/server/stdio');
      const { agentServer } = await import('../mcp/agent-tools.ts');
      let found = (_: Space): void => {};
      const connected = new Promise<Space>((resolve) => {
        found = resolve;
      });
      // The agent starts this command once, possibly before the server runs.
      const findSpace = () => Promise.race([connected, noServer(options.server)]);
      serveStdio(() => agentServer(findSpace, program.version() ?? ''));
      // The agent closes the input when it no longer needs this process.
      const exit = (): never => process.exit(exitCodes.ok);
      process.stdin.once('close', exit);
      await run(options, async ({ space, signal }) => {
        process.stdin.off('close', exit);
        found(space);
        await once(process.stdin, 'close', { signal }).catch(() => undefined);
      });
      process.stdin.destroy();
    });
}

/** Rejects after a while. */
async function noServer(url: string): Promise<never> {
  await pause(answerMs, undefined, { ref: false });
  throw new Error(
    `no Tuplet server answers at ${url}: start it and call this tool again, or correct TUPLET_SERVER and restart the agent`,
  );
}
