/** The page docs/development/files.md: all source files, each with the first sentence of its own comment. */
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { repositoryRoot } from '../test/repository.ts';
import { cell, row, tableHead } from './markdown.ts';

const head = `# Source files

All source files, in the order in which a call passes them: from the SDK through the server to the disk. After
those come the files that run a cluster, and the command line. [Architecture](../architecture.md) explains how the
folders work together. This page is generated from the comments in the files.
`;

/** All folders with source files, and what they contain. */
export const folders: Readonly<Record<string, string>> = {
  'client/src': 'The SDK for TypeScript: the client, and the methods of a space.',
  'client/src/tuples': 'Values, templates, their types, and the tuples in answers.',
  'client/src/grid': 'Definitions, calls with unique keys, pages and sums.',
  'client/src/calls': 'Checks, encodes and sends single calls.',
  'client/src/transactions': 'Runs the function of a transaction until it commits.',
  'client/src/claims':
    'What a program can do with a claimed tuple: steps, transactions and its end.',
  'client/src/workers': 'Runs handlers.',
  'client/src/heartbeat': 'Keeps claims while a handler blocks the event loop.',
  'client/src/jobs': 'Changes the jobs of other clients, and reads schedules and the history.',
  'client/src/events': 'Notifications, named readers and views.',
  'client/src/admin': 'Manages spaces, nodes and access rights.',
  'client/src/engine':
    'The core of the SDK: sends calls, retries them, and decides their outcomes. Synchronous.',
  'client/src/grpc': 'The connections of the SDK.',
  'client/src/base': 'Errors, and the checks of arguments.',
  'proto/src': 'Values, encodings, templates, slots and errors. Server and SDK share them.',
  'proto/tools': 'Generates the code and the test vectors of the contract.',
  'server/proto':
    'Generates the code of internal messages, and checks that all messages stay compatible with the last release.',
  'server/src/edge/gateway': 'The gRPC server for clients, and its services.',
  'server/src/edge/api': 'Handles the calls and streams of clients.',
  'server/src/edge/codecs': 'Decodes requests, and encodes answers and errors.',
  'server/src/edge/limits': 'Protects a node from its clients.',
  'server/src/edge/access': 'Who a client is, and what it can do.',
  'server/src/node/calls/router':
    "Sends each client's call to the partitions that it needs, and combines their answers.",
  'server/src/node/calls/router/transactions':
    'Divides commits and the reads of transactions among partitions.',
  'server/src/node/calls/router/procedures':
    'Calls that consist of several others: schedules and named readers.',
  'server/src/node/calls/router/requests':
    'Requests, their answers, and the call that joins the two.',
  'server/src/node/calls/router/routing':
    'Finds the partitions of a call, and orders their answers.',
  'server/src/node/calls/router/sessions': 'Opens and renews sessions, and sends receipts.',
  'server/src/node/calls/router/takes': 'Takes from one partition, or from the best of several.',
  'server/src/node/calls/router/writes': 'Changes tuples without a transaction.',
  'server/src/node/calls/router/reads': 'Reads and counts.',
  'server/src/node/calls/router/definitions': 'Sets and lists definitions.',
  'server/src/node/calls': 'Runs schedules, and merges the pages of the history.',
  'server/src/node/calls/notify': 'Sends events to clients, and reads them from the best replica.',
  'server/src/node/calls/workers': 'Claims jobs for workers, and keeps their sessions.',
  'server/src/node/calls/schedules': 'Cron expressions, and the next run of a schedule.',
  'server/src/node/network':
    'Brings the messages of replicas, calls and leaders to the right node.',
  'server/src/node/network/requests':
    'What nodes ask each other: changes of the cluster map, snapshots of all partitions, their status.',
  'server/src/node/network/connections': 'Carries bytes between nodes.',
  'server/src/node/network/tls': 'Certificates.',
  'server/src/node/network/event-sources': 'Reads the events of a partition from the best replica.',
  'server/src/node/network/codecs': 'Encodes the messages between nodes.',
  'server/src/node/replicas': 'Creates, starts and splits the replicas of a node.',
  'server/src/node/replicas/raft-groups':
    'Connects a Raft replica with its state: a partition or the cluster map.',
  'server/src/node/replicas/snapshots': 'When snapshots are written, sent and installed.',
  'server/src/node/replicas/capacity':
    'Quotas, and what happens when the disk or the memory is full.',
  'server/src/node/replicas/spill':
    'Moves large tuples and finished jobs to files, and erases deleted data.',
  'server/src/node/replicas/repair': 'Finds damaged files, and repairs them from other replicas.',
  'server/src/node/replicas/recovery': 'Loads replicas from the disk or from a backup.',
  'server/src/node/replicas/turn-loop': 'Runs all groups of a node, in turns.',
  'server/src/node/replicas/ports': 'What the host gets from its node, and what it reports to it.',
  'server/src/core/partition-leader':
    'What only the leader of a partition decides: which waiting call gets a tuple, and what is logged.',
  'server/src/core/partition-leader/context':
    'What all parts of a leader share: open reads, limits and ports.',
  'server/src/core/partition-leader/gate':
    'Holds back what leaves a partition until it is durable.',
  'server/src/core/partition-leader/sessions': 'Opens, renews and ends sessions.',
  'server/src/core/partition-leader/tuples': 'Decides writes, reads and takes.',
  'server/src/core/partition-leader/definitions': 'Decides definitions.',
  'server/src/core/partition-leader/transactions':
    'Answers the reads of transactions, and decides their commits.',
  'server/src/core/partition-leader/wait-queue':
    'Decides which waiter gets a tuple, reserves it, and parks calls.',
  'server/src/core/partition-leader/waiting-transactions':
    'Lets transactions and jobs wait, and wakes them.',
  'server/src/core/partition-leader/jobs': 'Settles claims, and wakes waiting jobs.',
  'server/src/core/partition-leader/events': 'Turns the events of named readers into tuples.',
  'server/src/core/partition-leader/inspection': 'Lists the wait queues for people.',
  'server/src/core/partition-leader/search': 'Finds the tuples that match a template.',
  'server/src/core/partition-leader/splits':
    'Measures the work of a partition, and decides where it splits.',
  'server/src/core/partition-leader/search/job-queues':
    'Chooses the next job by order, limits, priority and fairness.',
  'server/src/core/raft': 'Consensus of one group: elections, replication and changes of members.',
  'server/src/node/storage': 'The write-ahead log and the snapshots on disk.',
  'server/src/core/partition':
    'What each replica of a partition stores, and how log entries change it.',
  'server/src/core/partition/sessions': 'Sessions, and the results that retries get.',
  'server/src/core/partition/tuples': 'Writes tuples, and keeps those for other partitions.',
  'server/src/core/partition/store': 'Tuples in memory.',
  'server/src/core/partition/grid': 'Definitions of tags, unique keys and copies.',
  'server/src/core/partition/transactions':
    'Plans, prepares and commits the part of a transaction.',
  'server/src/core/partition/jobs': 'The life of a job: claims, steps, waits and ends.',
  'server/src/core/partition/history': 'The history of finished jobs.',
  'server/src/core/partition/events': 'Events for `notify` and named readers.',
  'server/src/core/partition/splits':
    'Divides the state of a partition, and forwards to its children.',
  'server/src/core/partition/migration': 'Replays the commands that only older logs have.',
  'server/src/core/partition/snapshot': "Encodes and loads a partition's state.",
  'server/src/core/cluster':
    'The cluster map (spaces, nodes, places of replicas), and the plans made from it.',
  'server/src/node/placement': 'Adds, moves and removes replicas as the cluster map demands.',
  'server/src/node/system': 'The real clock, randomness, disk and network.',
  'server/src/edge/admin': 'Calls for administrators.',
  'server/src/edge/monitoring': 'Alarms, metrics, and the HTTP port for operators.',
  'server/src/lifecycle':
    'Starts one server process: bootstraps or joins a cluster, and connects its parts.',
  'server/src/lifecycle/logging': 'The log lines of a server.',
  'server/src/schema': 'The messages between nodes and on disk.',
  'server/src/base': 'Limits, ids, assertions, and the interfaces to clock, randomness and disk.',
  'server/src/embedded': '`open`: runs a node in a thread of the program.',
  'server/src/cli': 'The `tuplet` command: its first file, and the list of its commands.',
  'server/src/cli/commands': 'The commands, one file for each or for a group of them.',
  'server/src/cli/serve-processes':
    '`tuplet serve --processes`: one server with a node for each core.',
  'server/src/cli/backup': 'Backups and exports.',
  'server/src/cli/language': 'How tuples and templates are typed and printed.',
  'server/src/cli/apply': 'Spaces, roles and users from a file.',
  'server/src/cli/run': 'Runs workers in processes, and adapts their number to the load.',
  'server/src/cli/scaler': 'Answers KEDA, which scales workers in Kubernetes.',
  'server/src/cli/jobs': 'Why jobs wait or have failed, for the commands and the console.',
  'server/src/cli/mcp': 'Tools for AI agents.',
  'server/src/cli/console': 'The server of the web console.',
  'server/src/cli/console/page': 'The pages of the console, which run in the browser.',
  'server/src/cli/connection': 'How a command connects to a server.',
  'server/src/cli/terminal': 'Output, signals, exit codes and child processes.',
  'server/src/cli/cluster-status':
    'The health and the load of a cluster, for the commands and the console.',
  'server/src/cli/serve': 'The options of `tuplet serve`, its log and its watchdog.',
  'server/src': 'What the package `tuplet` offers besides the command.',
  'client/postgres/src': 'Copies tuples to PostgreSQL, and rows to a space.',
  'client/python/tuplet': 'The Python package.',
};

