/** The pages that `npm run docs` generates, completely or in part. */
import { apiPage } from './api-page.ts';
import { protocolPage } from './drawings.ts';
import { errorsPage } from './errors-page.ts';
import { pagesWithPrograms } from './programs.ts';
import { rightsPage } from './rights-page.ts';
import { sdksPage } from './sdks-page.ts';

/** A page and its expected text. */
export interface Page {
  /** Path from the repository's root. */
  readonly path: string;
  readonly text: string;
}

/** All generated pages, from the present sources. */
export function generatedPages(): Page[] {
  return [
    { path: 'docs/reference/api.md', text: apiPage() },
    { path: 'docs/reference/errors.md', text: errorsPage() },
    { path: 'docs/reference/protocol.md', text: protocolPage() },
    { path: 'docs/reference/rights.md', text: rightsPage() },
    { path: 'docs/reference/sdk-features.md', text: sdksPage() },
    ...pagesWithPrograms(),
  ];
}
