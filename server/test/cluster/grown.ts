import type { Client } from '@tuplet/client';
import type { ClusterDescription } from '@tuplet/client/admin';

/** Resolves when each partition has three voting replicas. */
export async function grown({ admin }: Client): Promise<ClusterDescription> {
  for (;;) {
    const described = await admin.describeCluster();
    const isGrown = described.groups.every(
      ({ replicas }) => replicas.filter(({ role }) => role === 'voter').length === 3,
    );
    if (isGrown) return described;
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}
