/** Joins the health checks and metrics of all processes of a server, for its one HTTP port. */

import { notFound, type Page } from '../../edge/monitoring/http-port.ts';
import { collect, values } from '../../edge/monitoring/metric.ts';

/** What the HTTP port needs of a process. */
export interface PagedProcess {
  readonly process: number;
  /** How often the supervisor has started it again. */
  readonly restarts: number;
  /** Undefined if the process does not run, or does not answer. */
  readonly page: (path: string, query: string) => Promise<Page | undefined>;
}

interface Answer extends PagedProcess {
  readonly answer: Page | undefined;
}

const noAnswer = '[-]process failed: it does not run, or does not answer';

export async function joinedPage(
  processes: readonly PagedProcess[],
  path: string,
  query: URLSearchParams,
): Promise<Page> {
  // The supervisor itself restarts processes that hang.
  if (path === '/livez') return { status: 200, text: 'ok\n' };
  if (path !== '/readyz' && path !== '/metrics') return notFound;
  const answers = await Promise.all(
    processes.map(async (each) => ({ ...each, answer: await each.page(path, String(query)) })),
  );
  return path === '/readyz' ? readiness(answers, query.has('verbose')) : metrics(answers);
}

function readiness(answers: readonly Answer[], isVerbose: boolean): Page {
  const isReady = answers.every(({ answer }) => answer?.status === 200);
  if (isReady && !isVerbose) return { status: 200, text: 'ok\n' };
  const lines = answers.flatMap(({ process, answer }) =>
    (answer !== undefined && 'text' in answer ? answer.text : noAnswer)
      .split('\n')
      .filter((line) => line.startsWith('['))
      .map((line) => `${line} (process ${process})`),
  );
  const last = `readyz check ${isReady ? 'passed' : 'failed'}`;
  return { status: isReady ? 200 : 503, text: `${[...lines, last].join('\n')}\n` };
}

/** The metrics of all processes, each with the label `process`. */
function metrics(answers: readonly Answer[]): Page {
  const families = answers.flatMap(({ process, answer }) =>
    (answer !== undefined && 'metrics' in answer ? answer.metrics : []).map((family) => ({
      ...family,
      values: family.values.map((each) => ({ ...each, labels: { process, ...each.labels } })),
    })),
  );
  const ofEach = (read: (each: Answer) => number) => () =>
    answers.map((each) => [{ process: String(each.process) }, read(each)] as const);
  const own = [
    values(
      'tuplet_process_up',
      'Whether a process of the server has answered this request.',
      ofEach(({ answer }) => (answer?.status === 200 ? 1 : 0)),
    ),
    values(
      'tuplet_process_restarts_total',
      'How often the server has restarted a process.',
      ofEach(({ restarts }) => restarts),
    ),
  ];
  return { status: 200, metrics: [...families, ...own.map(collect)] };
}
