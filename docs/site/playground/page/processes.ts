/** The page as an operating system: it starts and kills processes, connects them, and keeps files. */
import {
  type DiskChange,
  type Files,
  nodeNames,
  type Role,
  type ToPage,
  type ToProcess,
  type Tuples,
} from '../messages.ts';

/** The page keeps this many lines of output. */
const linesMax = 300;
/** The program is stopped if a node has stored this much, before the tab runs out of memory. */
const storedBytesMax = 20_000_000;

export type NodeState = 'starting' | 'up' | 'down';

export interface OutputLine {
  readonly kind: 'text' | 'warning' | 'error' | 'note';
  readonly text: string;
  /** The line of the program that has failed. */
  readonly line?: number | undefined;
}

interface Machine {
  state: NodeState;
  readonly files: Files;
  storedBytes: number;
}

/** One cluster with its clients. */
export class TabProcesses {
  readonly nodes: Map<string, Machine> = new Map();
  leaders: readonly string[] = [];
  tuples: Tuples = { tags: [], stages: { waiting: [], working: [], done: [], dead: [] } };
  output: readonly OutputLine[] = [];
  /** `waiting`: for the first start of the cluster. */
  program: 'none' | 'waiting' | 'running' = 'none';
  readonly #script: string;
  readonly #changed: () => void;
  readonly #workers = new Map<string, Worker>();
  #code = '';

  /** `script`: the URL of `process/main.ts`. */
  constructor(script: string, changed: () => void) {
    this.#script = script;
    this.#changed = changed;
    for (const name of nodeNames) {
      this.nodes.set(name, { state: 'down', files: new Map(), storedBytes: 0 });
      this.startNode(name);
    }
    this.#start({ kind: 'watcher', name: 'watcher' });
  }

  /** Whether a program was started here. */
  get isUsed(): boolean {
    return this.#code !== '';
  }

  startNode(name: string): void {
    const node = this.nodes.get(name);
    if (node?.state !== 'down') return;
    node.state = 'starting';
    this.#start({ kind: 'node', name, files: node.files });
  }

  run(code: string): void {
    this.kill('program');
    this.#code = code;
    this.output = [];
    this.program = 'waiting';
    this.#runIfReady();
    this.#changed();
  }

  stop(why: OutputLine): void {
    this.kill('program');
    this.#print(why);
  }

  /** Ends a process at once, wherever it is. */
  kill(name: string): void {
    this.#workers.get(name)?.terminate();
    this.#workers.delete(name);
    for (const other of this.#workers.keys()) this.#tell(other, { kind: 'killed', name });
    const node = this.nodes.get(name);
    if (node !== undefined) node.state = 'down';
    if (name === 'program') this.program = 'none';
    this.leaders = this.leaders.map((leader) => (leader === name ? '' : leader));
    this.#changed();
  }

  close(): void {
    for (const name of [...this.#workers.keys()]) this.kill(name);
  }

  #runIfReady(): void {
    if (this.program !== 'waiting' || this.leaders.length === 0) return;
    this.program = 'running';
    this.#start({ kind: 'program', name: 'program', code: this.#code });
  }

  #start(role: Role): void {
    const { name } = role;
    const worker = new Worker(this.#script, { name });
    const hear = (message: ToPage): void => {
      if (this.#workers.get(name) === worker) this.#heard(name, message);
    };
    worker.onmessage = ({ data }) => hear(data);
    worker.onerror = ({ message: text }) => hear({ kind: 'failed', text, line: undefined });
    this.#workers.set(name, worker);
    this.#tell(name, role);
    this.#changed();
  }

  #tell(name: string, message: ToProcess): void {
    this.#workers.get(name)?.postMessage(message, message.kind === 'dial' ? [message.wire] : []);
  }

  #heard(name: string, message: ToPage): void {
    const node = this.nodes.get(name);
    switch (message.kind) {
      case 'dial':
        if (this.#workers.has(message.host)) this.#tell(message.host, message);
        else message.wire.postMessage('close');
        return;
      case 'store':
        if (node !== undefined) this.#store(node, message.change);
        this.#tell(name, { kind: 'stored' });
        return;
      case 'serving':
        if (node !== undefined) node.state = 'up';
        break;
      case 'print':
        this.#print({ kind: message.isWarning ? 'warning' : 'text', text: message.text });
        break;
      case 'ended':
        this.stop({ kind: 'note', text: 'The program has ended.' });
        break;
      case 'failed':
        this.kill(name);
        if (name === 'program') this.#print({ ...message, kind: 'error' });
        else this.#print({ kind: 'error', text: `${name} has failed: ${message.text}` });
        break;
      case 'tuples':
        this.tuples = message.tuples;
        break;
      case 'leaders':
        this.leaders = message.leaders.map((leader) => (this.#workers.has(leader) ? leader : ''));
        this.#runIfReady();
        break;
    }
    this.#changed();
  }

  #store(node: Machine, change: DiskChange): void {
    const changes = node.files.get(change.name) ?? [];
    if (change.kind !== 'append') {
      node.files.delete(change.name);
      if (change.kind === 'rename') node.files.set(change.to, changes);
      return;
    }
    node.files.set(change.name, changes);
    for (const each of change.changes) {
      changes.push(each);
      if (each.kind === 'write' && typeof each.bytes !== 'number')
        node.storedBytes += each.bytes.length;
    }
    if (node.storedBytes <= storedBytesMax || this.program !== 'running') return;
    const text = `Stopped: a node of the playground stores at most ${storedBytesMax / 1e6} MB. Choose Reset to empty the cluster.`;
    this.stop({ kind: 'error', text });
  }

  #print(line: OutputLine): void {
    this.output = [...this.output.slice(1 - linesMax), line];
    this.#changed();
  }
}
