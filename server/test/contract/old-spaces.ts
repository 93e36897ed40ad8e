/** Creates spaces with the rules of versions up to 0.12.0, which the API no longer accepts. */
import type { Client } from '@tuplet/client';
import { ClusterMap } from '../../src/core/cluster/cluster-map.ts';
import type { SpaceSettings } from '../../src/schema/gen/map.ts';

/** The settings to add, by the `tupleBytesMax` that marks their command. */
const added = new Map<number, Partial<SpaceSettings>>();

const { apply } = ClusterMap.prototype;
ClusterMap.prototype.apply = function (index, entry) {
  const { command } = entry;
  if (command.kind !== 'create-space') return apply.call(this, index, entry);
  const settings = { ...command.settings, ...added.get(command.settings.tupleBytesMax) };
  return apply.call(this, index, { ...entry, command: { ...command, settings } });
};

/** The server must run in this process. */
export async function createOldSpace(
  client: Client,
  name: string,
  settings: Partial<SpaceSettings>,
): Promise<void> {
  const tupleBytesMax = 1_000_000 + added.size;
  added.set(tupleBytesMax, settings);
  await client.admin.createSpace(name, { tupleBytesMax });
}
