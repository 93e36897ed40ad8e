import { execFile } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { connect } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { startNode } from '../../src/lifecycle/node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { codeBlocks } from '../code-blocks.ts';
import { runCommand } from '../process/command.ts';
import { repositoryRoot } from '../repository.ts';
import {
  chart,
  helm,
  type Manifest,
  manifestsIn,
  problemsOf,
  render,
  renderUpgrade,
} from './tools.ts';

const all = {
  replicas: 5,
  extraArgs: ['--event-bytes=0'],
  extraEnv: [{ name: 'NODE_OPTIONS', value: '--max-old-space-size=4000' }],
  extraVolumes: [{ name: 'backups', persistentVolumeClaim: { claimName: 'tuplet-backups' } }],
  extraVolumeMounts: [{ name: 'backups', mountPath: '/backups', readOnly: true }],
  imagePullSecrets: [{ name: 'registry' }],
  nodeSelector: { disk: 'ssd' },
  tolerations: [{ key: 'tuplet', operator: 'Exists', effect: 'NoSchedule' }],
  affinity: { podAntiAffinity: {} },
  priorityClassName: 'high',
  podLabels: { tier: 'data' },
  podAnnotations: { note: 'yes' },
  topologySpreadConstraints: [
    { maxSkew: 1, topologyKey: 'rack', whenUnsatisfiable: 'DoNotSchedule' },
  ],
  'persistence.storageClass': 'local',
  'persistence.accessModes': ['ReadWriteOncePod'],
  fullnameOverride: 'tuples',
  nameOverride: 'space',
  commonLabels: { team: 'platform' },
  'image.digest': `sha256:${'0'.repeat(64)}`,
  initContainers: [{ name: 'first', image: 'busybox' }],
  podSecurityContext: { runAsNonRoot: true },
  updateStrategy: { type: 'OnDelete' },
  'podDisruptionBudget.maxUnavailable': 2,
  'tls.clients.dnsNames': ['tuplet.example.com'],
  'networkPolicy.clients': [{ podSelector: { matchLabels: { client: 'yes' } } }],
  'networkPolicy.monitoring': [{ namespaceSelector: {} }],
  'serviceAccount.annotations': { note: 'yes' },
  'service.annotations': { note: 'yes' },
  'serviceMonitor.enabled': true,
  'serviceMonitor.namespace': 'monitoring',
  'serviceMonitor.labels': { release: 'prometheus' },
  'prometheusRule.enabled': true,
  'prometheusRule.namespace': 'monitoring',
  'prometheusRule.runbookUrl': 'https://example.com/alerts',
  'prometheusRule.labels': { release: 'prometheus' },
  'grafanaDashboard.enabled': true,
  apply: 'spaces: { jobs: {} }',
};

const unprotected = { 'auth.enabled': false, 'tls.clients.enabled': false };

const kinds = (manifests: readonly Manifest[]): string[] => [
  ...new Set(manifests.map(({ kind }) => kind)),
];

test('Helm accepts the chart', (t) => {
  t.regex(helm('lint', '--strict', chart), /0 chart\(s\) failed/);
});

for (const [name, values] of Object.entries({
  'the defaults': {},
  'all features': all,
  'certificates for users': { 'tls.clients.users': ['resizer', 'keda'] },
  'certificates of cert-manager': { 'tls.certManager': true, 'tls.clients.users': ['keda'] },
  'certificates of another issuer': {
    'tls.clients': {
      issuerRef: { kind: 'ClusterIssuer', name: 'internal' },
      clientAuth: 'required',
    },
  },
  'the scaler': { 'scaler.enabled': true, 'tls.clients.users': ['scaler'] },
  'the scaler with TLS': { ...unprotected, 'scaler.enabled': true, 'scaler.tlsSecret': 'keda' },
  'the scaler without protection': { ...unprotected, 'scaler.enabled': true },
  'no protection': { ...unprotected, apply: 'spaces: { jobs: {} }' },
  'existing secrets': {
    'tls.nodes.existingSecret': 'own-nodes',
    'tls.clients.existingSecret': 'own-clients',
    'auth.existingSecret': 'own-admin',
    'serviceAccount.name': 'own-account',
  },
})) {
  test(`the objects are valid with ${name}`, (t) => {
    const manifests = render(values);
    t.true(kinds(manifests).includes('StatefulSet'));
    t.deepEqual(manifests.flatMap(problemsOf), []);
  });
}

