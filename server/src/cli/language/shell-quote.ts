/** Quotes an argument for the shell, so that a printed command can be copied. */
export function quoted(argument: string): string {
  return /^[\w./:=,-]+$/.test(argument) ? argument : `'${argument.replaceAll("'", "'\\''")}'`;
}
