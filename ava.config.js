/** The longest files start first, or a core would idle until they have ended. */
const long = /\/(pairs|merges|one-meaning|wait-queue|wait-queue-cost)\.test\.js$/;

/** `npx ava FILE` runs any compiled test. The suites are in server/test/suites.mjs. */
export default {
  files: ['**/dist/**/*.test.js', '!docs/**', '!build/**'],
  concurrency: 3,
  sortTestFiles: (one, other) => long.test(other) - long.test(one) || one.localeCompare(other),
  timeout: process.env.TEST_TIMEOUT ?? '240s',
  workerThreads: false,
  require: ['./server/test/exit.mjs'],
  nodeArguments: ['--enable-source-maps'],
};
