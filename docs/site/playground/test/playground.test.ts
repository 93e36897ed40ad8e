/** The playground of the site, in Chromium without a network. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import axe from 'axe-core';
import { chromium, type Page } from 'playwright-core';
import { blocksToRun } from '../../../../server/dist/test/code-blocks.js';

const builder = new URL('../build.mjs', import.meta.url).href;
const html: string = await (await import(builder)).playgroundPage();
const folder = mkdtempSync(join(tmpdir(), 'tuplet-playground-'));
const file = join(folder, 'playground.html');
writeFileSync(file, html);
const browser = await chromium.launch({
  executablePath: process.env['CHROMIUM'] ?? '/usr/bin/chromium',
  // Chromium cannot isolate its processes as root, which CI uses.
  args: ['--no-sandbox'],
});
test.after.always(async () => {
  await browser.close();
  rmSync(folder, { recursive: true });
});

/** Opens the playground with its own cluster. */
async function open(t: ExecutionContext): Promise<Page> {
  const page = await browser.newPage({ offline: true, reducedMotion: 'reduce' });
  page.setDefaultTimeout(120_000);
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(String(error.stack)));
  // Errors that a node logs, and downloads that the page's policy has stopped.
  page.on('console', (message) => message.type() === 'error' && errors.push(message.text()));
  t.teardown(async () => {
    if (!t.passed) t.log(await page.locator('main').allInnerTexts(), ...errors);
    await page.close();
  });
  await page.goto(pathToFileURL(file).href);
  await Promise.race([
    page.getByText('Every tuple is on all three nodes').waitFor(),
    page.locator('.output .error').first().waitFor(),
  ]);
  t.deepEqual([...errors, ...(await page.locator('.output .error').allInnerTexts())], []);
  return page;
}

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const editor = (page: Page) => page.getByRole('textbox', { name: 'Program' });

/** Runs a program with the keyboard. */
async function start(page: Page, code: string): Promise<void> {
  await editor(page).fill(code);
  await editor(page).press('Control+Enter');
}

/** Waits for the end of the program. Returns its output, with the error if it has failed. */
async function ended(page: Page): Promise<string[]> {
  await page.locator('.output :is(.error, :text("has ended"))').waitFor();
  return page.locator('.output :is(.text, .error)').allTextContents();
}

/** Waits for a row of the counts: tag, written, waiting, working, done, dead. */
function counted(page: Page, name: string): Promise<void> {
  return page.getByRole('row', { name, exact: true }).waitFor();
}

async function violations(page: Page): Promise<string[]> {
  await page.evaluate(axe.source);
  return page.evaluate(async () => {
    const found = await (globalThis as unknown as { axe: typeof axe }).axe.run();
    const ids = found.violations.map(({ id, nodes }) => `${id}: ${nodes[0]?.html}`);
    return document.documentElement.scrollWidth > innerWidth ? [...ids, 'too wide'] : ids;
  });
}

test('the playground has at most 600 kB compressed', (t) => {
  const { length } = gzipSync(html, { level: 9 });
  t.log(`${length} bytes`);
  t.true(length <= 600_000);
});

test('an edited program loses no job when its leader is killed, and then all nodes', async (t) => {
  const page = await open(t);
  // Jobs 11 and 21 wait in their handlers for the test. The session outlasts a slow restart.
  const work = `if (/-[12]1\\./.test(file)) await new Promise((go) => {
    globalThis[file] = go;
    console.warn('holding ' + file);
  })`;
  const code = (await editor(page).inputValue())
    .replace("7447')", "7447', { sessionLeaseMs: 600_000 })")
    .replace('n <= 100', 'n <= 30')
    .replace(/await pause\(500.*\)/, work)
    .replace('await pause(200);', '');
  const [program] = await Promise.all([page.waitForEvent('worker'), start(page, code)]);
  await page.getByText('holding cat-21.png').first().waitFor();
  await counted(page, 'resize 30 0 2 28 0');

  const leader = page
    .getByRole('listitem')
    .filter({ has: page.locator('b', { hasText: /resize\b/ }) });
  const name = await leader.getAttribute('aria-label');
  await button(page, `Kill ${name}`).click();
  await program.evaluate("globalThis['cat-11.png']()");
  await counted(page, 'resize 30 0 1 29 0');
  await leader.getByRole('button', { name: 'Kill' }).waitFor();
  t.deepEqual(await violations(page), []);

  const nodes = ['node-1', 'node-2', 'node-3'];
  for (const node of nodes) if (node !== name) await button(page, `Kill ${node}`).click();
  await page.getByText('No majority').waitFor();
  for (const node of nodes) await button(page, `Restart ${node}`).click();
  await page.getByText('Every tuple is on all three nodes').waitFor();
  await program.evaluate("globalThis['cat-21.png']()");
  t.is((await ended(page)).at(-1), '30 written, 30 done, 0 doubled');
  await counted(page, 'resize 30 0 0 30 0');
  await counted(page, 'resized 30 0 0 30 0');

  await page.setViewportSize({ width: 390, height: 844 });
  await page.emulateMedia({ colorScheme: 'dark' });
  t.deepEqual(await violations(page), []);
});

/** Calls the space while a transaction is open, but not from its function. */
const besideTransaction = `import { connect } from 'tuplet';
const client = await connect('tuplet://localhost:7447');
const space = client.space('default');
await new Promise((begun) => space.transact(() => new Promise(() => begun())));
console.log(await space.count());
await client.close();`;

test('the programs of Getting started run, and mistakes do not break the page', async (t) => {
  const page = await open(t);
  const blocks = blocksToRun('docs/start.md').filter(({ language }) => language === 'ts');
  const examples: { code: string }[] = JSON.parse((await page.textContent('#examples')) ?? '');
  t.deepEqual(
    examples.slice(1).map(({ code }) => code),
    blocks.map(({ code }) => code),
  );
  await page.getByLabel('Example').selectOption({ index: 2 });
  await page.locator('.line', { hasText: 'squared' }).first().waitFor();
  t.is(await editor(page).inputValue(), blocks[1]?.code ?? '');

  await start(page, "for (;;) console.log('again');");
  await page.getByText('again').nth(10).waitFor();
  await button(page, 'Stop').click();
  await page.getByText('Stopped.').waitFor();
  await start(page, "import { t } from 'tuplet';\nawait 1;\nt.nothing();");
  t.deepEqual(await ended(page), ['Line 3: TypeError: t.nothing is not a function']);
  t.is(await page.locator('.line.failed').textContent(), 't.nothing();');
  await start(page, '\nconst a = ;');
  t.regex((await ended(page)).join(), /^Line 2: SyntaxError/);

  await start(page, besideTransaction);
  t.deepEqual(await ended(page), ['0']);

  for (const { code, output, line } of blocks) {
    await start(page, code);
    const lines = await ended(page);
    t.is(await page.locator('.output .error').count(), 0, `line ${line}: ${lines.at(-1)}`);
    // The order of some lines depends on timing. The test of the page itself checks it.
    if (output !== undefined) t.deepEqual(lines.sort(), output.trimEnd().split('\n').sort());
  }
});