test('the check finds wrong, missing and unknown fields', (t) => {
  const budget = render().find(({ kind }) => kind === 'PodDisruptionBudget');
  if (budget === undefined) return t.fail();
  const withSpec = (spec: unknown): string[] => problemsOf({ ...budget, spec });
  t.deepEqual(withSpec({ maxUnavailable: 1 }), []);
  t.regex(withSpec({ maxUnavailable: {} }).join('\n'), /maxUnavailable/);
  t.deepEqual(withSpec({ maxUnavailble: 1 }), [
    'PodDisruptionBudget tuplet.spec.maxUnavailble: unknown field',
  ]);
});

test('clients need encryption and credentials, unless the values say otherwise', (t) => {
  const argumentsWith = (values: object): readonly string[] =>
    render({ ...values }).find(({ kind }) => kind === 'StatefulSet')?.['spec'].template.spec
      .containers[0].args;
  const safe = argumentsWith({});
  t.true(safe.includes('--admin-token-file=/admin/token'));
  t.true(safe.includes('--client-tls-cert=/certificates/clients/tls.crt'));
  t.false(safe.includes('--insecure'));
  for (const values of [unprotected, { 'auth.enabled': false }, { 'tls.clients.enabled': false }])
    t.true(argumentsWith(values).includes('--insecure'));
  const onlyCertificates = { 'auth.enabled': false, 'tls.clients.clientAuth': 'required' };
  t.false(argumentsWith(onlyCertificates).includes('--insecure'));
});

test('only monitoring can reach the HTTP port', (t) => {
  const sources = (values: Readonly<Record<string, unknown>> = {}): unknown =>
    render(values)
      .find(({ kind }) => kind === 'NetworkPolicy')
      ?.['spec'].ingress.find(
        ({ ports }: { ports: readonly { port: string }[] }) => ports[0]?.port === 'http',
      ).from;
  const podSelector = { matchLabels: { 'app.kubernetes.io/name': 'prometheus' } };
  t.deepEqual(sources(), [{ namespaceSelector: {}, podSelector }]);
  const own = [{ podSelector: { matchLabels: { app: 'agent' } } }];
  t.deepEqual(sources({ 'networkPolicy.monitoring': own }), own);
});

test('Kubernetes kills a pod that hangs without the time for leaving the cluster', (t) => {
  const pod = render().find(({ kind }) => kind === 'StatefulSet')?.['spec'].template.spec;
  const { terminationGracePeriodSeconds: leavingSeconds, containers } = pod;
  t.is(leavingSeconds, 3_600);
  t.is(containers[0].livenessProbe.terminationGracePeriodSeconds, 30);
});

test('a pod requests the memory that it can use, and has time to answer its probes', (t) => {
  const pod = render().find(({ kind }) => kind === 'StatefulSet')?.['spec'].template.spec;
  const { resources, livenessProbe, readinessProbe } = pod.containers[0];
  t.is(resources.requests.memory, resources.limits.memory);
  t.deepEqual([livenessProbe.timeoutSeconds, readinessProbe.timeoutSeconds], [5, 5]);
});

