/** `tuplet serve` with partitions that split and merge all the time. The rest is the real server. */
import { Command } from 'commander';
import { addServe } from '../../src/cli/commands/serve-command.ts';
import { churn } from './churn.ts';

/** Each node pauses for up to this many ms between two changes. */
const pauseMsMax = Number(process.env['CHURN_PAUSE_MS'] ?? 3_000);

// End with the test.
process.on('disconnect', () => process.exit(2));

const options = {
  pauseMsMax: () => pauseMsMax,
  onBegin: (kind: string) => process.stderr.write(`${kind}\n`),
};
const program = new Command('churning-server');
addServe(program, async () => ({ onStarted: (node) => void churn(node, options) }));
await program.parseAsync();
