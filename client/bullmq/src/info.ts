/** Describes the servers in the form of Redis's INFO, for dashboards. */
import { type Client, TupletError } from '@tuplet/client';

export async function infoOf({ admin }: Client): Promise<string> {
  const info = await admin.describeCluster().then(
    ({ nodes, answeringNode }) => {
      const node = nodes.find((each) => each.node === answeringNode);
      const members = nodes.filter(({ state }) => state !== 'removed');
      const reachable = members.filter((each) => each.reachable);
      return {
        redis_version: `Tuplet ${node?.version}`,
        redis_mode: `${reachable.length} of ${members.length} nodes reachable`,
        uptime_in_seconds: Math.round((node?.uptimeMs ?? 0) / 1_000),
        used_memory: node?.memoryUsedBytes,
        maxmemory: node?.memoryLimitBytes,
      };
    },
    (error) => ({
      redis_version: 'Tuplet',
      redis_mode: `no details (${TupletError.from(error).reason})`,
    }),
  );
  // Bull Board cannot show a box without these numbers.
  const all = { uptime_in_seconds: 0, used_memory: 0, used_memory_peak: 0, ...info };
  return Object.entries(all)
    .map(([name, value]) => `${name}:${value}\r\n`)
    .join('');
}