test('two pods never share a machine, unless the operator sets podAntiAffinity', (t) => {
  const rulesWith = (affinity: object): unknown =>
    render({ affinity }).find(({ kind }) => kind === 'StatefulSet')?.['spec'].template.spec.affinity
      .podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution;
  const { selector } = render().find(({ kind }) => kind === 'StatefulSet')?.['spec'] ?? {};
  const apart = [{ topologyKey: 'kubernetes.io/hostname', labelSelector: selector }];
  t.deepEqual(rulesWith({}), apart);
  t.deepEqual(rulesWith({ nodeAffinity: {} }), apart);
  t.is(rulesWith({ podAntiAffinity: {} }), undefined);
});

test('invalid values are rejected', (t) => {
  const withoutCa = { 'tls.clients': { existingSecret: 'own', users: ['keda'] } };
  t.throws(() => render(withoutCa), { message: /users needs a CA/ });
  t.throws(() => render({ replica: 3 }), { message: /replica/ });
  t.throws(() => render({ replicas: 'three' }), { message: /replicas/ });
});

test('a new cluster needs a pod for each initial member, and a running one does not', async (t) => {
  t.throws(() => render({ replicas: 1 }), {
    message: /replicas is 1 and cluster.initialMembers is 3: set replicas to at least 3, or/,
  });
  t.throws(() => render({ 'cluster.initialMembers': 4 }), { message: /replicas to at least 4/ });
  t.notThrows(() => render({ replicas: 1, 'cluster.initialMembers': 1 }));
  // Argo CD renders a running cluster like a new one.
  t.notThrows(() => render({ replicas: 3, 'cluster.initialMembers': 5, 'tls.certManager': true }));
  await t.notThrowsAsync(renderUpgrade(render(), { replicas: 0 }));
  const five = { replicas: 5, 'cluster.initialMembers': 5 };
  await t.notThrowsAsync(renderUpgrade(render(five), { ...five, replicas: 3 }));
});

test('an upgrade cannot change the initial members', async (t) => {
  const installed = render();
  await t.throwsAsync(renderUpgrade(installed, { replicas: 5, 'cluster.initialMembers': 5 }), {
    message: /cluster.initialMembers cannot be changed after the installation: set it to 3, got 5/,
  });
});

test("an upgrade keeps all secrets, but adds names to the servers' certificate", async (t) => {
  const secretsIn = (manifests: readonly Manifest[]) =>
    new Map(
      manifests.flatMap(({ kind, metadata, data }) =>
        kind === 'Secret' ? [[metadata.name, data] as const] : [],
      ),
    );
  const users = { 'tls.clients.users': ['keda'] };
  const installed = render(users);
  const name = 'tuplet.example.com';
  const upgraded = await renderUpgrade(installed, { ...users, 'tls.clients.dnsNames': [name] });
  const [before, after] = [secretsIn(installed), secretsIn(upgraded)];
  const [old, renewed] = [before.get('tuplet-clients'), after.get('tuplet-clients')];
  t.is(renewed['ca.crt'], old['ca.crt']);
  const certificate = new X509Certificate(Buffer.from(renewed['tls.crt'], 'base64'));
  t.true(certificate.verify(new X509Certificate(Buffer.from(old['ca.crt'], 'base64')).publicKey));
  for (const host of [name, 'tuplet.default.svc', 'tuplet.default.svc.cluster.local', 'localhost'])
    t.is(certificate.checkHost(host), host);
  for (const secrets of [before, after]) secrets.delete('tuplet-clients');
  t.deepEqual(after, before);
});

test('alerts link to a runbook only if its address is known', (t) => {
  const annotationsWith = (values: object): Readonly<Record<string, string>> =>
    render({ 'prometheusRule.enabled': true, ...values }).find(
      ({ kind }) => kind === 'PrometheusRule',
    )?.['spec'].groups[0].rules[0].annotations;
  t.false('runbook_url' in annotationsWith({}));
  const url = 'https://example.com/alerts';
  t.is(annotationsWith({ 'prometheusRule.runbookUrl': url })['runbook_url'], `${url}#tupletdown`);
});

