/** The page *Cluster*: its nodes and partitions, and which nodes can be stopped. */
import type { JSX } from 'preact';
import type { Sample, ShownNode, ShownPartition } from '../api.ts';
import { duration, Loading, number } from './parts.tsx';

export function Cluster({
  sample: { isLoading, cluster, hints, nodes, partitions },
}: {
  readonly sample: Sample;
}): JSX.Element {
  return (
    <>
      <h1>Cluster</h1>
      {isLoading && <Loading>Asking the nodes</Loading>}
      {nodes.length === 0 && !isLoading && (
        <p class="empty">
          To see the nodes, ask an administrator for the right to observe: run{' '}
          <code>tuplet role grant ROLE observe '*'</code>
        </p>
      )}
      {nodes.length > 0 && (
        <>
          <p class="hint">{cluster}</p>
          {hints.map((hint) => (
            <p key={hint} class="hint">
              {hint}
            </p>
          ))}
          <Nodes nodes={nodes} />
          <Speeds nodes={nodes} />
          <Partitions nodes={nodes} partitions={partitions} />
          {partitions.some(({ tags }) => tags.length > 0) && <Tags partitions={partitions} />}
        </>
      )}
    </>
  );
}

const heads = [
  ['Node', ''],
  ['State', ''],
  ['Can I stop it?', 'whether all partitions continue without it'],
  ['Leads', 'number of partitions that this node leads'],
  ['Replicas', 'number of partitions with a replica on this node'],
  ['Memory', 'used share of its limit'],
  ['Disk', 'used share'],
  ['Uptime', ''],
  ['Version', ''],
  ['Address', 'for clients'],
] as const;

function Nodes({ nodes }: { readonly nodes: readonly ShownNode[] }): JSX.Element {
  return (
    <div class="table cards">
      <table>
        <thead>
          <tr>
            {heads.map(([head, title]) => (
              <th key={head} scope="col" title={title}>
                {head}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {nodes.map((node) => (
            <tr key={node.name}>
              <th scope="row">
                {node.name}{' '}
                <span class="hint">
                  {node.zone}
                  {node.nodes > 1 && ` machine with ${node.nodes} nodes`}
                </span>
              </th>
              <td>
                <span class={`state ${node.isReachable ? 'claimed' : 'dead'}`}>{node.state}</span>{' '}
                {node.medians.some(({ isSlow }) => isSlow) && <mark>slow</mark>}{' '}
                <span class="failure">{node.alarms.join(', ')}</span>
              </td>
              <td class="stop" data-label="can I stop it?">
                <Stop node={node} />
              </td>
              <td data-label="leads">{node.leads}</td>
              <td data-label="replicas">{node.partitions}</td>
              <td data-label="memory">{node.memory}</td>
              <td data-label="disk">{node.disk}</td>
              <td data-label="up for">
                {node.uptimeMs === undefined ? '–' : duration(node.uptimeMs)}
              </td>
              <td data-label="version">{node.version || '–'}</td>
              <td>{node.address || '–'}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** What slows down the rest comes first. */
const work = {
  sync: 'writes to the disk',
  loop: 'how late the event loop was: a busy machine has a high value',
  write: 'writes and commits',
  take: 'takes and claims that did not wait for a tuple',
  read: 'reads and counts that did not wait for a tuple',
  settle: 'calls that end or extend claims',
} as const;
const names: Readonly<Record<string, string>> = { sync: 'disk sync', loop: 'event loop' };

/** Compares the nodes. */
function Speeds({ nodes }: { readonly nodes: readonly ShownNode[] }): JSX.Element {
  return (
    <>
      <h2>How fast the nodes are</h2>
      <p class="hint">
        Half of the calls and writes to the disk took at most this long, in the last 10 s.{' '}
        {nodes.length > 1 && 'If a node is much slower than the others, its value is marked.'}
      </p>
      <div class="table cards speeds">
        <table class="numbers">
          <thead>
            <tr>
              <th scope="col">Node</th>
              {Object.entries(work).map(([kind, title]) => (
                <th key={kind} scope="col" title={title}>
                  {names[kind] ?? kind}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {nodes.map(({ name, medians }) => (
              <tr key={name}>
                <th scope="row">{name}</th>
                {Object.keys(work).map((kind) => {
                  const { text = '-', isSlow } = medians.find((each) => each.kind === kind) ?? {};
                  return (
                    <td key={kind} data-label={names[kind] ?? kind}>
                      {isSlow ? <mark>{text}</mark> : text}
                    </td>
                  );
                })}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </>
  );
}

function Stop({ node: { isReachable, blocker } }: { readonly node: ShownNode }): JSX.Element {
  if (!isReachable) return <span class="none">–</span>;
  return blocker === undefined ? <span class="fine">yes</span> : <>no: {blocker}</>;
}

function Partitions({
  nodes,
  partitions,
}: {
  readonly nodes: readonly ShownNode[];
  readonly partitions: readonly ShownPartition[];
}): JSX.Element {
  return (
    <>
      <h2>Partitions</h2>
      <p class="hint legend">
        One dot for each {nodes.some((each) => each.nodes > 1) ? 'machine' : 'node'}:{' '}
        {nodes.map(({ name }) => name).join(', ')}. <i class="leads" /> leads <i class="follows" />{' '}
        follows <i class="lags" /> is silent, behind or moving
      </p>
      <ul class="partitions">
        {partitions.map(({ partition, nodes: parts, text }) => (
          <li key={partition} title={text} class={parts.includes('leads') ? '' : 'leaderless'}>
            {partition}
            {parts.map((part, at) => (
              <i key={nodes[at]?.name} class={part} />
            ))}
            <span class="unseen">{text}</span>
          </li>
        ))}
      </ul>
    </>
  );
}

function Tags({ partitions }: { readonly partitions: readonly ShownPartition[] }): JSX.Element {
  return (
    <>
      <h2>Where the tags are</h2>
      <p class="hint">
        The busiest and the largest tags of each partition. The load counts changed and read tuples
        in the last 10 s.
      </p>
      <div class="table cards tags">
        <table class="numbers">
          <thead>
            <tr>
              {['Tag', 'Partition', 'Tuples', 'Size', 'Load'].map((head) => (
                <th key={head} scope="col">
                  {head}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {partitions.flatMap(({ partition, tags }) =>
              tags.map(({ space, tag, tuples, size, load }) => (
                <tr key={`${partition} ${space} ${tag}`}>
                  <th scope="row">
                    {tag} <span class="hint">in {space}</span>
                  </th>
                  <td data-label="partition">{partition}</td>
                  <td data-label="tuples">{number(tuples)}</td>
                  <td data-label="size">{size}</td>
                  <td data-label="load">{number(load)}/s</td>
                </tr>
              )),
            )}
          </tbody>
        </table>
      </div>
    </>
  );
}
