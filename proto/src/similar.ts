/** Finds the name or the tag that was meant by a misspelled one. */

/**
 * Returns the known name that a misspelled one probably means: few letters differ, or one name has
 * more words at the end, as `lease` and `leaseMs`.
 */
export function mostSimilar(name: string, known: readonly string[]): string | undefined {
  return known
    .map((each) => ({ each, edits: editsBetween(name, each) }))
    .filter(({ each, edits }) => 3 * edits <= name.length || hasMoreWords(name, each))
    .sort((one, other) => one.edits - other.edits)[0]?.each;
}

function hasMoreWords(one: string, other: string): boolean {
  const [short, long] = one.length < other.length ? [one, other] : [other, one];
  const end = short.length;
  return long.startsWith(short) && /^([a-z][A-Z]|[^_]_)$/.test(long.slice(end - 1, end + 1));
}

/**
 * Whether two tags are probably meant to be the same: they differ in case, separators, a plural or one letter.
 * Stricter than `mostSimilar`, because programs use other endings and numbers on purpose, as in `square` and
 * `squared`, or `v1-mail` and `v2-mail`.
 */
export function areTagsAlike(tag: string, otherTag: string): boolean {
  const plain = (text: string): string => text.toLowerCase().replace(/[-_.:]/g, '');
  const digits = (text: string): string => text.replace(/\D/g, '');
  const [one, other] = [plain(tag), plain(otherTag)];
  if (one.replace(/s$/, '') === other.replace(/s$/, '')) return true;
  if (Math.max(one.length, other.length) < 4 || digits(one) !== digits(other)) return false;
  const isOtherEnding = one.startsWith(other.slice(0, -1)) && other.startsWith(one.slice(0, -1));
  return !isOtherEnding && editsBetween(one, other) === 1;
}

/** The number of letters to insert, remove, replace or swap with the next one (optimal string alignment distance). */
function editsBetween(one: string, other: string): number {
  let before: number[] = [];
  let row = Array.from({ length: other.length + 1 }, (_, at) => at);
  for (const [at, letter] of [...one].entries()) {
    const next = [at + 1];
    for (const [place, its] of [...other].entries()) {
      const isSwapped = letter === other[place - 1] && its === one[at - 1];
      const replaced = (row[place] ?? 0) + (letter === its ? 0 : 1);
      const swapped = isSwapped ? (before[place - 1] ?? 0) + 1 : replaced;
      next.push(Math.min(replaced, swapped, (row[place + 1] ?? 0) + 1, (next[place] ?? 0) + 1));
    }
    [before, row] = [row, next];
  }
  return row.at(-1) ?? 0;
}
