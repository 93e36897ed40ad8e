/** Each exported name is a promise to users, so a new one must be added here too. */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test from 'ava';

/** Reads the source, because types do not exist at run time. */
function namesIn(path: string): string[] {
  const url = new URL(`../../../src/${path}`, import.meta.url);
  const exported = /^export (?:(?:type )?\{([^}]*)\}|(?:type )?\* from '(.*)'|\w+ (\w+))/gm;
  return [...readFileSync(url, 'utf8').matchAll(exported)]
    .flatMap(([, list, all, declared = '']) =>
      all === undefined
        ? words(list?.replaceAll('type ', '') ?? declared)
        : namesIn(join(dirname(path), all)),
    )
    .sort();
}

function words(text: string): string[] {
  return text.match(/\w+/g) ?? [];
}

test('applications can import only these names', (t) => {
  const names = `
    BatchHandler BatchSteps CallOptions Claim ClaimOptions Client ClientStatus Code ConnectOptions
    Definition EndHandler Ending EventKind Failure FinishedJob Float Handler Job JobOutcome
    MatchedTuple Matcher Matchers Named NamedTuple NotifyOptions Nullable Page Pattern PutOptions
    ReadOptions Reason Rest Results Schedule Space Subscription TagDefinition TakeOptions Template
    Timestamp Transaction TupleEvent TupleMeta TupleState TupleType TupletError Union Value View
    WaitQueue Worker WorkerOptions WorkerStatus Writable WritableTuple WriteOptions Written connect
    float metaOf t`;
  t.deepEqual(namesIn('index.ts'), words(names));
});

test('administration has its own import', (t) => {
  const names = `
    Access AccessToken Admin CallDurations ClusterDescription ClusterGroup ClusterNode
    ClusterReplica ClusterSnapshot Copy CopyOutcome DescribeClusterOptions NodeAlarm NodeDescription
    NodeState Original PartitionSearch PartitionStatus PartitionTag ReadGroupOptions ReadNodeOptions
    ReplicaRole Right Role SessionClient SpaceCopies SpaceDescription SpaceLoad SpaceQuotas
    SpaceSettings TagLoad User WaitingCalls createToken`;
  t.deepEqual(namesIn('admin/index.ts'), words(names));
});
