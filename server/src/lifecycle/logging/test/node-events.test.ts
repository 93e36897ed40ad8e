import test from 'ava';
import { pino } from 'pino';
import type { NodeId, PartitionId } from '../../../base/ids.ts';
import { NodeLog } from '../node-events.ts';

const peer = 2 as NodeId;

/** A log with its clock, and the level and text of each line. */
function start() {
  const said: [number, string][] = [];
  const write = (line: string): void => {
    const { level, msg } = JSON.parse(line);
    said.push([level, msg]);
  };
  const time = { nowMs: 0 };
  const log = new NodeLog(pino({}, { write }), { monotonicMs: () => time.nowMs });
  log.nameOf = () => 'berlin';
  return { log, said, time };
}

test('only the unplanned loss of another node is logged as a warning', (t) => {
  const { log, said } = start();
  log.connected(peer);
  log.shuttingDown(peer);
  log.disconnected(peer, 'the connection is gone');
  log.unreachable(peer, 'b:7448', 'connect ECONNREFUSED');
  t.deepEqual(said.splice(0), [
    [30, 'connected to berlin (node 2)'],
    [30, 'berlin (node 2) is shutting down'],
    [30, 'berlin (node 2) has shut down'],
  ]);
  log.connected(peer);
  log.disconnected(peer, 'the connection is gone');
  log.unreachable(peer, 'b:7448', 'connect ECONNREFUSED');
  t.deepEqual(said.slice(1), [
    [40, 'lost connection to berlin (node 2): the connection is gone'],
    [40, 'cannot connect to berlin (node 2) at b:7448: connect ECONNREFUSED'],
  ]);
});

test('a connection that keeps breaking is counted, and suppresses no line of others', (t) => {
  const { log, said, time } = start();
  for (let second = 0; second < 600; second += 1) {
    log.connected(peer);
    log.disconnected(peer, 'the connection is gone');
    time.nowMs += 1_000;
    log.flush();
  }
  t.true(said.length <= 22, `${said.length} lines`);
  t.deepEqual(said.at(-1)?.[0], 40, 'the newest state is the last line');
  said.splice(0);
  log.connected(3 as NodeId);
  t.deepEqual(said, [[30, 'connected to berlin (node 3)']]);
});

test('a node that was stopped twice within a minute is reported each time', (t) => {
  const { log, said } = start();
  for (let each = 0; each < 2; each += 1) {
    log.connected(peer);
    log.shuttingDown(peer);
    log.disconnected(peer, 'the connection is gone');
  }
  t.is(said.length, 6);
});

test('rejected connections at a high rate suppress no warning of this node', (t) => {
  const { log, said } = start();
  for (let each = 0; each < 100; each += 1) log.rejected(`10.0.0.${each}`, 'no certificate');
  log.warning('the disk is full');
  log.warning('the disk has room again');
  t.deepEqual(said.slice(-2), [
    [40, 'the disk is full'],
    [40, 'the disk has room again'],
  ]);
});

test('administrative calls at a high rate are counted, and suppress no warning', (t) => {
  const { log, said } = start();
  for (let each = 0; each < 10_000; each += 1)
    log.administered(`ipv4:10.0.0.9:${each}`, 'set berlin to draining');
  t.true(said.length <= 21, `${said.length} lines`);
  t.deepEqual(said[0], [30, 'client ipv4:10.0.0.9:0 set berlin to draining']);
  log.rejected('10.0.0.9', 'no certificate');
  t.deepEqual(said.at(-1), [40, 'rejected peer connection from 10.0.0.9: no certificate']);
});

test('each alarm is logged by name when it starts and ends', (t) => {
  const { log, said } = start();
  const alarm = { message: 'no connection', fix: 'repair the network', stopsService: false };
  log.alarm('QUORUM_LOST', { kind: 'QUORUM_LOST', ...alarm });
  log.alarm('QUORUM_LOST', undefined);
  t.deepEqual(said, [
    [40, 'alarm QUORUM_LOST: no connection; repair the network'],
    [30, 'alarm QUORUM_LOST is over'],
  ]);
});

test('the summary of failed merges is still true after a later attempt has succeeded', (t) => {
  const { log, said, time } = start();
  const partition = 2 as PartitionId;
  for (let attempt = 0; attempt < 3; attempt += 1)
    log.detail({ kind: 'change-failed', change: 'close', partition, why: 'it has grown' });
  time.nowMs += 60_000;
  log.flush();
  t.deepEqual(said.at(-1), [
    40,
    'an attempt to merge partition 2 failed: it has grown (60 s ago; 1 more since the last such line)',
  ]);
});
