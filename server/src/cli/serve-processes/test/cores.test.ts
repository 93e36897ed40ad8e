import test from 'ava';
import { autoProcesses, coresOfQuota } from '../cores.ts';

function quotaWith(files: Readonly<Record<string, string>>): number {
  return coresOfQuota((path) => files[path] ?? '');
}

test('auto starts a process for each whole core, as far as the memory allows', (t) => {
  t.is(autoProcesses(12e9, 8), 8);
  t.is(autoProcesses(12e9, 2.5), 2);
  t.is(autoProcesses(12e9, 0.5), 1);
  t.is(autoProcesses(1.6e9, 8), 3);
  t.is(autoProcesses(100e9, 96), 16);
});

test('the lowest CPU quota of the control group and its parents counts', (t) => {
  const service = {
    '/proc/self/cgroup': '0::/system.slice/tuplet.service\n',
    '/sys/fs/cgroup/system.slice/tuplet.service/cpu.max': 'max 100000\n',
  };
  t.is(quotaWith(service), Number.POSITIVE_INFINITY);
  t.is(quotaWith({ ...service, '/sys/fs/cgroup/system.slice/cpu.max': '250000 100000\n' }), 2.5);
  const container = {
    '/proc/self/cgroup': '5:cpuset:/docker/a\n4:cpu,cpuacct:/docker/a\n',
    '/sys/fs/cgroup/cpu/cpu.cfs_quota_us': '400000\n',
    '/sys/fs/cgroup/cpu/cpu.cfs_period_us': '100000\n',
  };
  t.is(quotaWith(container), 4);
  const unlimited = { ...container, '/sys/fs/cgroup/cpu/cpu.cfs_quota_us': '-1\n' };
  t.is(quotaWith(unlimited), Number.POSITIVE_INFINITY);
  t.is(quotaWith({}), Number.POSITIVE_INFINITY);
});