const roots = [
  'client/src',
  'client/postgres/src',
  'client/python/tuplet',
  'proto/src',
  'proto/tools',
  'server/proto',
  'server/src',
];

/** A message for each source file that has no description, or whose folder has none. */
export function undescribedSources(): string[] {
  const files = sources();
  return [
    ...files
      .filter((path) => folders[folderOf(path)] === undefined)
      .map((path) => `${path}: add its folder to server/docgen/files-page.ts`),
    ...files.flatMap((path) => problemOf(path) ?? []),
  ];
}

/** Writes the page. */
export function filesPage(): string {
  const files = sources();
  const sections = Object.entries(folders).flatMap(([folder, content]) => [
    `## ${folder}`,
    '',
    content,
    '',
    ...tableHead('file', 'what it does'),
    ...files
      .filter((path) => folderOf(path) === folder)
      .map((path) => row(`\`${path}\``, cell(firstSentenceOf(path)))),
    '',
  ]);
  return [head, ...sections].join('\n');
}

/** The paths of all source files. */
export function sources(): string[] {
  return roots.flatMap(sourcesIn);
}

/** The source files in a folder and below, without tests and generated files. */
function sourcesIn(root: string): string[] {
  return readdirSync(join(repositoryRoot, root), { recursive: true, encoding: 'utf8' })
    .filter((path) => /\.(tsx?|mjs|py)$/.test(path) && !/(^|\/)(gen|test)\/|\.test\./.test(path))
    .map((path) => `${root}/${path}`)
    .sort();
}

