/** What the simulator and tests import from the engine. */

export { TupletError } from '../base/error.ts';
export { Engine } from './engine.ts';
export * from './operation.ts';
export { Placement } from './partition-of-request.ts';
export { Session } from './session.ts';
