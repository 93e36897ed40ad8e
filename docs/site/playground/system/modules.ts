/** What the server and the SDK get in a browser for the modules that `build.mjs` replaces. */
import { GrpcCode } from '@tuplet/proto';
import { dequal } from 'dequal';
import inspect from 'object-inspect';
import { timers } from './globals.ts';
import { CallMetadata } from './grpc-call.ts';
import { connectivityState, WireChannel, WireClient } from './grpc-client.ts';
import { WireServer } from './grpc-server.ts';
import { Listener } from './network.ts';

const nothing = (): void => undefined;
const gibibyte = 2 ** 30;

const crcTable = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit += 1) crc = crc & 1 ? 0xedb88320 ^ (crc >>> 1) : crc >>> 1;
  return crc;
});

function crc32(bytes: Uint8Array, seed = 0): number {
  let crc = ~seed;
  for (const byte of bytes) crc = (crcTable[(crc ^ byte) & 255] ?? 0) ^ (crc >>> 8);
  return ~crc >>> 0;
}

function pause<Value>(
  ms: number,
  value: Value,
  options?: { signal?: AbortSignal },
): Promise<Value> {
  return new Promise((resolve, reject) => {
    const signal = options?.signal;
    signal?.throwIfAborted();
    const timer = setTimeout(resolve, ms, value);
    signal?.addEventListener('abort', () => {
      clearTimeout(timer);
      reject(signal.reason);
    });
  });
}

/** An object whose methods all do nothing. */
function inert(): object {
  return new Proxy({}, { get: () => nothing });
}

/** A thread that has already exited. */
function endedThread(): object {
  const once = (_event: string, run: () => void): void => run();
  return new Proxy({}, { get: (_, name) => (name === 'once' ? once : nothing) });
}

// biome-ignore lint/suspicious/noConsole: a node has no other log here
const logError = console.error;

const types = {
  isDate: (value: unknown) => value instanceof Date,
  isUint8Array: (value: unknown) => value instanceof Uint8Array,
  isNativeError: (value: unknown) => value instanceof Error,
};

/**
 * Browsers cannot follow async calls. So `worker.close()` assumes that the newest handler calls it, and a
 * transaction, whose store has `target`, notices calls of its space only until its first `await`.
 */
class AsyncLocalStorage {
  #last: unknown;

  run(store: object, run: () => unknown): unknown {
    this.#last = store;
    try {
      return run();
    } finally {
      if ('target' in store) this.#last = undefined;
    }
  }

  getStore(): unknown {
    return this.#last;
  }
}

const modules: Readonly<Record<string, object>> = {
  async_hooks: { AsyncLocalStorage },
  crypto: {
    randomBytes: (size: number) => crypto.getRandomValues(Buffer.alloc(size)),
    randomFillSync: (array: Uint8Array<ArrayBuffer>) => crypto.getRandomValues(array),
    randomUUID: () => crypto.randomUUID(),
  },
  net: {
    createServer: (...options: unknown[]) => new Listener(...options),
    isIP: (host: string) => (/^[\d.]+$/.test(host) ? 4 : 0),
  },
  os: {
    hostname: () => 'playground',
    totalmem: () => gibibyte,
    uptime: () => performance.now() / 1_000,
  },
  timers,
  'timers/promises': { setTimeout: pause },
  util: { inspect, isDeepStrictEqual: dequal, promisify: (call: unknown) => call, types },
  'util/types': types,
  v8: {
    getHeapStatistics: () => ({
      total_physical_size: 0,
      used_heap_size: 0,
      external_memory: 0,
      heap_size_limit: gibibyte,
    }),
  },
  // The heartbeat thread never starts here.
  worker_threads: { Worker: endedThread, MessageChannel: inert, receiveMessageOnPort: nothing },
  zlib: { crc32 },
  '@grpc/grpc-js': {
    status: {
      ...GrpcCode,
      ...Object.fromEntries(Object.entries(GrpcCode).map(([name, code]) => [code, name])),
    },
    connectivityState,
    experimental: { registerResolver: nothing },
    Metadata: CallMetadata,
    Channel: WireChannel,
    ChannelCredentials: { createInsecure: () => ({}) },
    Client: WireClient,
    Server: WireServer,
    ServerCredentials: { createInsecure: nothing },
    ServerInterceptingCall: class {},
  },
  'version.ts': { version: 'playground' },
  'node-metrics.ts': { nodeMetrics: () => [] },
  'reflection.ts': { addReflection: nothing },
  'grpc-health-check': { HealthImplementation: inert },
  // Errors of a node appear in the browser's console.
  pino: { pino: () => Object.create(inert(), { error: { value: logError } }) },
};

/** Returns a module. Its other exports can be imported, and throw when they are called. */
export function moduleNamed(name: string): object {
  const missing = (_: object, key: string | symbol): unknown =>
    key === '__esModule' || key === 'then'
      ? undefined
      : function reject() {
          throw new Error(`the playground has no ${String(key)} of "${name}"`);
        };
  const exports = modules[name.replace(/^node:/, '')] ?? {};
  return Object.create(new Proxy({}, { get: missing }), Object.getOwnPropertyDescriptors(exports));
}
