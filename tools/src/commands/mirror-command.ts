/** `tuplet mirror`: keeps a copy of a space in another cluster. */
import { connect, TupletError } from '@tuplet/client';
import type { Command } from 'commander';
import {
  type ClientOptions,
  clientCommand,
  examples,
  run,
  type Session,
} from '../client-command.ts';
import { defined } from '../defined.ts';
import type { MirrorProgress, OriginOf } from '../mirror/space-mirror.ts';
import { pause } from '../pause.ts';
import { say } from '../terminal.ts';

interface MirrorCommandOptions extends ClientOptions {
  readonly from: string;
  readonly to: string;
  readonly toTokenFile?: string;
}

/**
 * Pause after a failure, in ms. It doubles with each further one, because each start compares all tuples.
 */
const retryMs = 1_000;
const retryMsMax = 60_000;

/** `loadServer`: loads the function when it is needed. */
export function addMirror(
  program: Command,
  loadServer: () => Promise<{ readonly originOf: OriginOf }>,
): void {
  const description = 'keep a copy of a space in another cluster, until you stop it';
  clientCommand(program, 'mirror', description, { hasSpace: true, hasServer: false, limit: '' })
    .requiredOption('--from <url>', 'the cluster to copy from, such as tuplet://a,b,c')
    .requiredOption('--to <url>', 'the cluster with the copy, whose space must exist')
    .option('--to-token-file <file>', 'token for --to (default: the same as for --from)')
    .addHelpText(
      'after',
      `
Run it near the second cluster, and start it again if it ends. If you start several, one of them does the
work. The tuple "tuplet/mirror" makes a space a copy, and contains the time up to which it is complete. To
use the copy, remove this tuple: the mirror then ends. The copy also gets the definitions of the original, and
loses its own.
${examples(
  'write tuplet/mirror,null --space jobs -s tuplet://rome',
  'mirror --from tuplet://paris --to tuplet://rome --space jobs',
  "read 'tuplet/mirror,...' --states ready,claimed --space jobs -s tuplet://rome",
  "cancel 'tuplet/mirror,...' --space jobs -s tuplet://rome",
)}`,
    )
    .action((options: MirrorCommandOptions) =>
      run({ ...options, server: options.from }, async (session) =>
        mirror(session, options, (await loadServer()).originOf),
      ),
    );
}

async function mirror(
  session: Session,
  options: MirrorCommandOptions,
  originOf: OriginOf,
): Promise<void> {
  // Loaded here, so that the other commands start faster.
  const { mirrorSpace } = await import('../mirror/space-mirror.ts');
  const { space: source, signal } = session;
  const { to, toTokenFile, exposeToken = false } = options;
  let pauseMs = retryMs;
  while (!signal.aborted) {
    const beganMs = performance.now();
    try {
      // A new client, because no call of the last one can still change the copy.
      await using client = await connect(to, {
        exactValues: true,
        exposeToken,
        ...defined({ token: toTokenFile === undefined ? undefined : { file: toTokenFile } }),
      });
      const target = client.space(source.name);
      await mirrorSpace({
        source,
        target,
        signal,
        originOf,
        onProgress: (progress) => show(session, progress),
        onWarning: (message) => say(`tuplet: ${message}`),
      });
    } catch (error) {
      if (signal.aborted) return;
      const { reason, retryable, message, code } = TupletError.from(error);
      if (reason === 'TUPLE_CANCELLED') {
        say('tuplet: the mark of the copy was removed, so the mirror ends');
        return;
      }
      // After the loss of its claim, the mirror compares all tuples again.
      const isRetryable = retryable || reason === 'CLAIM_LOST' || code === 'RESOURCE_EXHAUSTED';
      if (!isRetryable) throw error;
      say(`tuplet: the mirror starts again: ${message}`);
      if (performance.now() - beganMs > retryMsMax) pauseMs = retryMs;
      await pause(pauseMs, signal);
      pauseMs = Math.min(2 * pauseMs, retryMsMax);
    }
  }
}

function show(session: Session, { tuples, completeMs }: MirrorProgress): void {
  const lagMs = completeMs === undefined ? null : Date.now() - completeMs;
  const state = lagMs === null ? 'not complete yet' : `${(lagMs / 1_000).toFixed(1)} s behind`;
  session.show({ tuples, lagMs }, `${tuples} tuples, ${state}`);
}
