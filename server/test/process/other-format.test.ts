/** Commands reject data of another format, say how to keep it, and change nothing. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test from 'ava';
import { dataFormatMin, formatsText } from '../../src/base/format-error.ts';
import { checksum } from '../../src/node/system/checksum.ts';
import { runCommand } from './command.ts';
import { describeFiles } from './describe-files.ts';

const format = dataFormatMin - 1;

/** The start of `log/identity`. In every format, a snapshot file has its format and checksum at the same offsets. */
function logIdentity(): Buffer {
  const bytes = Buffer.alloc(32);
  bytes.write('TLOG');
  bytes.writeUInt32LE(format, 4);
  bytes.writeUInt32LE(checksum(bytes.subarray(0, 28), 0), 28);
  return bytes;
}

const serve = 'serve --listen 127.0.0.1:0';
for (const [file, command] of [
  ['log/identity', `${serve} --data old`],
  ['log/identity', `${serve} --data old --check`],
  ['log/identity', 'backup new --from-folder old'],
  ['snapshots/000-0000000000000001-0000000000000001', `${serve} --data old`],
  ['node.json', `${serve} --data old --processes 2`],
  ['node-1/node.json', 'cluster up --data old'],
  ['manifest.json', `${serve} --data new --restore old`],
] as const)
  test.serial(`tuplet ${command} rejects a ${file} of another format`, async (t) => {
    const cwd = mkdtempSync(join(tmpdir(), 'tuplet-'));
    t.teardown(() => rmSync(cwd, { recursive: true, force: true }));
    const folder = join(cwd, 'old');
    const path = join(folder, file);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, file.endsWith('.json') ? JSON.stringify({ format }) : logIdentity());
    const before = describeFiles(folder);
    const { code, said } = await runCommand(command.split(' '), { cwd });
    t.not(code, 0);
    const formats = `format ${format}, this version reads ${formatsText}`;
    t.regex(said.join(), new RegExp(`/old[:/].*${formats}.*tuplet export .*tuplet import `));
    t.deepEqual(describeFiles(folder), before);
  });
