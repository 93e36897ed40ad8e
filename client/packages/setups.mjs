/**
 * Projects that install only `tuplet.tgz` and their own tools, and then run `projects/shop.mjs` or a program like it.
 * Each has its files, and in `run` its shell commands. The page on compatibility must list the tools' versions.
 */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const read = (path) => readFileSync(new URL(path, import.meta.url), 'utf8');
const archive = fileURLToPath(new URL('../../build/packages/tuplet.tgz', import.meta.url));

export const versions = {
  next: '16.5.3',
  jest: '30.5.2',
  esbuild: '0.28.2',
  vite: '8.4.6',
  pnpm: '12.31.0',
  yarn: '1.22.22',
  '@yarnpkg/cli-dist': '4.19.0',
  bun: '1.5.0',
  deno: '2.9.6',
  zod: '4.7.2',
  valibot: '1.6.0',
  arktype: '3.0.11',
  mypy: '2.5.0',
  pyright: '1.1.414',
  pydantic: '2.14.4',
};

const pinned = (name) => (name in versions ? `${name}@${versions[name]}` : name);
const install = (...tools) =>
  `npm install --no-audit --no-fund ${archive} ${tools.map(pinned).join(' ')}`;
const npx = (name, command) => `npx --yes --package ${pinned(name)} ${command}`;
const twice = (command) => `${command} order && ${command} check`;

const shop = {
  'package.json': '{ "private": true }',
  'shop.mjs': read('projects/shop.mjs'),
  'main.mjs': `import { shop } from './shop.mjs';
    shop(process.argv[2], process.argv[3]).catch((error) => {
      console.error(error.message);
      process.exit(1);
    });`,
};
const guide = read('../../docs/guides/frameworks.md');
const fromGuide = (file) => new RegExp(`\`\`\`js ${file}\n(.*?)\`\`\``, 's').exec(guide)[1];
const route = (body) => `import { t } from 'tuplet';
import { jobs } from '../../jobs.js';
export async function GET({ nextUrl }) {
  const [space, id] = [await jobs(), Number(nextUrl.searchParams.get('id'))];
  return Response.json(${body});
}`;
const tracing = /^outputFileTracingIncludes.*$/m.exec(guide)[0];

/** Runs a bundle against a server, in a folder without `node_modules`. There, a folder must fail with advice. */
const alone = `
import assert from 'node:assert';
import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { promisify } from 'node:util';
import { open } from 'tuplet';
const space = await open('./served');
const cwd = mkdtempSync(tmpdir() + '/bundle-');
cpSync('out', cwd, { recursive: true });
const run = (...args) => promisify(execFile)('node', [process.argv[2], ...args], { cwd });
try {
  assert.equal((await run('order', process.cwd() + '/served')).stderr, '');
  assert.ok(await space.takeIfExists(['shipment', 7, 0]), 'the claim was lost');
  await assert.rejects(run('order'), /install it in the bundle's folder/);
} finally {
  rmSync(cwd, { recursive: true });
}`;

export const quickSetups = {
  Jest: {
    ...shop,
    'shop.cjs': shop['shop.mjs']
      .replace(/^import (.*) from (.*);/gm, 'const $1 = require($2);')
      .replace('export async function shop', 'exports.shop = async function'),
    'main.test.js': `const { shop } = require('./shop.cjs');
      jest.useFakeTimers();
      test('shop', () => shop(process.env.STEP), 60_000);`,
    run: [install('jest'), 'STEP=order npx jest && STEP=check npx jest'],
  },
  'esbuild and Vite': {
    ...shop,
    'alone.mjs': alone,
    'vite.config.mjs': "export default { ssr: { noExternal: true }, build: { outDir: 'vite' } };",
    run: [
      install('esbuild', 'vite'),
      'npx esbuild main.mjs --bundle --platform=node --outfile=out/main.cjs',
      'npx esbuild main.mjs --bundle --platform=node --format=esm --minify --outfile=out/main.mjs',
      'node out/main.cjs order && node out/main.mjs check',
      'node alone.mjs main.mjs',
      `npx vite build --ssr main.mjs && ${twice('node vite/main.mjs')}`,
    ],
  },
  pnpm: {
    ...shop,
    run: [
      npx('pnpm', `pnpm add ${archive}`),
      twice('node main.mjs'),
      'npx tuplet --version',
      'test $(du -sm node_modules | cut -f 1) -le 28',
    ],
  },
  'Zod, Valibot and ArkType': {
    'package.json': '{ "private": true }',
    'main.mts': read('projects/schemas.mts'),
    run: [
      install('zod', 'valibot', 'arktype', 'typescript@7.1.2', '@types/node@26'),
      'npx tsc --strict --skipLibCheck --types node --module nodenext --target es2022 main.mts',
      twice('node main.mjs'),
    ],
  },
};

export const slowSetups = {
  'Next.js': {
    'package.json': '{ "private": true }',
    'jobs.js': fromGuide('jobs.js'),
    'instrumentation.js': fromGuide('instrumentation.js'),
    'app/order/route.js': route("await space.write(['order', id])"),
    'app/shipment/route.js': route("(await space.read(['shipment', id, t.string]))[2]"),
    'reload.mjs': read('projects/reload.mjs'),
    'standalone.config.js': `module.exports = { output: 'standalone', ${tracing} };`,
    run: [
      install('next', 'react', 'react-dom'),
      'node reload.mjs dev',
      'node reload.mjs dev --webpack',
      'npx next build && node reload.mjs start',
      'npx next build --webpack && node reload.mjs start',
      'mv standalone.config.js next.config.js && npx next build',
      'mv .next/standalone . && rm -r node_modules && node reload.mjs standalone',
    ],
  },
  'Yarn 1': {
    ...shop,
    run: [npx('yarn', `yarn add --cache-folder cache ${archive}`), twice('node main.mjs')],
  },
  "Yarn with Plug'n'Play": {
    ...shop,
    'package.json': '{ "type": "module" }',
    'yarn.lock': '',
    // Yarn replaces the handles of files by its own, which lack some methods.
    'backup.mjs': `import { execFile } from 'node:child_process';
      import { promisify } from 'node:util';
      import { open } from 'tuplet';
      const space = await open('./backed-up');
      await space.write(['job', 1]);
      for (const command of ['backup folder', 'export file', 'import file --after 0'])
        await promisify(execFile)('tuplet', [...command.split(' '), '--server', './backed-up']);
      if ((await space.count(['job', 1])) !== 2) throw new Error('the import has added no tuple');
      await space.close();`,
    run: [
      `YARN_NPM_REGISTRY_SERVER=$(npm config get registry) ${npx('@yarnpkg/cli-dist', `yarn add ${archive}`)}`,
      twice(npx('@yarnpkg/cli-dist', 'yarn node main.mjs')),
      npx('@yarnpkg/cli-dist', 'yarn node backup.mjs'),
    ],
  },
  Bun: {
    ...shop,
    run: [
      npx('bun', `bun add ${archive}`),
      twice('node main.mjs'),
      twice(npx('bun', 'bun main.mjs')),
    ],
  },
  Deno: { ...shop, run: [install('deno'), twice('npx deno run --allow-all main.mjs')] },
};