test("scaling does not change a pod's command", (t) => {
  const pod = (replicas: number): unknown =>
    render({ replicas, 'tls.nodes.existingSecret': 'own' }).find(
      ({ kind }) => kind === 'StatefulSet',
    )?.['spec'].template;
  t.deepEqual(pod(5), pod(3));
});

test('added pods join the cluster, and removed pods hand over their data', async (t) => {
  const script = join(repositoryRoot, 'server/dist/test/deploy/pods.js');
  const { stdout } = await promisify(execFile)('unshare', ['--net', process.execPath, script]);
  t.log(stdout);
  t.pass();
});

const page = 'docs/guides/kubernetes.md';
const blocks = codeBlocks(page, readFileSync(join(repositoryRoot, page), 'utf8'));

/** A node with the certificates and the admin token of the chart, as in a pod. */
async function startPod(t: ExecutionContext, manifests: readonly Manifest[]) {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-chart-'));
  const fileOf = (secret: string, key: string): string => {
    const file = join(folder, `${secret}-${key}`);
    const found = manifests.find(
      ({ kind, metadata }) => kind === 'Secret' && metadata.name === secret,
    );
    writeFileSync(file, Buffer.from(found?.['data'][key], 'base64'));
    return file;
  };
  const authority = fileOf('tuplet-clients', 'ca.crt');
  const adminTokenFile = fileOf('tuplet-admin', 'token');
  const node = await startNode({
    ...{ disk: new MemoryDisk(), listen: '127.0.0.1:0', segmentBytes: 8_388_608 },
    access: { adminTokenFile },
    clientTls: {
      ...{ authority, clientAuth: 'optional' },
      certificate: fileOf('tuplet-clients', 'tls.crt'),
      key: fileOf('tuplet-clients', 'tls.key'),
    },
  });
  const client = await connect(`tuplets://${node.address}`, {
    tls: { ca: { file: authority }, serverName: 'tuplet.default.svc' },
    token: { file: adminTokenFile },
  });
  t.teardown(async () => {
    await client.close();
    await node.close();
    rmSync(folder, { recursive: true });
  });
  return { node, client, fileOf };
}

test('users connect with the certificates of the chart', async (t) => {
  const manifests = render({ 'tls.clients.users': ['resizer'] });
  const { node, client, fileOf } = await startPod(t, manifests);
  await client.admin.createSpace('images');
  await client.admin.changeAccess(() => ({
    roles: [{ name: 'reader', admin: false, grants: [{ spaces: 'images', rights: ['read'] }] }],
    users: [{ name: 'resizer', roles: ['reader'], tokens: [] }],
  }));
  const own = (key: string) => ({ file: fileOf('tuplet-user-resizer', key) });
  await using user = await connect(`tuplets://${node.address}`, {
    tls: {
      ...{ ca: own('ca.crt'), cert: own('tls.crt'), key: own('tls.key') },
      serverName: 'tuplet.default.svc',
    },
  });
  t.is(await user.space('images').count(), 0);
  await t.throwsAsync(user.space('default').count(), { message: /no rights in space default/ });
});

test('a job applies the file in the values with the credentials of the chart', async (t) => {
  const manifests = render({ apply: '# a comment\nspaces:\n  images:\n' });
  const { node, client, fileOf } = await startPod(t, manifests);
  const find = (kind: string): Manifest['spec'] =>
    manifests.find((each) => each.kind === kind && each.metadata.name === 'tuplet-apply');
  const file = `${fileOf('tuplet-admin', 'token')}.yaml`;
  writeFileSync(file, find('ConfigMap').data['cluster.yaml']);
  const here = (text: string): string =>
    text
      .replace('//tuplet.default.svc', `//${node.address}`)
      .replace('/files/cluster.yaml', file)
      .replace('/admin/token', fileOf('tuplet-admin', 'token'))
      .replace('/certificates/clients/ca.crt', fileOf('tuplet-clients', 'ca.crt'));
  const [container] = find('Job').spec.template.spec.containers;
  const variables = container.env as readonly { readonly name: string; readonly value: string }[];
  const env = Object.fromEntries(variables.map(({ name, value }) => [name, here(value)]));
  const ended = await runCommand(container.args.map(here), { env: { ...process.env, ...env } });
  t.deepEqual(ended, { code: 0, out: 'create space images\ndone\n', said: [] });
  t.like(await client.admin.describeSpace('images'), { name: 'images' });
});

