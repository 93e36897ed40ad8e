/** Prints warnings that would otherwise repeat for each job. */

/** How many warnings a process remembers. */
const warnedMax = 1_000;

/** The last warnings in this process, without their numbers. */
const warned = new Set<string>();

/** A second line becomes the detail of the warning. */
export function warnOnce(warning: string): void {
  const kind = warning.replace(/\d{4,}/g, '');
  if (warned.has(kind)) return;
  if (warned.size === warnedMax) warned.clear();
  warned.add(kind);
  const [text = '', detail = ''] = warning.split('\n');
  process.emitWarning(text, { type: 'TupletWarning', ...(detail && { detail }) });
}
