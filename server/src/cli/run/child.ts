/** Starts one process of `tuplet run`, sends it orders, and says how it has ended. */
import { Subprocess } from '../terminal/child-processes.ts';
import type { Assignment, Marked, Order, Report } from './messages.ts';

/** A started process. */
export interface Child {
  /** Undefined if the system could not start it. */
  readonly pid: number | undefined;
  /** Resolves with the reason when the process has ended. */
  readonly ended: Promise<string>;
  order(order: Order): void;
}

/** Starts a process. Tests replace it. */
export type StartChild = (assignment: Assignment, onReport: (report: Report) => void) => Child;

/** A process that does not follow `abandon` is killed after this many ms. Its handler blocks it. */
const killMs = 10_000;

/** Starts the `tuplet` command again. Its first file passes the assignment to `runUnitProcess`. */
export const startChild: StartChild = (assignment, onReport) => {
  let failure: string | undefined;
  const child = new Subprocess<Marked<Order>, Marked<Report> | null>(
    ['run-process', JSON.stringify(assignment)],
    {
      onMessage: (message) => {
        const report = message?.tuplet;
        if (report?.kind === 'failed') failure ??= report.reason;
        if (report !== undefined) onReport(report);
      },
    },
  );
  const order = (content: Order): void => {
    child.send({ tuplet: content });
    if (content === 'abandon') child.killAfter(killMs);
  };
  return { pid: child.pid, ended: child.ended.then(({ reason }) => failure ?? reason), order };
};
