/** The direction of imports, also of types. docs/architecture.md explains the layers. */
import { dirname, join, relative } from 'node:path';
import test from 'ava';
import { all, isTest, text } from './files.ts';

const sources = all.filter(
  (path) =>
    /^(server|client)\/src\/.*\.tsx?$/.test(path) && !isTest(path) && !/\/test\//.test(path),
);

/** The files of this repository that a file imports by their paths. */
function importsOf(path: string): string[] {
  const imports = [...text(path).matchAll(/(?:from|import\() ?'(\.[^']+)'/g)];
  return imports.map(([, target = '']) => join(dirname(path), target));
}

/** The imports between the subfolders of a folder. A dot stands for the files beside them. */
function arrowsIn(folder: string): { from: string; to: string; text: string }[] {
  const isInside = (path: string): boolean => path.startsWith(`${folder}/`);
  const partOf = (path: string): string => dirname(relative(folder, path)).split('/')[0] ?? '';
  return sources.filter(isInside).flatMap((path) =>
    importsOf(path)
      .filter((target) => isInside(target) && partOf(target) !== partOf(path))
      .map((target) => ({
        from: partOf(path),
        to: partOf(target),
        text: `${path} imports ${target}`,
      })),
  );
}

function reaches(from: string, to: string, next: (each: string) => readonly string[]): boolean {
  // A loop over a set also visits the elements that are added meanwhile.
  const reached = new Set(next(from));
  for (const each of reached) for (const other of next(each)) reached.add(other);
  return reached.has(to);
}

/** The layers of a folder, the lowest first. */
const layers = {
  'client/src':
    'base tuples engine grpc heartbeat calls admin grid events transactions claims jobs workers .',
  'server/src': 'base schema core node edge lifecycle embedded cli .',
  'server/src/node': 'system storage replicas network calls placement',
  'server/src/edge': 'access codecs limits api admin gateway monitoring',
  'server/src/core/partition':
    'store events tuples sessions history jobs grid transactions splits migration . snapshot',
  'server/src/core/partition-leader':
    'gate search wait-queue context sessions tuples events jobs definitions waiting-transactions inspection transactions splits .',
};

for (const [folder, names] of Object.entries(layers))
  test(`no import in ${folder} runs upwards`, (t) => {
    const order = names.split(' ');
    const arrows = arrowsIn(folder);
    const used = new Set(arrows.flatMap(({ from, to }) => [from, to]));
    t.deepEqual([...used].sort(), order.toSorted());
    const upwards = arrows.filter(({ from, to }) => order.indexOf(from) < order.indexOf(to));
    t.deepEqual(
      upwards.map((arrow) => arrow.text),
      [],
    );
  });

test('no folders of the server or the SDK import each other in a circle', (t) => {
  const folders = new Set(sources.map(dirname));
  t.true(folders.size > 50);
  for (const folder of folders) {
    const arrows = arrowsIn(folder);
    const next = (part: string): string[] =>
      arrows.filter(({ from }) => from === part).map(({ to }) => to);
    const inCircle = arrows.filter(({ from, to }) => reaches(to, from, next));
    t.deepEqual(
      inCircle.map((arrow) => arrow.text),
      [],
    );
  }
});

test('the files of the SDK import each other without a circle, except inside its engine', (t) => {
  const next = (path: string): string[] =>
    importsOf(path).filter((target) => ![path, target].every((each) => each.includes('/engine/')));
  const sdk = sources.filter((path) => path.startsWith('client/'));
  t.true(sdk.length > 50);
  t.deepEqual(
    sdk.filter((path) => reaches(path, path, next)),
    [],
  );
});

test('the console and the tools for jobs, agents and workers import no inner layer of the server', (t) => {
  const tools = sources.filter((path) =>
    /^server\/src\/cli\/(console|jobs|language|mcp|run|scaler)\//.test(path),
  );
  t.true(tools.length > 50);
  const inner = tools.flatMap(importsOf).filter((path) => !/^server\/src\/(cli|base)\//.test(path));
  t.deepEqual(inner, []);
});
