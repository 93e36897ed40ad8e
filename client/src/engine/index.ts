/** What the simulator and tests import from the engine. */

export { Placement } from '../calls/placement.ts';
export { TupletError } from '../error.ts';
export { Engine } from './engine.ts';
export * from './operation.ts';
export { Session } from './session.ts';