test('clients never connect to the pod of the job, which can always connect to the servers', (t) => {
  const clients = [{ podSelector: { matchLabels: { client: 'yes' } } }];
  const manifests = render({ apply: 'spaces: {}', 'networkPolicy.clients': clients });
  const specOf = (wanted: string): Manifest['spec'] =>
    manifests.find(({ kind }) => kind === wanted)?.['spec'];
  const { labels } = specOf('Job').template.metadata;
  const isSelected = (selector: object): boolean =>
    Object.entries(selector).every(([name, value]) => labels[name] === value);
  t.false(isSelected(specOf('Service').selector));
  const from = specOf('NetworkPolicy').ingress[1].from as typeof clients;
  t.true(from.some(({ podSelector }) => isSelected(podSelector.matchLabels)));
});

test('the objects in the guide are valid, and KEDA asks the scaler of the chart', (t) => {
  const manifests = blocks
    .filter(({ language, code }) => language === 'yaml' && code.startsWith('apiVersion'))
    .flatMap(({ code }) => manifestsIn(code));
  t.deepEqual(manifests.flatMap(problemsOf), []);
  const [trigger] = manifests.find(({ kind }) => kind === 'ScaledObject')?.['spec'].triggers ?? [];
  const values = {
    'scaler.enabled': true,
    'scaler.allow': ['mail,"a: b",...'],
    'scaler.tlsSecret': 'own',
    'networkPolicy.clients': [{ podSelector: { matchLabels: { client: 'yes' } } }],
  };
  t.throws(() => render(values), { message: /add scaler to tls.clients.users/ });
  const objects = render({ ...values, 'tls.clients.users': ['scaler'] });
  const specOf = (wanted: string, name: string) =>
    objects.find(({ kind, metadata }) => kind === wanted && metadata.name === name)?.['spec'];
  const { ports, selector } = specOf('Service', 'tuplet-scaler');
  t.is(trigger.metadata.scalerAddress, `tuplet-scaler.default.svc:${ports[0].port}`);
  const { metadata, spec } = specOf('Deployment', 'tuplet-scaler').template;
  t.deepEqual(metadata.labels, selector);
  t.deepEqual(specOf('NetworkPolicy', 'tuplet').ingress[1].from.at(-1).podSelector, {
    matchLabels: selector,
  });
  t.true(spec.containers[0].args.includes('--allow=mail,"a: b",...'));
  t.true(
    spec.containers[0].args.includes(`--keda-tls=${spec.containers[0].volumeMounts[0].mountPath}`),
  );
  t.deepEqual(spec.volumes, [
    { name: 'keda', secret: { secretName: 'own' } },
    { name: 'tuplet', secret: { secretName: 'tuplet-user-scaler' } },
  ]);
});

test("the program's part of a Deployment in the guide is valid", (t) => {
  const spec = blocks.find(({ code }) => code.startsWith('# in the pod template'))?.code ?? '';
  const [template] = manifestsIn(spec);
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'resizer' }, spec: template };
  t.deepEqual(problemsOf(pod), []);
});

test('the values in the guide are valid', (t) => {
  const values = blocks.filter(({ code }) => code.startsWith('# values.yaml'));
  t.is(values.length, 2);
  for (const { code } of values) {
    const [settings] = manifestsIn(code);
    t.deepEqual(render({ ...settings }).flatMap(problemsOf), []);
  }
});
