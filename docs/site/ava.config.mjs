/** The tests of the playground. Without this file, AVA would use the repository's configuration. */
export default { files: ['playground/dist/*.test.js'], workerThreads: false, timeout: '240s' };
