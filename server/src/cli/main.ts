#!/usr/bin/env node
/** The first file that the `tuplet` command runs. */
import { enableCompileCache } from 'node:module';
import { fileURLToPath } from 'node:url';
import { version } from '../node/system/version.ts';
import { levels, levelsText } from '../schema/levels.ts';
import { rejectDebugger, tolerateClosedTerminal } from './terminal/signals.ts';
import { print } from './terminal/terminal.ts';

rejectDebugger();
tolerateClosedTerminal();
// Keeps compiled code here, if this folder is writable. In the default folder, below /tmp, other users could plant code.
enableCompileCache(fileURLToPath(new URL('compile-cache', import.meta.url)));
const args = process.argv.slice(2);
if (args.length === 1 && args[0] === '--version') {
  // As for other commands, a closed pipe counts as success.
  process.stdout.on('error', (error: NodeJS.ErrnoException) =>
    process.exit(error.code === 'EPIPE' ? 0 : 1),
  );
  print(`${version} (${levelsText(levels)})`);
}
// The processes of `tuplet run`, of `tuplet serve --processes` and of Python's `open` need none of the commands.
else if (args[0] === 'run-process' && process.send !== undefined)
  await (await import('./run/unit-process.ts')).runUnitProcess(args[1] ?? '');
else if (args[0] === 'serve-process' && process.send !== undefined)
  await (await import('./serve-processes/node-process.ts')).runNodeProcess();
else if (args[0] === 'open-process' && args.length === 3)
  await (await import('./commands/open-process.ts')).runOpenProcess(args[1] ?? '', args[2] ?? '');
// Loading the commands takes several times as long as the rest.
else await (await import('./run-tuplet.ts')).runTuplet(args);
