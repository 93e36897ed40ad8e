import { fileURLToPath } from 'node:url';
import type { Server } from '@grpc/grpc-js';
import { loadSync, type PackageDefinition } from '@grpc/proto-loader';
import { ReflectionService } from '@grpc/reflection';

type AddService = Server['addService'];

/**
 * Built once when the module is loaded, because that blocks the process for hundreds of
 * milliseconds. A node that is already running would miss heartbeats and votes.
 */
const services: Parameters<AddService>[] = [];
new ReflectionService(loadContract()).addToServer({
  addService: (...service) => void services.push(service),
});

/** Adds gRPC reflection, so that tools can list the services. */
export function addReflection(server: Pick<Server, 'addService'>): void {
  for (const service of services) server.addService(...service);
}

/**
 * Loads one message of the API. Its package definition contains all files of the API, which
 * reflection reads.
 */
function loadContract(): PackageDefinition {
  const root = fileURLToPath(new URL('.', import.meta.resolve('@tuplet/proto/package.json')));
  const files = ['tuplet/v1/space.proto', 'tuplet/v1/work.proto', 'tuplet/v1/admin.proto'];
  const all = Object.entries(loadSync(files, { includeDirs: [root], keepCase: true }));
  return Object.fromEntries(all.filter(([, each]) => 'fileDescriptorProtos' in each).slice(0, 1));
}
