/**
 * Encodes configurations for snapshots. The format: whether the leader leaves a joint
 * configuration automatically, then voters, outgoing voters, learners and next learners, each as a
 * count (2 bytes) and ids (8 bytes each). Numbers are little-endian.
 */
import { assert } from '../../base/assert.ts';
import { assertConfiguration, type Configuration } from './configuration.ts';

const uint32Count = 2 ** 32;

export function encodeConfiguration(configuration: Configuration): Uint8Array {
  const { voters, outgoing, learners, learnersNext, autoLeave } = configuration;
  const lists = [voters, outgoing, learners, learnersNext];
  const ids = lists.reduce((count, list) => count + list.length, 0);
  const bytes = new Uint8Array(1 + lists.length * 2 + ids * 8);
  const view = new DataView(bytes.buffer);
  bytes[0] = autoLeave ? 1 : 0;
  let at = 1;
  for (const list of lists) {
    view.setUint16(at, list.length, true);
    at += 2;
    for (const id of list) {
      view.setUint32(at, id % uint32Count, true);
      view.setUint32(at + 4, Math.floor(id / uint32Count), true);
      at += 8;
    }
  }
  return bytes;
}

/**
 * Decodes the result of `encodeConfiguration`. Invalid content is a bug or a damaged disk,
 * and fails an assertion.
 */
export function decodeConfiguration(bytes: Uint8Array): Configuration {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let at = 1;
  const list = (): number[] => {
    assert(at + 2 <= bytes.length, 'a configuration must be complete');
    const count = view.getUint16(at, true);
    at += 2;
    assert(at + count * 8 <= bytes.length, 'a configuration must be complete');
    const ids: number[] = [];
    for (let each = 0; each < count; each += 1, at += 8) {
      ids.push(view.getUint32(at, true) + view.getUint32(at + 4, true) * uint32Count);
    }
    return ids;
  };
  const configuration: Configuration = {
    voters: list(),
    outgoing: list(),
    learners: list(),
    learnersNext: list(),
    autoLeave: bytes[0] === 1,
  };
  assert(at === bytes.length, 'a configuration must have no trailing bytes');
  assertConfiguration(configuration);
  return configuration;
}
