/** Makes calls outside the Exchange stream, and repeats them while a retry can help. */
import { type Method, timerMsMax } from '@tuplet/proto';
import { backOffMs } from '../engine/back-off.ts';
import { TupletError } from '../error.ts';
import type { NotifyHost } from '../events/notify.ts';
import { onAbort } from './on-abort.ts';
import { type CallOptions, callChecks, checkOptions, timeoutOf } from './options.ts';

/** Makes a call, and repeats it until its timeout. */
export async function unary<Request, Init, Response, ResponseInit>(
  host: NotifyHost,
  method: Method<Request, Init, Response, ResponseInit>,
  request: Init,
  options: CallOptions | undefined,
): Promise<Response> {
  checkOptions(options, callChecks);
  const late = AbortSignal.timeout(Math.min(Math.ceil(timeoutOf(options)), timerMsMax));
  const signal = options?.signal ? AbortSignal.any([late, options.signal]) : late;
  const bytes = method.request.encode(request);
  for (let failures = 1; !signal.aborted; failures += 1) {
    const stream = host.openStream(method.path, bytes);
    const unlisten = onAbort(signal, () => stream.cancel());
    let retryAfterMs = 0;
    try {
      for await (const answer of stream) return method.response.decode(answer);
    } catch (error) {
      const failure = TupletError.from(error);
      if (!failure.retryable && !signal.aborted) throw failure;
      retryAfterMs = failure.retryAfterMs ?? 0;
    } finally {
      unlisten();
      stream.cancel();
    }
    await host.pause(Math.max(retryAfterMs, backOffMs(failures, host.random)), signal);
  }
  if (!late.aborted) throw TupletError.cancelled(signal.reason).asIndefinite();
  const info = { code: 'DEADLINE_EXCEEDED', definite: false, retryable: true } as const;
  const message = 'no server answered in time; see `tuplet cluster status`';
  throw new TupletError({ reason: 'DEADLINE', ...info, message });
}
