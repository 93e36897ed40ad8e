/** The commands that search for bugs at random. */
export const node = 'node --enable-source-maps';
export const sim = `${node} server/dist/sim/main.js`;
export const fuzz = `${node} server/dist/test/fuzz/main.js`;
export const torture = `${node} server/dist/torture/main.js`;
/** New seeds find more than repeated ones. */
export const newSeed = `--seed ${Math.floor(Date.now() / 1_000)}`;

/** Short ones, which take turns with the repeats. The suite `long` searches for hours. */
export const searches = [
  `${sim} --world node --seeds 2 ${newSeed}`,
  `${sim} --world partition --seeds 2`,
  `${sim} --world partition --profile shop --seeds 2`,
  // Seed 3 has a long outage.
  `${sim} --world cluster --seeds 4`,
  // Seed 2 has the shop.
  `${sim} --world cluster --profile splits --seeds 2`,
  `${sim} --world cluster --profile waiting --seeds 2`,
  `${torture} --nodes 3 --clients 6 --operations 600`,
  `${fuzz} --minutes 0.6`,
  `${fuzz} --memory`,
];
