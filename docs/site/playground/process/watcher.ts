/** A client that follows all tuples and leaders, and tells the page what to show. */
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, connect, type EventKind, metaOf } from '@tuplet/client';
import inspect from 'object-inspect';
import { partitionOf, type TupleId } from '../../../../server/src/base/ids.ts';
import { nodeNames, type ShownTuple, type Stage, type Tag } from '../messages.ts';
import { tellPage } from '../system/page.ts';

/** How often the page gets the tuples, and how often the leaders and spaces are read, in ms. */
const tuplesMs = 80;
const clusterMs = 300;
/** How many tuples of each stage, and how many tags, the page shows. */
const shownMax = 9;
const tagsMax = 12;

const stageAfter: Readonly<Record<EventKind, Stage>> = {
  written: 'waiting',
  replaced: 'waiting',
  returned: 'waiting',
  failed: 'waiting',
  ready: 'waiting',
  claimed: 'working',
  completed: 'done',
  taken: 'done',
  expired: 'done',
  cancelled: 'done',
  deleted: 'done',
  dead: 'dead',
};

interface Entry extends ShownTuple {
  readonly tag: Tag;
}

/** The tuples of one space, as its events tell them. */
class Board {
  readonly tags = new Map<string, Tag>();
  /** By id, in the order of their last event. Of the done ones only the newest. */
  readonly stages: Record<Stage, Map<number, Entry>> = {
    waiting: new Map(),
    working: new Map(),
    done: new Map(),
    dead: new Map(),
  };
  readonly #space: string;

  constructor(space: string) {
    this.#space = space;
  }

  happened(kind: EventKind, tuple: readonly unknown[]): void {
    const { id = 0, state, failures = 0 } = metaOf(tuple) ?? {};
    const tag = this.#tagOf(tuple);
    tag.partition = partitionOf(id as TupleId);
    if (kind === 'written' || kind === 'replaced') tag.written += 1;
    // A tuple whose taker has died was counted as done.
    if (!this.#remove(id) && kind === 'returned') tag.done -= 1;
    const stage = stageAfter[kind];
    let note = '';
    if (kind === 'expired' || kind === 'cancelled' || kind === 'deleted') note = kind;
    if (stage === 'waiting' && (state === 'delayed' || state === 'waiting')) note = state;
    if (stage !== 'done' && failures > 0) note = `failed ${failures}×`;
    const text = inspect(tuple, { maxStringLength: 60 }).slice(2, -2).slice(0, 100);
    this.stages[stage].set(id, { key: `${this.#space}/${id}`, text, note, tag });
    tag[stage] += 1;
    const { done } = this.stages;
    for (const oldest of done.keys()) if (done.size > shownMax) done.delete(oldest);
  }

  #remove(id: number): boolean {
    for (const [stage, entries] of Object.entries(this.stages)) {
      const entry = entries.get(id);
      if (entry === undefined) continue;
      entry.tag[stage as Stage] -= 1;
      return entries.delete(id);
    }
    return false;
  }

  #tagOf([first]: readonly unknown[]): Tag {
    const text = typeof first === 'string' ? first.slice(0, 40) : inspect(first).slice(0, 40);
    const isShown = this.tags.has(text) || this.tags.size < tagsMax;
    const key = isShown ? text : 'other tags';
    const name = this.#space === 'default' ? key : `${key} in ${this.#space}`;
    const empty = { name, partition: 0, written: 0, waiting: 0, working: 0, done: 0, dead: 0 };
    const tag = this.tags.get(key) ?? empty;
    this.tags.set(key, tag);
    return tag;
  }
}

const boards = new Map<string, Board>();
let isChanged = false;

function changed(): void {
  if (isChanged) return;
  isChanged = true;
  setTimeout(() => {
    isChanged = false;
    const all = [...boards.values()];
    const shown = (stage: Stage): ShownTuple[] => {
      const entries = all.flatMap(({ stages }) => [...stages[stage].values()]);
      if (stage === 'done') entries.reverse();
      return entries.slice(0, shownMax).map(({ key, text, note }) => ({ key, text, note }));
    };
    const stages = {
      waiting: shown('waiting'),
      working: shown('working'),
      done: shown('done'),
      dead: shown('dead'),
    };
    const tags = all.flatMap((board) => [...board.tags.values()]);
    tellPage({ kind: 'tuples', tuples: { tags, stages } });
  }, tuplesMs);
}

async function follow(client: Client, name: string): Promise<void> {
  const board = new Board(name);
  boards.set(name, board);
  try {
    const events = client.space(name).notify(undefined, { from: 'oldest' });
    for await (const { kind, tuple, old } of events) {
      if (old !== undefined) board.happened('taken', old);
      board.happened(kind, tuple);
      changed();
    }
  } catch {
    // The space was dropped, or its events came too fast. If it still exists, `watch` begins again.
    boards.delete(name);
    changed();
  }
}

export async function watch(): Promise<never> {
  const url = `tuplet://${nodeNames.join(',')}`;
  const client = await connect(url, { connectTimeoutMs: Infinity, onStatus: () => undefined });
  for (; ; await pause(clusterMs)) {
    try {
      const { nodes, groups } = await client.admin.describeCluster({ timeoutMs: 2_000 });
      const nameOf = (leader?: number) => nodes.find(({ node }) => node === leader)?.name ?? '';
      tellPage({ kind: 'leaders', leaders: groups.slice(1).map(({ leader }) => nameOf(leader)) });
      for (const { name } of await client.admin.listSpaces({ timeoutMs: 2_000 }))
        if (!boards.has(name)) void follow(client, name);
    } catch {
      // The page itself knows when too few nodes run.
    }
  }
}
