/** Lets tests and the simulator run this code as a version with other levels. */
import { levels } from '../src/schema/levels.ts';

/** The level that the next version adds. */
export const nextLevel: number = levels.levelMax + 1;

/** Sets the highest level that all nodes of this process can write and read. */
export function supportLevelsUpTo(levelMax: number): void {
  Object.assign(levels, { levelMax });
}
