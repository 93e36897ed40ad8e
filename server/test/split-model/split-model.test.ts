import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { repositoryRoot } from '../repository.ts';
import { backups } from './backups.ts';
import { check, type Scenario } from './checker.ts';
import { claims } from './claims.ts';
import { files } from './files.ts';
import { history } from './history.ts';
import { notify } from './notify.ts';
import { queues } from './queues.ts';
import { readers } from './readers.ts';
import { attempts, replicas } from './replicas.ts';
import { sessions } from './sessions.ts';
import { takes } from './takes.ts';
import { transactions } from './transactions.ts';
import { waits } from './waits.ts';
import { writes } from './writes.ts';

const scenarios: Record<string, Scenario<unknown>> = {
  attempts,
  replicas,
  files,
  writes,
  takes,
  claims,
  sessions,
  transactions,
  queues,
  waits,
  readers,
  notify,
  history,
  backups,
};

for (const [name, scenario] of Object.entries(scenarios)) {
  test(`${name}: all guarantees hold`, (t) => {
    const { states, broken, trace } = check(scenario, () => true);
    t.log(`${states} states`);
    t.is(broken, undefined, trace.join('\n'));
  });

  for (const [mechanism, guarantee] of Object.entries(scenario.needs))
    test(`${name}: "${guarantee}" needs "${mechanism}"`, (t) => {
      const { broken, trace } = check(scenario, (each) => each !== mechanism);
      t.log(trace.join('\n'));
      t.is(broken, guarantee);
    });
}

test('the documentation lists each mechanism', (t) => {
  const page = readFileSync(join(repositoryRoot, 'docs/development/split-model.md'), 'utf8');
  for (const { needs } of Object.values(scenarios))
    for (const mechanism of Object.keys(needs))
      t.true(page.includes(`| ${mechanism} |`), mechanism);
});
