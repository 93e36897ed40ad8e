/** The public test cases of etcd-io/raft, replayed against our Raft. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { testWith } from '../test-with.ts';
import { ChangeCases } from './change-cases.ts';
import { type Directive, parseCases } from './data-driven.ts';
import { InteractionCases } from './interaction-cases.ts';
import { runQuorumCase } from './quorum-cases.ts';

const reference = 'go.etcd.io/raft/v3@v3.7.0';

/** These cases need features that our Raft does not have. */
const unsupported = [
  // Reads under a leader's lease.
  'forget_leader_read_only_lease_based.txt',
  // A follower forwards a proposal to its leader.
  'confchange_v2_replace_leader_stepdown.txt',
];

/** Runs the directives of one file, which share their state. */
interface Runner {
  run(directive: Directive): string;
}

const kinds = [
  { folder: 'quorum/testdata', directives: 127, start: (): Runner => ({ run: runQuorumCase }) },
  { folder: 'confchange/testdata', directives: 58, start: (): Runner => new ChangeCases() },
  { folder: 'testdata', directives: 534, start: (): Runner => new InteractionCases() },
];

/** Returns the folder of the reference in Go's module cache. */
function download(): string {
  const output = execFileSync('go', ['mod', 'download', '-json', reference], { encoding: 'utf8' });
  return JSON.parse(output).Dir;
}

/** Lines of the reference's own log are not compared. */
function withoutLog(output: string): string {
  const lines = output.split('\n').filter((line) => !/^\s*(DEBUG|INFO|WARN|ERROR) /.test(line));
  const rest = lines.join('\n').trimEnd();
  return rest === '' ? 'ok' : rest;
}

for (const { folder, directives, start } of kinds) {
  testWith(['go', 'version'], `our Raft passes the cases in ${folder} of etcd-io/raft`, (t) => {
    const path = join(download(), folder);
    t.plan(directives);
    for (const name of readdirSync(path).filter((each) => !unsupported.includes(each))) {
      const runner = start();
      for (const directive of parseCases(readFileSync(join(path, name), 'utf8'))) {
        const output = runner.run(directive);
        t.is(withoutLog(output), withoutLog(directive.expected), `${name}:${directive.line}`);
      }
    }
  });
}
