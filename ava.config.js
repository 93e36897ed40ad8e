/** `npx ava FILE` runs any compiled test. The suites are in server/test/suites.mjs. */
export default {
  files: ['**/dist/**/*.test.js', '!docs/**', '!build/**'],
  concurrency: 3,
  timeout: process.env.TEST_TIMEOUT ?? '240s',
  workerThreads: false,
  require: ['./server/test/exit.mjs'],
  nodeArguments: ['--enable-source-maps'],
};
