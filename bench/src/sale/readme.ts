/** Runs the text of the README's worker, so that the benchmark has no copy that could differ from it. */
import { readFileSync } from 'node:fs';
import {
  type Handler,
  type Space,
  type Template,
  type TupleType,
  t,
  type WorkerOptions,
} from '@tuplet/client';

const path = new URL('../../../../README.md', import.meta.url);

export type Order = ['order', number, string];

/** What the README's program defines, and the arguments that it gives to `space.worker`. */
export interface Program {
  readonly Stock: TupleType<'stock', { item: string; left: number }>;
  readonly template: Template;
  readonly handler: Handler<Order>;
  readonly options: WorkerOptions<Order> | undefined;
}

/** The statements after the one that declares `space`, up to the end of the worker. Throws if there are none. */
function programText(): string {
  const blocks = readFileSync(path, 'utf8').split(/^```.*$/m);
  const statements = /^const space = [^\n]*\n(.*^const worker = space\.worker\(.*?^\}[^\n]*\);$)/ms;
  const [text, ...others] = blocks.flatMap((block) => statements.exec(block)?.[1] ?? []);
  if (text === undefined || others.length > 0)
    throw new Error('README.md must have one example with `const worker = space.worker(`');
  return text;
}

/** Runs the README's definitions in a space, but does not start its worker. */
export async function loadProgram(space: Space): Promise<Program> {
  const source = `export default async (space, t) => {\n${programText()}\nreturn { Stock, ...worker };\n};`;
  const module = await import(`data:text/javascript,${encodeURIComponent(source)}`);
  const run: (space: object, matchers: typeof t) => Promise<Program> = module.default;
  const worker = (template: unknown, handler: unknown, options: unknown): object => ({
    template,
    handler,
    options,
  });
  return await run({ define: space.define.bind(space), worker }, t);
}
