/** Draws who sends what to whom as text. */

/** A message from one column to another, which can be lost, or a remark beside a column. */
export type Step =
  | {
      readonly from: number;
      readonly to: number;
      readonly label: string;
      readonly isLost?: boolean;
    }
  | { readonly at: number; readonly remark: string };

/** Draws the steps from top to bottom. The titles are those of the columns. */
export function drawSequence(titles: readonly string[], steps: readonly Step[]): string {
  const places = placesOf(titles, steps);
  const head = titles.reduce((line, title, at) => line.padEnd((places[at] ?? 0) - 2) + title, '');
  return [head, ...steps.map((step) => lineOf(places, step)), ''].join('\n');
}

/** Where the columns are, so that each title, label and remark has room before the next one. */
function placesOf(titles: readonly string[], steps: readonly Step[]): readonly number[] {
  const widths = titles.map((title) => title.length + 2);
  const widen = (column: number, width: number): void => {
    widths[column] = Math.max(widths[column] ?? 0, width);
  };
  for (const step of steps) {
    if ('remark' in step) widen(step.at, step.remark.length + 3);
    else widen(step.from < step.to ? step.from : step.from - 1, step.label.length + 6);
  }
  let place = 2;
  return widths.map((width) => {
    place += width;
    return place - width;
  });
}

function lineOf(places: readonly number[], step: Step): string {
  const line: (string | undefined)[] = [];
  const write = (at: number, text: string): void => {
    for (const [shift, character] of [...text].entries()) line[at + shift] = character;
  };
  for (const place of places) line[place] = '│';
  if ('remark' in step) write((places[step.at] ?? 0) + 2, step.remark);
  else {
    const [from = 0, to = 0] = [places[step.from], places[step.to]];
    const isRight = from < to;
    for (let at = Math.min(from, to) + 1; at < Math.max(from, to); at += 1)
      line[at] = line[at] === '│' ? '┼' : '─';
    write(from, isRight ? '├' : '┤');
    write(isRight ? from + 2 : from - 3 - step.label.length, ` ${step.label} `);
    write(isRight ? to - 1 : to + 1, step.isLost === true ? '✗' : isRight ? '▶' : '◀');
  }
  return Array.from(line, (character) => character ?? ' ')
    .join('')
    .trimEnd();
}
