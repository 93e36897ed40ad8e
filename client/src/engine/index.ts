/** What the simulator and tests import from the engine. */

export { Placement } from '../calls/placement.ts';
export { WriteOutcomes } from '../calls/write-outcomes.ts';
export { TupletError } from '../error.ts';
export { type CallKind, callKinds } from './calls.ts';
export { Engine } from './engine.ts';
export { type Decoded, Operation, type OperationInput, type SpaceReference } from './operation.ts';
export { Replies } from './replies.ts';
