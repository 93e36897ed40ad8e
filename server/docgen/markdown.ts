/** Helpers for the Markdown of generated pages. */

/** A text as a table cell: in one line, with bars escaped; emphasis and code remain. */
export function cell(text: string): string {
  return text.replaceAll('\n', ' ').replaceAll('|', '\\|').replaceAll('<', '&lt;');
}

/** A row of a table. */
export function row(...cells: readonly string[]): string {
  return `| ${cells.join(' | ')} |`;
}

/** The first two lines of a table. */
export function tableHead(...names: readonly string[]): string[] {
  return [row(...names), row(...names.map(() => '---'))];
}
