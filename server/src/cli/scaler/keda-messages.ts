/** The messages of KEDA's protocol for external scalers (https://keda.sh/docs/latest/concepts/external-scalers/). */
import type { MethodDefinition } from '@grpc/grpc-js';
import { Reader, WireType, Writer } from '@tuplet/proto';

/** The `metadata` of a trigger in a ScaledObject. */
export type TriggerMetadata = ReadonlyMap<string, string>;

/** Each trigger has one metric. KEDA adds the number of the trigger to its name. */
const metricName = 'tuplet-jobs';

/** The service `externalscaler.ExternalScaler`. Of a request, only the metadata is needed. */
export const kedaService: Readonly<
  Record<
    'IsActive' | 'StreamIsActive' | 'GetMetricSpec' | 'GetMetrics',
    MethodDefinition<TriggerMetadata, number>
  >
> = {
  IsActive: method('IsActive', metadataOf, activity),
  StreamIsActive: { ...method('StreamIsActive', metadataOf, activity), responseStream: true },
  GetMetricSpec: method('GetMetricSpec', metadataOf, metric),
  GetMetrics: method('GetMetrics', (bytes) => metadataOf(Buffer.concat(fields(bytes, 1))), metric),
};

function method(
  name: string,
  requestDeserialize: (bytes: Uint8Array) => TriggerMetadata,
  encode: (count: number) => Uint8Array,
): MethodDefinition<TriggerMetadata, number> {
  const onlyForClients = (): never => {
    throw new Error('only a client needs this');
  };
  return {
    path: `/externalscaler.ExternalScaler/${name}`,
    requestStream: false,
    responseStream: false,
    requestDeserialize,
    responseSerialize: (count) => Buffer.from(encode(count)),
    requestSerialize: onlyForClients,
    responseDeserialize: onlyForClients,
  };
}

/** Reads `map<string, string> scalerMetadata = 3` of a ScaledObjectRef. */
function metadataOf(bytes: Uint8Array): TriggerMetadata {
  const text = (entry: Uint8Array, field: number): string =>
    new TextDecoder().decode(fields(entry, field).at(-1));
  return new Map(fields(bytes, 3).map((entry) => [text(entry, 1), text(entry, 2)]));
}

/** The values of a field that contains strings or messages. Throws DecodeError. */
function fields(bytes: Uint8Array, field: number): Uint8Array[] {
  const reader = new Reader(bytes);
  const found: Uint8Array[] = [];
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === ((field << 3) | WireType.LENGTH)) found.push(reader.lengthDelimited());
    else reader.skip(tag);
  }
  return found;
}

/** IsActiveResponse: `bool result = 1`. */
function activity(count: number): Uint8Array {
  const writer = new Writer();
  writer.tag(1, WireType.VARINT);
  writer.uint32(count > 0 ? 1 : 0);
  return writer.finish();
}

/**
 * GetMetricSpecResponse and GetMetricsResponse have the same form: a list of a name, an int64 for old
 * versions of KEDA, and a double for new ones.
 */
function metric(value: number): Uint8Array {
  const writer = new Writer();
  writer.tag(1, WireType.LENGTH);
  const mark = writer.open();
  writer.tag(1, WireType.LENGTH);
  writer.string(metricName);
  writer.tag(2, WireType.VARINT);
  writer.uint64(value);
  writer.tag(3, WireType.FIXED64);
  writer.double(value);
  writer.close(mark);
  return writer.finish();
}
