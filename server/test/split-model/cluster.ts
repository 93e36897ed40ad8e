/**
 * What the scenarios share: a partition that splits twice, and routers. A layout is its number of
 * partitions. A scenario stores each tuple once, and only the owner of its key can change it.
 */
import { may, must, type On, type Steps } from './checker.ts';

export type Key = 'a' | 'b' | 'c';
export const keys: readonly Key[] = ['a', 'b', 'c'];
export const keyPairs: readonly [Key, Key][] = keys.flatMap((one) =>
  keys.filter((other) => other !== one).map((other): [Key, Key] => [one, other]),
);

/** The parent and the first keys of the partitions 0, 1 and 2. */
const plans = {
  'child of a child': { parents: [-1, 0, 1], keys: ['abc', 'bc', 'c'] },
  'two children': { parents: [-1, 0, 0], keys: ['abc', 'c', 'b'] },
};

export interface Cluster<Partition = unknown> {
  readonly plan: 'child of a child' | 'two children';
  readonly partitions: (Partition & { id: number })[];
}

/** The first states of a scenario: each variant with each plan. */
export function starts<const Partition, const Variant>(
  first: Partition,
  variants: readonly Variant[],
): (Cluster<Partition> & Variant)[] {
  return (['child of a child', 'two children'] as const).flatMap((plan) =>
    variants.map((variant) => ({ plan, ...variant, partitions: [{ id: 0, ...first }] })),
  );
}

export const newest = (cluster: Cluster): number => cluster.partitions.length;
export const everyPartition = (layout: number): number[] => [0, 1, 2].slice(0, layout);
/** A router can have any of these. */
export const layouts = (cluster: Cluster): number[] => [1, 2, 3].slice(0, newest(cluster));

export function partition<P>(cluster: Cluster<P>, id: number): P & { id: number } {
  return cluster.partitions[id] as P & { id: number };
}

export function owner(cluster: Cluster, key: Key, layout: number = newest(cluster)): number {
  return plans[cluster.plan].keys.findLastIndex((own, id) => id < layout && own.includes(key));
}

/** The children of a partition that a layout lacks. */
export function children(cluster: Cluster, parent: number, layout = 1): number[] {
  const { parents } = plans[cluster.plan];
  return everyPartition(newest(cluster)).filter((id) => id >= layout && parents[id] === parent);
}

/** What a router can tell from a revision: the partition, and the splits that came before it. */
export interface Revision {
  readonly partition: number;
  readonly layout: number;
}

export function revisionNow(cluster: Cluster, key: Key): Revision {
  return { partition: owner(cluster, key), layout: newest(cluster) };
}

/** Y5: the partition of a revision, and those of its later descendants that a layout has. */
export function mayHave(cluster: Cluster, revision: Revision, layout: number): number[] {
  const later = children(cluster, revision.partition, revision.layout).filter((id) => id < layout);
  const descendants = later.flatMap((id) => mayHave(cluster, { partition: id, layout: 1 }, layout));
  return [revision.partition, ...descendants];
}

/** The next split. Its child is a copy of the parent, except for what `divide` returns. */
export function* split<P>(
  cluster: Cluster<P>,
  divide: (parent: P) => Partial<P>,
  isReady: (parent: P) => boolean = () => true,
): Steps {
  const id = newest(cluster);
  const parent = cluster.partitions[plans[cluster.plan].parents[id] ?? -1];
  if (parent === undefined || !isReady(parent)) return;
  yield may(`P${parent.id} splits: P${id} gets ${plans[cluster.plan].keys[id]}`, () => {
    const own = divide(parent);
    cluster.partitions.push({ ...structuredClone(parent), ...own, id });
  });
}

/** Y4: whether a partition answers MOVED. */
export function hasMoved(cluster: Cluster, on: On, id: number, layout: number): boolean {
  return on('MOVED') && children(cluster, id, layout).length > 0;
}

/** A call in a router, with the answers by partition. */
export interface Call<Answer> {
  layout: number;
  answers: Record<number, Answer>;
  isDone: boolean;
}

export const newCall = <Answer>(): Call<Answer> => ({ layout: 1, answers: {}, isDone: false });

interface Request<Answer> {
  readonly name: string;
  targets(layout: number): number[];
  apply(id: number, layout: number): Answer;
  finish?(answers: Record<number, Answer>, layout: number): void;
}

/** A call that is resent through any router. Its old copies can arrive at any time, also twice. */
export function* route<A>(cluster: Cluster, on: On, call: Call<A>, request: Request<A>): Steps {
  for (const layout of layouts(cluster)) {
    const targets = request.targets(layout);
    for (const id of targets.filter((each) => !hasMoved(cluster, on, each, layout))) {
      const name = `${request.name} with layout ${layout} reaches P${id}`;
      yield may(`${name}, and the answer is lost`, () => request.apply(id, layout));
      if (call.isDone || layout !== call.layout) continue;
      yield must(name, () => {
        call.answers[id] = request.apply(id, layout);
        if (!targets.every((each) => each in call.answers)) return;
        request.finish?.(call.answers, layout);
        Object.assign(call, newCall(), { isDone: true });
      });
    }
    if (call.isDone) continue;
    const step = layout > call.layout ? must : may;
    yield step(`${request.name} is routed again with layout ${layout}`, () => {
      Object.assign(call, { layout, answers: {} });
    });
  }
}
