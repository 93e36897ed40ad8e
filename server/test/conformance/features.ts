/** All cases of the conformance suite. Each one runs in every language: none can be skipped. */
import { callFeatures } from './cases/calls.ts';
import { faultFeatures } from './cases/faults.ts';
import { gridFeatures } from './cases/grid.ts';
import { proxyFeatures } from './cases/proxies.ts';
import { transactionFeatures } from './cases/transactions.ts';
import { waitQueueFeatures } from './cases/wait-queues.ts';
import { workerFeatures } from './cases/workers.ts';
import { workflowFeatures } from './cases/workflows.ts';
import type { Features } from './fixture.ts';

export const features: Features = {
  ...callFeatures,
  ...gridFeatures,
  ...transactionFeatures,
  ...waitQueueFeatures,
  ...workerFeatures,
  ...workflowFeatures,
  ...faultFeatures,
  ...proxyFeatures,
};
