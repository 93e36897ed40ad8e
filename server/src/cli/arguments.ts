/**
 * Returns what is wrong with the arguments of a command, or undefined. Empty arguments are
 * rejected, because they usually come from an unset shell variable: `--data "$DIR"` would mean the
 * current folder.
 */
export function argumentProblem(args: readonly string[]): string | undefined {
  const isWork = args[0] === 'work';
  const separator = args.indexOf('--');
  if (isWork && separator < 0 && args.length > 2 && !args.includes('--help'))
    return "put -- before the command: tuplet work 'job,...' -- ./run.sh";
  for (const [at, text] of args.entries()) {
    // The command of `tuplet work` may have empty arguments.
    if (isWork && separator >= 0 && at > separator && text === '') continue;
    const previous = args[at - 1] ?? '';
    const option =
      text === '' ? /^--?[a-z][a-z-]*$/.exec(previous)?.[0] : /^--[a-z-]+(?==$)/.exec(text)?.[0];
    if (option !== undefined) return `the value of ${option} is empty; is a shell variable unset?`;
    if (text === '') return `argument ${at + 1} is empty; is a shell variable unset?`;
    // Node.js decodes each invalid byte as U+FFFD.
    if (text.includes('\ufffd'))
      return `argument ${at + 1} is not valid UTF-8: ${text}; in a tuple, write bytes as 0x00ff`;
  }
  return undefined;
}
