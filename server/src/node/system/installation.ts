/** Finds the installed package `tuplet`. A bundler can copy code out of it, but not the node's thread and its native library. */
import { createRequire } from 'node:module';
import { resolve } from 'node:path';

/** Returns the package's own `require`. Throws if a bundle runs without the package. */
export function installedRequire(): NodeJS.Require {
  // A bundle may not know its own file. For `process.cwd()`, Next.js would trace the whole project.
  for (const place of [
    () => import.meta.url,
    () => process.argv[1] ?? '',
    () => resolve('program'),
  ])
    try {
      return createRequire(createRequire(place()).resolve('tuplet/package.json'));
    } catch {
      // Try the next place. Even the working folder can be gone.
    }
  throw new Error(
    "a bundle needs the package tuplet to serve a folder; install it in the bundle's folder or a parent. For the standalone output of Next.js, add to next.config.js: outputFileTracingIncludes: { '/*': ['./node_modules/{tuplet,@koromix}/**'] }",
  );
}
