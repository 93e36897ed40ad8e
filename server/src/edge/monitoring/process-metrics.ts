/** Metrics and information about the process, such as its versions, memory and CPU use. */
import { availableParallelism, freemem, loadavg, release, totalmem } from 'node:os';
import { collectDefaultMetrics, register } from 'prom-client';

/**
 * Node.js metrics whose names break the rules of Prometheus. Other metrics have the same values.
 */
const misnamed = ['handles', 'requests', 'resources'].map((what) => `nodejs_active_${what}_total`);

/** Adds the metrics of the process to the default registry, once. */
export function measureProcess(): void {
  if (register.getMetricsAsArray().length > 0) return;
  collectDefaultMetrics();
  for (const name of misnamed) register.removeSingleMetric(name);
}

/** The versions, memory and CPU use of this process and its machine, as JSON. */
export function processInfo(): string {
  const info = {
    node: process.version,
    system: `${process.platform} ${process.arch} ${release()}`,
    uptimeSeconds: Math.floor(process.uptime()),
    cpus: availableParallelism(),
    load: loadavg(),
    memory: { totalBytes: totalmem(), freeBytes: freemem(), ...process.memoryUsage() },
    resources: process.resourceUsage(),
  };
  return `${JSON.stringify(info, undefined, 2)}\n`;
}
