/** `tuplet serve` with small log segments, and a scrubber that hardly rests. The rest is the real server. */
import { Command } from 'commander';
import { addServe } from '../src/cli/commands/serve-command.ts';

// End with the run.
process.on('disconnect', () => process.exit(2));

const program = new Command('scrubbing-server');
addServe(program, async () => ({ segmentBytes: 2 ** 20, scrubPauseMs: 100 }));
await program.parseAsync();
