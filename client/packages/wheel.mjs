/** Builds the Python package. */
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const source = fileURLToPath(new URL('../python', import.meta.url));

/** Resolves with a report, also if pip fails: the packages for Node.js must not depend on this machine's Python. */
export async function buildWheel(target) {
  const options = ['--quiet', '--no-deps', '--disable-pip-version-check', '--wheel-dir', target];
  try {
    await promisify(execFile)('python3', ['-m', 'pip', 'wheel', ...options, source]);
  } catch (error) {
    const reason = error.stderr?.trim() || error.message;
    return `The Python package was not built. It needs Python 3.15 and pip.\n${reason}\n`;
  }
  return `build/packages/${readdirSync(target).find((each) => each.endsWith('.whl'))}\n`;
}
