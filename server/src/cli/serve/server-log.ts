/** The server's log: lines on standard error, as JSON or as text. */
import { isatty } from 'node:tty';
import type { Logger } from 'pino';
import { printable } from '../terminal/terminal.ts';

/** Characters of the latest log lines that a node keeps for `tuplet support`. */
const recentLogLengthMax = 256 * 1_024;
/**
 * If log lines cannot be written, the server buffers this many bytes of them and drops the rest.
 */
const logBufferBytesMax = 64 * 1_024;

export type LogFormat = 'json' | 'text';

/** Text in a terminal, otherwise JSON. */
export function logFormatDefault(): LogFormat {
  return isatty(2) ? 'text' : 'json';
}

/** Opens the log. If a line cannot be written, the server continues without it. */
export async function openLog({
  level,
  format = logFormatDefault(),
  name,
  recent,
}: {
  readonly level: string;
  readonly format?: LogFormat | undefined;
  /** Name of the node, if already known. */
  readonly name?: string | undefined;
  /** Gets each line, too. */
  readonly recent?: RecentLog | undefined;
}): Promise<Logger> {
  // Loaded here, so that the other commands start faster.
  const { default: pino } = await import('pino');
  const { destination, stdSerializers, stdTimeFunctions } = pino;
  const output = destination({ fd: 2, sync: true, maxLength: logBufferBytesMax });
  // Continue if the disk is full or the terminal was closed.
  output.on('error', () => undefined);
  const show = format === 'text' ? textOf : (line: string): string => line;
  return pino(
    {
      level,
      base: name === undefined ? null : { node: name },
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      serializers: { error: stdSerializers.err },
    },
    // JSON does not escape all control characters.
    {
      write: (line) => {
        recent?.add(line);
        output.write(printable(show(line)));
      },
    },
  );
}

/** The latest lines of the log, in memory. */
export class RecentLog {
  readonly #lines: string[] = [];
  #length = 0;

  /** `line`: JSON with a line break. */
  add(line: string): void {
    this.#lines.push(line);
    this.#length += line.length;
    while (this.#length > recentLogLengthMax) this.#length -= this.#lines.shift()?.length ?? 0;
  }

  /**
   * The lines as JSON. Errors that the code did not expect keep their type and stack, but not their
   * message, because it could contain a part of a tuple.
   */
  text(): string {
    return this.#lines
      .map((line) => {
        const { error, ...info } = JSON.parse(line);
        if (typeof error !== 'object' || error === null) return line;
        const stack = String(error.stack ?? '').split('\n');
        const frames = stack.filter((frame) => /^ {4}at /.test(frame)).join('\n');
        return `${JSON.stringify({ ...info, error: { type: error.type, stack: frames } })}\n`;
      })
      .join('');
  }
}

/** Converts a JSON line to readable text. */
export function textOf(line: string): string {
  const { time, level, msg, node, error, ...info } = JSON.parse(line);
  const more = Object.entries(info).map(([name, value]) => ` ${name}=${value}`);
  const stack = error === undefined ? '' : `\n${error.stack ?? error.message ?? error}`;
  const where = node === undefined ? '' : `${node}: `;
  // Clients have written parts of some messages, and must not add lines.
  const text = `${where}${msg}${more.join('')}`.replaceAll(/[\r\n]/g, ' ');
  return `${time} ${String(level).toUpperCase().padEnd(5)} ${text}${stack}\n`;
}