/** The folder of a path. */
export function folderOf(path: string): string {
  return path.slice(0, path.lastIndexOf('/'));
}

function problemOf(path: string): string | undefined {
  const sentence = firstSentenceOf(path);
  if (sentence === '')
    return `${path}: begin the file with a comment that says in one sentence what it does`;
  if (!/[.:]$/.test(sentence) || sentence.length < 30 || /^(See|Options of)\b/.test(sentence))
    return `${path}: "${sentence}" does not say what the file does`;
  return undefined;
}

/** The first sentence of a file's own comment. Empty if there is none. */
function firstSentenceOf(path: string): string {
  const [paragraph = ''] = commentOf(path)
    .replace(/^ *\* ?/gm, '')
    .trim()
    .split(/\n\s*\n/);
  const text = paragraph.replace(/\s+/g, ' ');
  return /^.*?\.(?= [A-Z`]|$)/.exec(text)?.[0] ?? text.replace(/:$/, '.');
}

/** The comment at the top of a file, or else that of its only export or the one with its name. */
function commentOf(path: string): string {
  const text = readFileSync(join(repositoryRoot, path), 'utf8');
  if (path.endsWith('.py')) return /^"""(.*?)"""/s.exec(text)?.[1] ?? '';
  const top = /^(?:#!.*\n)?\/\*\*(.*?)\*\/\n(?:\n|import\b|export (?:type )?[{*])/s.exec(text);
  if (top?.[1]?.includes('*/') === false) return top[1];
  const exported =
    /^(?:\/\*\*((?:(?!\*\/).)*)\*\/\n)?export (?:async |abstract )*[a-z]+\*? (\w+)/gms;
  const all = [...text.matchAll(exported)];
  const name = basename(path).replace(/\..*/, '').replaceAll('-', '');
  const own = all.length === 1 ? all[0] : all.find(([, , each]) => each?.toLowerCase() === name);
  return own?.[1] ?? '';
}
