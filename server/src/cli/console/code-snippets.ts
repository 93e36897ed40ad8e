/** Creates the command and the program that find the tuples on a page, or do what its buttons do. */
import { metaOf, type TupleState } from '@tuplet/client';
import { defaultServer } from '../connection/client-command.ts';
import { tupleStates } from '../language/output.ts';
import { parseTemplate } from '../language/parse.ts';
import { quoted } from '../language/shell-quote.ts';
import { templateSource } from '../language/template-source.ts';
import type { Code, ConsoleCalls, Search } from './api.ts';
import { alternativesMax } from './completions.ts';
import { matchesOf, type Resolved } from './search.ts';
import { templateOf } from './tuple-texts.ts';

/** `ids`: only these matches. */
export async function codeSnippet(
  { space: name, state }: Search,
  resolved: Resolved,
  ids: readonly number[] | undefined,
): ReturnType<ConsoleCalls['code']> {
  const { space, states, text, test } = resolved;
  const templates = [text || '...'];
  // A template cannot express the filters, so the code names each tuple.
  if (ids !== undefined || test !== undefined) {
    const { tuples } = await matchesOf(resolved, 'oldest');
    const chosen = tuples.filter((tuple) => ids?.includes(metaOf(tuple)?.id ?? 0) ?? true);
    const each = [...new Set(chosen.map(templateOf))];
    templates.length = 0;
    for (let at = 0; at < each.length; at += alternativesMax)
      templates.push(each.slice(at, at + alternativesMax).join('; '));
  }
  const counts = templates.map((each) => space.count(parseTemplate(each), { states }));
  return {
    matches: (await Promise.all(counts)).reduce((sum, count) => sum + count, 0),
    codes: actionsFor(state).map((action) => ({
      name: action.name,
      command: templates.map((each) => commandOf(name, action, each)).join('\n'),
      program: programOf(name, action, templates),
    })),
  };
}

interface Action extends Pick<Code, 'name'> {
  readonly command: 'read' | 'redrive' | 'cancel' | 'delete';
  /** Undefined: the default of the command. */
  readonly states: readonly TupleState[] | undefined;
}

/** The same as the buttons for tuples in this state. */
function actionsFor(state: TupleState | undefined): readonly Action[] {
  const only = state && [state];
  const find = { name: 'Find', command: 'read', states: only ?? tupleStates } as const;
  const cancel = { name: 'Cancel', command: 'cancel', states: only } as const;
  const remove = { name: 'Delete', command: 'delete', states: only } as const;
  const retry = { name: 'Retry', command: 'redrive', states: only } as const;
  // A client already has these tuples.
  if (state === 'handed') return [find];
  const canRetry = state === undefined || state === 'delayed' || state === 'dead';
  return canRetry ? [find, retry, cancel, remove] : [find, cancel, remove];
}

function commandOf(space: string, { command, states }: Action, template: string): string {
  const server = serverOf();
  return [
    ...['tuplet', command, ...(server === undefined ? [] : ['--server', server])],
    ...['--space', space, ...(command === 'read' ? ['--all'] : [])],
    ...(states === undefined ? [] : ['--states', states.join()]),
    // A number such as -5 would otherwise be an option.
    ...(template.startsWith('-') ? ['--'] : []),
    template,
  ]
    .map(quoted)
    .join(' ');
}

function programOf(
  space: string,
  { command, states }: Action,
  templates: readonly string[],
): string {
  const server = serverOf();
  const options = states && `, { states: [${states.map((state) => `'${state}'`).join(', ')}] }`;
  const calls = templates.map((text) => {
    const wanted = `${templateSource(parseTemplate(text))}${options ?? ''}`;
    return command === 'read'
      ? `for await (const tuple of space.readEach(${wanted})) ${printing('tuple')}`
      : printing(`await space.${command === 'redrive' ? 'jobs.' : ''}${command}(${wanted})`);
  });
  const names = ['float', 'Timestamp'].filter((name) => calls.join().includes(`${name}(`));
  return [
    `import { ${['connect', ...names, 't'].join(', ')} } from '@tuplet/client';`,
    '',
    `const client = await connect(${server === undefined ? '' : JSON.stringify(server)});`,
    `const space = client.space('${space}');`,
    ...calls,
    'await client.close();',
  ].join('\n');
}

function printing(value: string): string {
  return `console.log(${value});`;
}

/** Undefined if it is the default server, which needs no option. */
function serverOf(): string | undefined {
  // `tuplet console` also stores its option `--server` there.
  const server = process.env['TUPLET_SERVER'];
  return server === defaultServer ? undefined : server;
}
