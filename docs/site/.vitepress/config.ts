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
  'Use it': [
    ['Overview', 'README.md'],
    'docs/start.md',
    'docs/guides/embedded.md',
    'docs/guides/named-fields.md',
    'docs/guides/grid.md',
    'docs/guides/order-and-limits.md',
    'docs/guides/schedules.md',
    ['TypeScript SDK', 'client/README.md'],
    ['SDK reference', 'api/index.md'],
    ['PostgreSQL', 'client/postgres/README.md'],
    ['Python package', 'client/python/README.md'],
    ['Java and Clojure', 'client/java/README.md'],
    ['Other languages', 'docs/guides/other-languages.md'],
    ['gRPC API', 'docs/reference/api.md'],
    ['Traces', 'docs/guides/traces.md'],
    ['History', 'docs/guides/history.md'],
    'docs/guides/change-a-job.md',
    ['AI agents', 'docs/guides/agents.md'],
    'docs/reference/errors.md',
    'docs/guides/from-bullmq.md',
    'docs/guides/from-rabbitmq.md',
    'docs/guides/from-temporal.md',
    ['Coming from Hazelcast', 'docs/guides/from-hazelcast.md'],
    ['Coming from JavaSpaces', 'docs/guides/from-javaspaces.md'],
  ],
  Recipes: [
    'docs/guides/job-queue.md',
    'docs/guides/pipeline.md',
    'docs/guides/ordered-jobs.md',
    ['Your own database', 'docs/guides/database.md'],
    'docs/guides/request-reply.md',
    'docs/guides/scatter-gather.md',
    'docs/guides/transactions.md',
    'docs/guides/lock.md',
    'docs/guides/semaphore.md',
    'docs/guides/rate-limit.md',
    'docs/guides/leader-election.md',
    'docs/guides/barrier.md',
    'docs/guides/fan-out.md',
    ['Space-based architecture', 'docs/guides/space-based.md'],
  ],
  'Run it': [
    'docs/guides/console.md',
    'docs/guides/run.md',
    'docs/guides/cluster.md',
    'docs/guides/scale.md',
    'docs/guides/secure.md',
    'docs/guides/quotas.md',
    'docs/guides/monitor.md',
    'docs/guides/maintain.md',
    'docs/guides/backup.md',
    'docs/guides/repair.md',
    'docs/reference/processes.md',
  ],
  'Check it': [
    'docs/reference/job-life.md',
    ['Semantics', 'docs/reference/semantics.md'],
    'docs/guides/consistency.md',
    ['Protocol', 'docs/reference/protocol.md'],
    ['Benchmark results', 'bench/results/README.md'],
  ],
  'Change it': [
    'CONTRIBUTING.md',
    'docs/architecture.md',
    'docs/development/files.md',
    'docs/development/numbers.md',
    'docs/development/conformance.md',
    'docs/development/cost-of-a-call.md',
    'docs/development/mutants.md',
    ['Design of the SDK', 'client/DESIGN.md'],
    ['Decisions', 'docs/decisions/README.md'],
    'docs/glossary.md',
    'CHANGELOG.md',
  ],
};

// Other guides go to the end of the group in which the index of the documentation names them.
const listed = new Set(Object.values(groups).flat(2));
for (const path of guides())
  if (!listed.has(path)) (groups[sectionOf(path) ?? ''] ?? groups['Use it'])?.push(path);

/** Large tables and source files would hide the pages that explain something. */
const notSearched = /^docs\/development\/(conformance|files|mutants)\.md$|\.(ts|py|go)\.md$/;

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
    if (relativePath.startsWith('docs/guides/from-'))
      return { frontmatter: { ...frontmatter, aside: false } };
    // These pages have no order.
    if (relativePath.startsWith('api/'))
      return { frontmatter: { ...frontmatter, prev: false, next: false } };
    return undefined;
  },
  themeConfig: {
    nav: [
      { text: 'Use it', link: '/docs/start' },
      { text: 'Run it', link: '/docs/guides/cluster' },
      { text: 'Check it', link: '/docs/reference/semantics' },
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
