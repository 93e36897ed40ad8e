/** Loads the data. Install it with `npm ci --prefix server/test/queries/packages`. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { repositoryRoot } from '../repository.ts';

export const load: NodeJS.Require = createRequire(
  join(repositoryRoot, 'server/test/queries/packages/package.json'),
);
