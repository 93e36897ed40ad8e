/**
 * The code in the pages, run as a reader would. The info string of a fenced block decides how:
 *
 *     ```ts run            compiled strictly, and run by node
 *     ```sh run            run by bash in the repository's root, with its binaries on the PATH
 *     ```sh run openssl    the same, in a temporary folder
 *     ```text output       the whole output of the previous block
 *
 * Blocks use `tuplet://localhost:7447`, like a reader. The test replaces it with the address of its
 * node, which is also in the environment variable TUPLET_SERVER. A temporary folder replaces `'./data'`.
 */
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { repositoryRoot } from './repository.ts';

/** A fenced block of a page. */
export interface CodeBlock {
  /** Path from the repository's root. */
  readonly page: string;
  /** The line of its first fence, from 1. */
  readonly line: number;
  /** The info string's first word: `ts`, `sh`, … */
  readonly language: string;
  /** The info string's other words. */
  readonly tags: readonly string[];
  readonly code: string;
  /** The expected output, if the page shows one. */
  readonly output: string | undefined;
}

/** The result of a block. */
export interface Run {
  /** Null if a signal ended it. */
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

const readersServer = 'tuplet://localhost:7447';
/** Ends a program that hangs. On a busy machine, one took more than a minute. */
const runLimitMs = 180_000;

/** The pages for users: those in the root, in docs/ and of the client. */
export function pagesWithCode(): string[] {
  const docs = readdirSync(join(repositoryRoot, 'docs'), { recursive: true, encoding: 'utf8' });
  const top = readdirSync(repositoryRoot, { encoding: 'utf8' });
  const pages = [...top, ...docs.map((name) => join('docs', name)), 'client/README.md'];
  // `docs/site` has copies of them once the website was built.
  return pages.filter((name) => name.endsWith('.md') && !name.startsWith('docs/site/')).sort();
}

/** The blocks of a page that can be run, in order. */
export function blocksToRun(page: string): CodeBlock[] {
  const text = readFileSync(join(repositoryRoot, page), 'utf8');
  return codeBlocks(page, text).filter(({ tags }) => tags.includes('run'));
}

/** All fenced blocks of a text. Throws if a fence is not closed. */
export function codeBlocks(page: string, text: string): CodeBlock[] {
  const blocks: CodeBlock[] = [];
  let open: { fence: string; line: number; info: string; code: string[] } | undefined;
  for (const [at, line] of text.split('\n').entries()) {
    if (open === undefined) {
      const [, fence, info = ''] = /^(`{3,})([^`]*)$/.exec(line) ?? [];
      if (fence !== undefined) open = { fence, line: at + 1, info: info.trim(), code: [] };
    } else if (line.trimEnd() === open.fence) {
      const [language = '', ...tags] = open.info.split(/\s+/);
      const code = open.code.map((each) => `${each}\n`).join('');
      const last = blocks.at(-1);
      if (tags.includes('output') && last !== undefined)
        blocks.splice(-1, 1, { ...last, output: code });
      else blocks.push({ page, line: open.line, language, tags, code, output: undefined });
      open = undefined;
    } else open.code.push(line);
  }
  if (open !== undefined) throw new Error(`${page}:${open.line}: the block is not closed`);
  return blocks;
}

/**
 * Runs a block against a server. Throws with the page's line if it fails or prints something else.
 */
export async function runBlock(block: CodeBlock, server: string): Promise<Run> {
  const { page, line, language, output } = block;
  const run = await (language === 'sh' ? runShell(block, server) : runTypeScript(block, server));
  const said = run.stdout + run.stderr;
  if (run.code !== 0) throw new Error(`${page}:${line}: ended with ${run.code}\n${said}`);
  if (output !== undefined && run.stdout !== output)
    throw new Error(`${page}:${line}: printed\n${run.stdout}instead of\n${output}`);
  return run;
}

let folders = 0;

/**
 * Compiles and runs a block inside the repository, so that its imports resolve as a user's do. Readers
 * save a `run` block as an .mjs file, so it must pass the type check and also run unchanged.
 */
async function runTypeScript({ code, tags }: CodeBlock, server: string): Promise<Run> {
  folders += 1;
  const folder = join(repositoryRoot, 'server', 'dist', 'code-blocks', `${process.pid}-${folders}`);
  mkdirSync(folder, { recursive: true });
  const data = mkdtempSync(join(tmpdir(), 'tuplet-'));
  const text = code.replaceAll(readersServer, server).replaceAll("'./data'", `'${data}'`);
  try {
    writeFileSync(join(folder, 'block.mts'), text);
    writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(settings));
    const tsc = join(repositoryRoot, 'node_modules', '.bin', 'tsc');
    // The declarations of the libraries take most of the time, so only the first block checks them.
    const built = await execute(tsc, ['-p', folder, '--skipLibCheck', `${folders > 1}`], server);
    if (built.code !== 0) return built;
    if (tags.includes('run')) writeFileSync(join(folder, 'block.mjs'), text);
    return await execute(process.execPath, [join(folder, 'block.mjs')], server);
  } finally {
    for (const each of [folder, data]) rmSync(each, { recursive: true, force: true });
  }
}

/** The strict settings of a careful user, without those that only this repository needs. */
const settings: object = {
  compilerOptions: {
    target: 'ES2025',
    lib: ['ES2025', 'ESNext.Disposable'],
    types: ['node'],
    module: 'NodeNext',
    strict: true,
    skipLibCheck: false,
    outDir: '.',
    rootDir: '.',
  },
  files: ['block.mts'],
};

function runShell({ code, tags }: CodeBlock, server: string): Promise<Run> {
  // These blocks write keys and certificates to the reader's current folder.
  const begin = tags.includes('openssl') ? 'cd "$(mktemp -d)"\n' : '';
  const script = begin + code.replaceAll(readersServer, server);
  return execute('bash', ['-eu', '-o', 'pipefail', '-c', script], server);
}

function execute(file: string, args: readonly string[], server: string): Promise<Run> {
  return new Promise((resolve, reject) => {
    const { PATH: usual = '' } = process.env;
    const path = `${join(repositoryRoot, 'node_modules', '.bin')}:${usual}`;
    const child = spawn(file, args, {
      cwd: repositoryRoot,
      env: { ...process.env, PATH: path, TUPLET_SERVER: server },
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: runLimitMs,
    });
    let stdout = '';
    let stderr = '';
    child.stdout.on('data', (bytes) => {
      stdout += String(bytes);
    });
    child.stderr.on('data', (bytes) => {
      stderr += String(bytes);
    });
    child.on('error', reject);
    child.on('close', (code) => resolve({ code, stdout, stderr }));
  });
}
