/** Adds the services of the API to the gRPC server, each method with its handler. */
import type {
  MethodDefinition,
  Server,
  ServerInterceptor,
  ServiceDefinition,
  UntypedHandleCall,
} from '@grpc/grpc-js';
import * as contract from '@tuplet/proto/contract';
import { type AdminPorts, adminHandlers } from '../admin/admin.ts';
import { Exchange, type ExchangePorts } from '../api/exchange.ts';
import { exchangeInterceptor } from '../api/exchange-call.ts';
import { type HistoryPorts, historyHandler } from '../api/history-handler.ts';
import { type NotifyPorts, notifyHandler } from '../api/notify-handler.ts';
import { type UnaryMethod, type UnaryPorts, unaryHandler } from '../api/unary.ts';
import { type WorkPorts, WorkStream } from '../api/work-stream.ts';
import { type RouterCall, receivedBytes } from '../codecs/decode.ts';

const { work } = contract.WorkerService.methods;
const { notify, ...spaceMethods } = contract.TupleSpaceService.methods;
const { exchange, ...sessionMethods } = contract.SessionService.methods;
const { searchHistory, removeHistory, ...jobMethods } = contract.JobService.methods;

/** The unary methods that the router serves. Exchange has a call for each. */
const routedMethods: { readonly [name in CallName]?: AnyMethod } = {
  ...spaceMethods,
  ...contract.GridService.methods,
  ...jobMethods,
  ...sessionMethods,
};

interface ServicePorts {
  readonly unary: UnaryPorts;
  readonly notify: NotifyPorts;
  readonly history: HistoryPorts;
  readonly admin: AdminPorts;
}

/** The properties of an API method that its handler needs. */
interface AnyMethod {
  readonly path: string;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
  readonly request: { decode(bytes: Uint8Array, unknownFields: 'reject'): unknown };
  readonly response: { encode(message: never): Uint8Array };
}

/** Adds the API's services to a server. */
export function addServices(server: Server, ports: ServicePorts): void {
  addCalls(server, ports.unary);
  // `exchangeInterceptor` handles these calls, so they never reach this handler.
  addMethod(server, exchange, notOffered);
  addMethod(server, work, notOffered);
  addMethod(server, notify, notifyHandler(ports.notify));
  for (const [name, method] of Object.entries({ searchHistory, removeHistory })) {
    const handler = historyHandler(ports.history, name as 'searchHistory' | 'removeHistory');
    addMethod(server, { ...method, responseStream: true }, handler);
  }
  const handlers = adminHandlers(ports.admin);
  for (const [name, method] of Object.entries(contract.AdminService.methods))
    addMethod(server, { ...method, responseStream: true }, handlers[name]);
}

/** Returns the server's interceptors. Exchange and Work bypass the streams of grpc-js. */
export function interceptors(ports: ExchangePorts & WorkPorts): ServerInterceptor[] {
  return [
    exchangeInterceptor(exchange.path, (stream) => new Exchange(stream, ports).start()),
    exchangeInterceptor(work.path, (stream) => new WorkStream(stream, ports).start()),
  ];
}

type CallName = Exclude<RouterCall['kind'], undefined>;

/** Adds unary calls. Each one has the name of its counterpart in `Exchange`. */
export function addCalls(server: Pick<Server, 'addService'>, ports: UnaryPorts): void {
  for (const [name, method] of Object.entries(routedMethods)) {
    const unary = unaryMethod(name as CallName, method);
    const reads = name === 'read' || name === 'get' || name === 'listWaitQueues';
    addMethod(server, { ...method, responseStream: true }, unaryHandler(ports, unary, reads));
  }
}

function unaryMethod(kind: CallName, method: AnyMethod): UnaryMethod {
  return {
    decode(bytes) {
      return { kind, value: method.request.decode(receivedBytes(bytes), 'reject') } as RouterCall;
    },
    encode(reply) {
      const bytes = method.response.encode(reply.value as never);
      return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    },
  };
}

/** Adds a method whose handler gets and sends encoded messages. */
export function addMethod(
  server: Pick<Server, 'addService'>,
  method: Omit<AnyMethod, 'request' | 'response'>,
  handler: unknown,
): void {
  const definition: MethodDefinition<Buffer, Buffer> = {
    path: method.path,
    requestStream: method.requestStream,
    responseStream: method.responseStream,
    requestSerialize: same,
    requestDeserialize: same,
    responseSerialize: same,
    responseDeserialize: same,
  };
  const service: ServiceDefinition = { call: definition };
  server.addService(service, { call: handler as UntypedHandleCall });
}

function same(bytes: Buffer): Buffer {
  return bytes;
}

function notOffered(): never {
  throw new Error('the method has no handler');
}
