/**
 * Y1 on three nodes. Two have the committed SPLIT entry, and one is away. Each can crash at any time,
 * and one can be lost for good.
 */
import { ensure, may, must, type On, type Scenario, type Steps } from './checker.ts';

interface Node {
  readonly name: string;
  /** How far the parent's replica is with the SPLIT entry. */
  parent: 'behind' | 'logged' | 'applied' | 'in a snapshot' | 'moved';
  /** `log` is 0 in an empty replica, 1 with the state of the split, and 2 with a later write. */
  child: { log: number; isDurable: boolean } | null;
}

interface State {
  nodes: Node[];
  /** The child's leader, and how much of its log is committed. */
  leader: string | null;
  committed: number;
  split: 'reserved' | 'had a leader' | 'published';
}

const durable = 'the child loses no tuple';
const available = 'the child gets a leader, and a replica on each node';

function* parentSteps(state: State, on: On, node: Node): Steps {
  const { name, parent } = node;
  for (const other of parent === 'behind' ? state.nodes : []) {
    if (other.parent === 'logged' || other.parent === 'applied')
      yield must(`${name} gets the entry`, () => (node.parent = 'logged'));
    if (other.parent === 'in a snapshot')
      yield must(`${name} gets a snapshot of the parent`, () => (node.parent = 'in a snapshot'));
  }
  if (parent === 'behind' && !on('replicas do not move'))
    yield may(`the parent moves away from ${name}`, () => (node.parent = 'moved'));
  if (parent === 'logged')
    yield must(`${name} applies SPLIT`, () => {
      node.parent = 'applied';
      if (node.child === null || !on('keep an existing child'))
        node.child = { log: 1, isDurable: false };
    });
  if (parent === 'applied' && (state.split === 'published' || !on('no snapshot until published')))
    yield may(`${name} writes a snapshot of the parent`, () => (node.parent = 'in a snapshot'));
}

function* childSteps(state: State, on: On, node: Node): Steps {
  const { name, child } = node;
  if (child === null) {
    if (state.split === 'published' && on('empty replica'))
      yield must(
        `${name} creates an empty child`,
        () => (node.child = { log: 0, isDurable: true }),
      );
    return;
  }
  yield must(`${name} writes the child's first snapshot`, () => (child.isDurable = true));
  const runs = (each: Node['child']): each is NonNullable<Node['child']> =>
    each !== null && (each.isDurable || !on('durable before it votes'));
  if (!runs(child)) return;
  const others = state.nodes.filter((each) => each !== node).map((each) => each.child);
  const followers = others.filter(runs);
  const voters = followers.filter(({ log }) => log > 0 || on('empty replica votes'));
  if (state.leader === null && voters.some(({ log }) => log <= child.log))
    yield must(`${name} becomes the child's leader`, () => {
      ensure(child.log >= state.committed, durable);
      state.leader = name;
      if (state.split === 'reserved') state.split = 'had a leader';
    });
  if (state.leader !== name) return;
  if (state.split === 'published') yield may(`${name} logs a write`, () => (child.log = 2));
  for (const follower of followers)
    yield must(`${name} updates a follower`, () => {
      follower.log = child.log;
      state.committed = child.log;
    });
}

function* faults(state: State, node: Node): Steps {
  const crash = (): void => {
    if (state.leader === node.name) state.leader = null;
    if (node.parent === 'applied') node.parent = 'logged';
    if (node.child?.isDurable === false) node.child = null;
  };
  yield may(`${node.name} restarts`, crash);
  if (state.nodes.length === 3)
    yield may(`${node.name} is lost`, () => {
      crash();
      state.nodes = state.nodes.filter((each) => each !== node);
    });
}

export const replicas: Scenario<State> = {
  needs: {
    'replicas do not move': available,
    'no snapshot until published': available,
    'publish after the election': durable,
    'durable before it votes': durable,
    'empty replica': available,
    'empty replica votes': available,
    'keep an existing child': durable,
  },
  starts: [
    {
      nodes: [
        { name: 'A', parent: 'logged', child: null },
        { name: 'B', parent: 'logged', child: null },
        { name: 'C', parent: 'behind', child: null },
      ],
      leader: null,
      committed: 1,
      split: 'reserved',
    },
  ],

  *steps(state, on) {
    for (const node of state.nodes) {
      yield* parentSteps(state, on, node);
      yield* childSteps(state, on, node);
      yield* faults(state, node);
    }
    if (state.split === 'had a leader' || !on('publish after the election'))
      yield must('the map publishes the split', () => (state.split = 'published'));
  },

  atRest({ leader, nodes, committed }) {
    ensure(leader !== null && nodes.every(({ child }) => child?.log === committed), available);
  },
};

interface Attempt {
  parent: 'whole' | 'has rejected' | 'divided';
  isReserved: boolean;
}

/** The map resends its request, so the parent can log SPLIT several times. */
export const attempts: Scenario<Attempt> = {
  needs: { 'reject for good': 'the map knows each child' },
  starts: [{ parent: 'whole', isReserved: true }],

  *steps(state, on) {
    if (state.parent === 'whole')
      yield may('SPLIT is rejected', () => (state.parent = 'has rejected'));
    if (state.parent === 'has rejected')
      yield must('the map drops the reservation', () => (state.isReserved = false));
    if (state.parent === 'whole' || !on('reject for good'))
      yield may('SPLIT divides the parent', () => {
        state.parent = 'divided';
        ensure(state.isReserved, 'the map knows each child');
      });
  },
};
