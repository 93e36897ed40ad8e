/**
 * The drawings of the protocol. Each one shows what the code of leaders and routers does in a scene. A fenced
 * block of the page names its scene:
 *
 *     ```text drawing lost-answer
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Value } from '@tuplet/proto';
import { present } from '../src/base/assert.ts';
import { idIn, type PartitionId, type SessionId, type TupleId } from '../src/base/ids.ts';
import {
  any,
  newTuple,
  operation as operationOf,
  query,
  template,
  testSpace,
} from '../src/core/partition-leader/test/testing-bed.ts';
import type { Command } from '../src/schema/gen/log.ts';
import { repositoryRoot } from '../test/repository.ts';
import { Scene, sessions } from './scene.ts';
import type { SimOperation } from './scene-client.ts';

const leaseMs = 10_000;

function written(fields: readonly Value[]): Command {
  const tuples = [newTuple(...fields)];
  return { kind: 'write', operation: undefined, space: testSpace, tuples };
}

/** A take of `['job', any]`, or a write. */
function operationIn(
  partitions: readonly number[],
  more: Partial<SimOperation> = {},
): SimOperation {
  return {
    sequences: [],
    partitions: partitions as readonly PartitionId[],
    query: query(template('job', any)),
    change: undefined,
    state: 'idle',
    isWaitEnded: false,
    gateway: undefined,
    tuple: undefined,
    ...more,
  };
}

const scenes: Readonly<Record<string, () => Scene>> = {
  'take-one': () => {
    const scene = new Scene({
      client: ['client 101'],
      router: ['router 1'],
      'leader of partition 7': ['partition 7'],
    });
    scene.partition(7, written(['job', 1]));
    const take = operationIn([7]);
    scene.client(101, take).send(take, scene.router(1));
    scene.finish();
    return scene;
  },
  'take-waits': () => {
    const scene = new Scene({
      consumer: ['client 101', 'router 1'],
      'leader of partition 7': ['partition 7'],
      producer: ['client 102', 'router 2'],
    });
    scene.partition(7);
    const take = operationIn([7]);
    const change = { kind: 'write', space: testSpace, tuples: [newTuple('job', 1)] } as const;
    const write = operationIn([7], { change });
    scene.client(101, take).send(take, scene.router(1));
    scene.run();
    scene.client(102, write).send(write, scene.router(2));
    scene.finish();
    return scene;
  },
  'take-any': () => {
    const scene = new Scene({
      'leader of partition 3': ['partition 3'],
      router: ['router 1'],
      'leader of partition 7': ['partition 7'],
    });
    scene.partition(3, written(['job', 1]));
    scene.partition(7, written(['job', 2]));
    const take = operationIn([3, 7]);
    scene.client(101, take).send(take, scene.router(1));
    scene.finish();
    return scene;
  },
  'lost-answer': () => {
    const scene = new Scene({
      client: ['client 101'],
      'any router': ['router 1', 'router 2'],
      'leader of partition 7': ['partition 7'],
    });
    scene.partition(7, written(['job', 1]));
    const take = operationIn([7], { isWaitEnded: true });
    const [router, other] = [scene.router(1), scene.router(2)];
    const client = scene.client(101, take);
    client.send(take, router);
    scene.loseAnswer(client, router);
    client.send(take, other);
    scene.run();
    client.send(take, other);
    scene.finish();
    return scene;
  },
  'session-end': () => {
    const scene = new Scene({
      'home partition': ['partition 3'],
      'leader of partition 7': ['partition 7'],
    });
    const [session] = sessions as [SessionId];
    scene.partition(3, { kind: 'open-session', leaseMs, name: '' });
    scene.partition(7, written(['job', 1]), {
      kind: 'hand',
      operation: operationOf(session, 1),
      claim: undefined,
      tuples: [idIn(7 as PartitionId, 1) as TupleId],
    });
    scene.pass(leaseMs + 100);
    scene.run();
    return scene;
  },
};

/** The page with the present drawings. */
export function protocolPage(): string {
  const page = readFileSync(join(repositoryRoot, 'docs/reference/protocol.md'), 'utf8');
  return page.replaceAll(/^```text drawing (\S+)\n[\s\S]*?^```$/gm, (_, name: string) => {
    const scene = present(scenes[name], 'a drawing must name a scene');
    return `\`\`\`text drawing ${name}\n${scene().draw()}\`\`\``;
  });
}
