/** Answers gRPC reflection with the descriptors that `buf` has built, so that tools need no .proto files. */
import { type Server, type ServerDuplexStream, status } from '@grpc/grpc-js';
import { Reader, Writer } from '@tuplet/proto';
import { type ProtoFile, protoFiles } from '../../schema/gen/descriptors.ts';
import { failureOf, grpcErrorOf } from '../codecs/grpc-status.ts';
import { addMethod } from './service.ts';

/** Field numbers of grpc/reflection/v1/reflection.proto. Those of v1alpha are the same. */
const requestFields = { fileByName: 3, fileBySymbol: 4, extensionNumbers: 6, listServices: 7 };
const responseFields = { request: 2, files: 4, extensionNumbers: 5, services: 6, error: 7 };
/** A request has only a host and a question. More fields would only cost time. */
const requestFieldsMax = 8;

export function addReflection(server: Pick<Server, 'addService'>): void {
  for (const version of ['v1', 'v1alpha']) {
    const path = `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
    addMethod(server, { path, requestStream: true, responseStream: true }, serve);
  }
}

function serve(stream: ServerDuplexStream<Buffer, Buffer>): void {
  stream.on('end', () => stream.end());
  stream.on('data', (request: Buffer) => {
    // A few bytes can ask for all descriptors, so the next request waits until the client reads.
    stream.pause();
    try {
      const response = Buffer.concat([encode([responseFields.request, request]), answer(request)]);
      stream.write(response, () => stream.resume());
    } catch (error) {
      stream.emit('error', grpcErrorOf(failureOf(error)));
    }
  });
}

function answer(request: Uint8Array): Uint8Array {
  const reader = new Reader(request);
  for (let count = 0; count < requestFieldsMax && reader.position < reader.end; count += 1) {
    const tag = reader.tag();
    switch (tag >>> 3) {
      case requestFields.fileByName:
        return describe(fileNamed(reader.string()));
      case requestFields.fileBySymbol: {
        const symbol = reader.string();
        return describe(protoFiles.find(({ symbols }) => symbols.includes(symbol)));
      }
      case requestFields.extensionNumbers:
        // The contract has no extensions.
        return encode([responseFields.extensionNumbers, encode([1, reader.string()])]);
      case requestFields.listServices: {
        const names = protoFiles.flatMap(({ services }) => services);
        const list = names.map((name): Field => [1, encode([1, name])]);
        return encode([responseFields.services, encode(...list)]);
      }
      default:
        reader.skip(tag);
    }
  }
  return describe(undefined);
}

function fileNamed(name: string): ProtoFile | undefined {
  return protoFiles.find((file) => file.name === name);
}

/** Answers with a file, and then all files that it needs. */
function describe(file: ProtoFile | undefined): Uint8Array {
  if (file === undefined) {
    const error = encode([1, status.NOT_FOUND], [2, 'the API has no such file or symbol']);
    return encode([responseFields.error, error]);
  }
  const files = new Set([file]);
  for (const { imports } of files)
    for (const each of protoFiles) if (imports.includes(each.name)) files.add(each);
  const list = Array.from(files, ({ base64 }): Field => [1, Buffer.from(base64, 'base64')]);
  return encode([responseFields.files, encode(...list)]);
}

type Field = readonly [field: number, value: number | string | Uint8Array];

function encode(...fields: readonly Field[]): Uint8Array {
  const writer = new Writer();
  for (const [field, value] of fields) {
    writer.tag(field, typeof value === 'number' ? 0 : 2);
    if (typeof value === 'number') writer.int32(value);
    else if (typeof value === 'string') writer.string(value);
    else writer.lengthDelimited(value);
  }
  return writer.view();
}
