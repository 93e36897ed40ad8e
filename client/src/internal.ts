/**
 * Exports what only our own server, tools and tests need. It can change in any version.
 *
 * @internal
 */

export { renewSessions, setProgram } from './client.ts';
export { jobOutcomes } from './jobs/history.ts';
export type * from './signatures.ts';
export { restored as restoredResult } from './tuples/step-results.ts';
export { templateBytes } from './tuples/template.ts';
export { similarTags, similarUnclaimedTag, tagHint } from './workers/tag-hints.ts';
