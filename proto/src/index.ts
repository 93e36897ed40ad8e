/** Everything that server and SDK import from `@tuplet/proto`. */
export type { Brand } from './brand.ts';
export { compareBytes, copyBytes, equalBytes, type Run } from './bytes.ts';
export { canonicalTuple, canonicalValue, isCanonicalTuple } from './check.ts';
export type { Codec, Method } from './codec.ts';
export { compileTemplate } from './compile.ts';
export { CompiledCut, hashesByPartition, partitionOfSlot } from './cut.ts';
export { decodeTuple, decodeValue, decodeValues } from './decode.ts';
export { encodeTuple, encodeValue, writeTuple } from './encode.ts';
export {
  decodeStatus,
  type ErrorReason,
  encodeStatus,
  errorRow,
  errorRows,
  type Failure,
  GrpcCode,
  isErrorReason,
  type ReceivedFailure,
  readStatus,
  STATUS_TRAILER,
  shortMessage,
  statusOf,
} from './errors.ts';
export { FieldHashes, hashOfKey, hashOfPattern } from './field-hashes.ts';
export {
  type FieldPath,
  fieldNamePattern,
  fieldPathLengthMax,
  fieldPaths,
  isSamePath,
  locate,
  located,
  parseFieldPath,
  positionalPath,
  writePathKey,
} from './field-path.ts';
export { Fifo } from './fifo.ts';
export { isFolder, socketIn, socketProblem } from './folder-socket.ts';
export { groupsText } from './groups-text.ts';
export { type Hash64, hash32, hash64, hashInto } from './hash.ts';
export { identityOfValue, keyOf, keyOfStored, writeFieldKey, writeKey } from './key.ts';
export { type HashRange, hashEnd, KeyHasher, prefixWidths } from './key-hash.ts';
export {
  commitHomeRanks,
  idBase,
  Layout,
  partitionOfId,
  partitionOfRevision,
} from './layout.ts';
export {
  countedTagsMax,
  doneBytesDefault,
  durationMsMax,
  failureLimitMax,
  failuresMaxDefault,
  limits,
  listedValuesMax,
  manyMax,
  noFailureLimit,
  timerMsMax,
} from './limits.ts';
export {
  damagedText,
  equalStored,
  eventTag,
  isOfKind,
  MATCHES,
  matchesNull,
  matchTuple,
  matchValue,
  missedBy,
  reservedTagOf,
  scheduleTag,
} from './match.ts';
export { type Meter, noMeter } from './meter.ts';
export { NumberMap } from './number-map.ts';
export { DecodeError, EncodeError, isProblem, type Problem, ProblemError } from './problem.ts';
export { type Right, rightNames, rights } from './rights.ts';
export { looksSecret } from './secret.ts';
export { areTagsAlike, mostSimilar } from './similar.ts';
export { blockCount, blockSlots, initialPartitionOf, Routing, tagsOf } from './slots.ts';
export {
  contentStart,
  ELEMENT_TAG,
  FieldOffsets,
  lengthAt,
  numberAt,
  StoredTag,
  word,
} from './stored.ts';
export {
  allMatchers,
  type CompiledMatcher,
  type CompiledPattern,
  fixedValue,
  shapeOf,
  Template,
} from './template.ts';
export type { MatcherSpec, PatternSpec, RangeFamily, TemplateSpec } from './template-spec.ts';
export { encodeTemplate, writeTemplate } from './template-spec.ts';
export {
  durationOfMs,
  msOfDuration,
  msOfText,
  parseRate,
  rateText,
  type SecondsAndNanos,
  timestampOfMs,
  toRate,
} from './time.ts';
export { isTraceparent, isTracestate, traceparentLength, tracestateMax } from './trace.ts';
export {
  Float,
  floatOf,
  intOf,
  Kind,
  type KindName,
  kindNames,
  numberOf,
  Timestamp,
  type TupleBytes,
  type Value,
} from './value.ts';
export { valueText } from './value-text.ts';
export { malformed, Reader, varintSize, WireType, Writer } from './wire.ts';
