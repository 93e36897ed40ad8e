import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { defineConfig, type HeadConfig } from 'vitepress';
import { copyPages, descriptionOf, guides, sectionOf, sharedPicture, siteName } from '../pages.ts';
import { playgroundPage } from '../playground/build.mjs';

/** Where the site is published. Shared links need it. Default: where `preview` shows it. */
const siteUrl = new URL((process.env['SITE_URL'] || 'http://localhost:4173').replace(/\/*$/, '/'));

const titles = copyPages();

/** The sidebar: paths of pages, which get the pages' titles, or pairs of a title and a path. */
const groups: Record<string, (string | [title: string, path: string])[]> = {
  Tutorial: [['Overview', 'README.md'], 'docs/start.md'],
  Concepts: [],
  'Write programs': [],
  Recipes: [],
  'Operate servers': [],
  Reference: [
    ['TypeScript SDK', 'client/README.md'],
    ['SDK reference', 'api/index.md'],
    ['Python package', 'client/python/README.md'],
    ['Java and Clojure', 'client/java/README.md'],
    ['PostgreSQL', 'client/postgres/README.md'],
    ['Benchmark results', 'bench/results/README.md'],
  ],
  Contribute: [
    'CONTRIBUTING.md',
    'docs/architecture.md',
    'docs/development/files.md',
    'docs/development/numbers.md',
    'docs/development/conformance.md',
    'docs/development/consistency.md',
    'docs/development/cost-of-a-call.md',
    ['Design of the SDK', 'client/DESIGN.md'],
    ['Decisions', 'docs/decisions/README.md'],
    'docs/glossary.md',
    'CHANGELOG.md',
  ],
};

// The other pages follow the index of the documentation.
const listed = new Set(Object.values(groups).flat(2));
for (const path of guides())
  if (!listed.has(path)) (groups[sectionOf(path) ?? ''] ?? groups['Reference'])?.push(path);

/** Large tables and source files would hide the pages that explain something. */
const notSearched = /^docs\/development\/(conformance|files)\.md$|\.(ts|py|go)\.md$/;

function linkTo(path: string): string {
  return `/${siteName(path).replace(/(index)?\.md$/, '')}`;
}

/** A tuple with two fields. */
const icon = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"
  fill="none" stroke="#14788a" stroke-width="4" stroke-linecap="round">
  <path d="M9 4Q1 16 9 28M23 4Q31 16 23 28M12 16h.1M20 16h.1"/></svg>`;

const iconLink: HeadConfig = [
  'link',
  { rel: 'icon', href: `data:image/svg+xml,${encodeURIComponent(icon)}` },
];

/** What chats and social networks show for a link (Open Graph). */
function sharing(page: string, title: string, description: string): HeadConfig[] {
  const facts = {
    type: 'website',
    site_name: 'Tuplet',
    title,
    description,
    url: new URL(page.replace(/(^|\/)index\.md$/, '$1').replace(/\.md$/, '.html'), siteUrl).href,
    image: new URL(sharedPicture, siteUrl).href,
  };
  return [
    ...Object.entries(facts).map(
      ([name, content]): HeadConfig => ['meta', { property: `og:${name}`, content }],
    ),
    ['meta', { name: 'twitter:card', content: 'summary_large_image' }],
  ];
}

/** The playground is one file without VitePress, so that it stays small and needs no network. */
async function writePlayground(folder: string): Promise<void> {
  const description =
    'Run three real Tuplet nodes in your browser. Edit a worker, kill a node, and lose no job.';
  const head: HeadConfig[] = [
    iconLink,
    ['meta', { name: 'description', content: description }],
    ...sharing('playground.html', 'Playground | Tuplet', description),
  ];
  const elements = head.map(([name, attributes]) => {
    const texts = Object.entries(attributes).map(([key, value]) => `${key}="${value}"`);
    return `<${name} ${texts.join(' ')}>`;
  });
  writeFileSync(join(folder, 'playground.html'), await playgroundPage(elements.join('')));
}

export default defineConfig({
  title: 'Tuplet',
  description: 'A job queue whose next job is never lost or doubled.',
  base: siteUrl.pathname,
  srcDir: 'dist/pages',
  outDir: 'dist/html',
  cacheDir: 'dist/cache',
  head: [iconLink],
  transformHead: ({ page, title, description }) => sharing(page, title, description),
  buildEnd: ({ outDir }) => writePlayground(outDir),
  markdown: {
    theme: { light: 'github-light-high-contrast', dark: 'github-dark-default' },
    // The same anchors as on GitHub.
    anchor: {
      slugify: (heading) =>
        heading
          .toLowerCase()
          .replace(/[^\p{L}\p{N}\s_-]/gu, '')
          .replaceAll(' ', '-'),
    },
  },
  vite: { build: { chunkSizeWarningLimit: 2_000 } }, // the search index, loaded on first use
  transformPageData: (page) => {
    const { relativePath, frontmatter } = page;
    page.description = descriptionOf(relativePath) ?? page.description;
    // Room for two programs side by side.
    if (relativePath.startsWith('docs/reference/from-'))
      return { frontmatter: { ...frontmatter, aside: false } };
    // These pages have no order.
    if (relativePath.startsWith('api/'))
      return { frontmatter: { ...frontmatter, prev: false, next: false } };
    return undefined;
  },
  themeConfig: {
    nav: [
      { text: 'Tutorial', link: '/docs/start' },
      { text: 'Operate', link: '/docs/guides/cluster' },
      { text: 'Semantics', link: '/docs/reference/semantics' },
      { text: 'Playground', link: '/playground.html', target: '_self' },
    ],
    sidebar: Object.entries(groups).map(([text, items]) => ({
      text,
      collapsed: false,
      items: items.map((item) => {
        const [title, path] = typeof item === 'string' ? [titles.get(item), item] : item;
        if (title === undefined) throw new Error(`no page links to ${path}`);
        return { text: title, link: linkTo(path) };
      }),
    })),
    outline: { level: [2, 3] },
    search: {
      provider: 'local',
      options: {
        _render: (source, env, markdown) =>
          notSearched.test(env.relativePath) ? '' : markdown.render(source, env),
        miniSearch: {
          searchOptions: {
            // Pages for users come before those about the inside of Tuplet.
            boostDocument: (id: string) =>
              /DESIGN|architecture|decisions|glossary|protocol|CHANGELOG|CONTRIBUTING|bench/.test(
                id,
              )
                ? 0.2
                : 1,
          },
        },
      },
    },
  },
});
