/** One replica has a file with a large tuple that goes to the child. */
import { ensure, may, must, type Scenario } from './checker.ts';

interface State {
  /** The file can be newer than the parent's snapshots. Then the log has the tuple. */
  isInParentSnapshot: boolean;
  hasParentName: boolean;
  hasChildName: boolean;
  child: 'none' | 'in memory' | 'durable';
}

const readable = 'the child can read its large tuples';
const unlinked = { hasParentName: true, hasChildName: false, child: 'none' } as const;

export const files: Scenario<State> = {
  needs: {
    'hard links': readable,
    'link before the snapshot': readable,
    'hold until linked': readable,
  },
  starts: [
    { isInParentSnapshot: true, ...unlinked },
    { isInParentSnapshot: false, ...unlinked },
  ],

  *steps(state, on) {
    const { child, hasParentName, hasChildName } = state;
    if (child === 'none') {
      // Without the file, the tuple comes from the log or from the child's leader.
      if (hasParentName) yield must('the replica applies SPLIT', () => (state.child = 'in memory'));
      return;
    }
    yield may('the child reads the tuple', () => ensure(hasParentName || hasChildName, readable));
    yield may('the parent replaces its snapshots', () => (state.isInParentSnapshot = false));
    const mustLink = on('hard links') && !hasChildName;
    const isHeld = child === 'in memory' && mustLink && on('hold until linked');
    if (!state.isInParentSnapshot && !isHeld)
      yield must('the parent removes the file', () => (state.hasParentName = false));
    if (child === 'durable') return;
    if (mustLink && hasParentName)
      yield must('the replica links the file', () => (state.hasChildName = true));
    if (!(mustLink && on('link before the snapshot')))
      yield must('the child writes its first snapshot', () => (state.child = 'durable'));
    yield may('the node restarts, and removes the links of the unfinished child', () => {
      state.child = 'none';
      state.hasChildName = false;
    });
  },
};
