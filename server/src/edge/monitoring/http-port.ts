/** The HTTP port for operators: health checks and metrics. */
import type { Server } from 'node:http';
import { shortMessage } from '@tuplet/proto';
import { prometheusContentType } from 'prom-client';
import { addressOf } from '../../base/address.ts';
import type { Clock } from '../../base/environment.ts';
import { ConnectionLimit } from '../../node/network/connections/connection-limit.ts';
import { type MetricFamily, metricsText } from './metric.ts';

/**
 * Maximum number of connections to the HTTP port for operators. Monitoring systems use one or two.
 */
const operatorConnectionsMax = 64;
/** A connection to the HTTP port is closed this long after its last request, in ms. */
const operatorSilentMs = 30_000;

/** An answer to a GET request. */
export type Page =
  | { readonly status: 200 | 404 | 503; readonly text: string }
  | { readonly status: 200; readonly metrics: readonly MetricFamily[] };

/** Returns the page at a path. */
export type Pages = (path: string, query: URLSearchParams) => Page | Promise<Page>;

export const notFound: Page = {
  status: 404,
  text: 'not found: there are /livez, /readyz and /metrics\n',
};

export class OperatorPort {
  /** `host:port` that it listens on. */
  readonly address: string;
  readonly #server: Server;

  private constructor(server: Server, host: string) {
    this.#server = server;
    const bound = server.address();
    const port = typeof bound === 'object' && bound !== null ? bound.port : 0;
    this.address = `${host.includes(':') ? `[${host}]` : host}:${port}`;
  }

  /** Starts to listen. Rejects if the address is not available. */
  static async open(listen: string, clock: Clock, pages: Pages): Promise<OperatorPort> {
    const { host, port } = addressOf(listen);
    // Connections are never kept: any of them can make room for a health check.
    const limits = { max: operatorConnectionsMax, newMs: operatorSilentMs };
    const limit = new ConnectionLimit({ clock, ...limits });
    // An import would also load the module's WebSocket client, which takes longer than all the rest.
    const { createServer } = process.getBuiltinModule('node:http');
    const server = createServer((request, response) => {
      const { method = '', url = '/', socket } = request;
      limit.extend(`${socket.remoteAddress}:${socket.remotePort}`, operatorSilentMs);
      const isRead = method === 'GET' || method === 'HEAD';
      const send = (status: number, text: string, type = 'text/plain; charset=utf-8'): void => {
        response.writeHead(status, { 'content-type': type, 'cache-control': 'no-store' });
        response.end(text);
      };
      const answer = async (): Promise<void> => {
        const { pathname, searchParams } = new URL(url, 'http://node');
        const page = await pages(pathname, searchParams);
        if ('text' in page) send(page.status, page.text);
        else send(page.status, await metricsText(page.metrics), prometheusContentType);
      };
      if (!isRead) send(405, 'only GET is allowed\n');
      else answer().catch(() => send(400, `${shortMessage(`invalid address: ${url}`)}\n`));
    });
    server.on('connection', (socket) => limit.add(socket));
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject);
      server.listen({ host, port }, () => {
        server.off('error', reject);
        // Accepting a connection failed, for example because the process has too many open files.
        // The caller will retry.
        server.on('error', () => undefined);
        resolve();
      });
    });
    return new OperatorPort(server, host);
  }

  async close(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    this.#server.closeAllConnections();
    await closed;
  }
}
