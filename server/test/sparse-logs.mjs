/**
 * For `node --import`: a new segment of the log gets a hole instead of its zeros, which reads the same. CI starts
 * hundreds of servers, and each would fill 192 MiB that it never uses. Works only on Linux.
 */
// An import would copy `write` before it is replaced.
const fs = process.getBuiltinModule('node:fs');

/** The tests of full disks mount smaller file systems, on which the zeros must take room. In bytes. */
const diskBytesMin = 2 ** 30;

function isNewSegmentOnLargeDisk(descriptor) {
  const link = `/proc/self/fd/${descriptor}`;
  if (!fs.readlinkSync(link).endsWith('/log/new')) return false;
  const { blocks, bsize } = fs.statfsSync(link);
  return blocks * bsize >= diskBytesMin;
}

// A proxy keeps the properties that `promisify` reads.
fs.write = new Proxy(fs.write, {
  apply(write, _, args) {
    const [descriptor, bytes, , length, position, done] = args;
    if (typeof position !== 'number' || !isNewSegmentOnLargeDisk(descriptor)) return write(...args);
    fs.ftruncate(descriptor, position + length, (error) => done(error, length, bytes));
  },
});
