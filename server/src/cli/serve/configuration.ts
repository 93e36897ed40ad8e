/**
 * Reads the options of `tuplet serve` from the command line, the environment and a file, in this
 * order of priority.
 */
import { readFileSync } from 'node:fs';
import { looksSecret, mostSimilar } from '@tuplet/proto';
import { type Command, InvalidArgumentError, type Option, type OptionValues } from 'commander';
import { clientVariables } from '../connection/environment-variables.ts';
import { UsageError } from '../terminal/exit.ts';

interface Setting {
  readonly text: string;
  /** Where the value was set. Shown in errors and by `--check`. */
  readonly source: string;
}

/** Values by option name, such as `log-level`. */
type Settings = Map<string, Setting>;

/** Combines the options of a command from all sources. */
export class Configuration {
  readonly #command: Command;
  readonly #environment: Readonly<Record<string, string | undefined>>;
  /** Options on the command line. */
  readonly #given: Settings = new Map();
  /** What `read` has returned last, apart from defaults. */
  #settings: Settings = new Map();

  /** Create it after all options were added to the command, and before its arguments are parsed. */
  constructor(
    command: Command,
    environment: Readonly<Record<string, string | undefined>> = process.env,
  ) {
    this.#command = command;
    this.#environment = environment;
    // Commander itself only keeps parsed values.
    for (const option of command.options)
      command.on(`option:${option.name()}`, (text: string | undefined) =>
        this.#given.set(option.name(), { text: text ?? 'true', source: 'command line' }),
      );
  }

  /**
   * Reads all sources. Returns the options, and the names of those that have changed since the last
   * call. `check` throws if a start with these options would fail. Throws UsageError.
   */
  async read(
    check: (options: OptionValues) => void = () => undefined,
  ): Promise<{ readonly options: OptionValues; readonly changed: readonly string[] }> {
    const settings = await this.#read();
    const options: OptionValues = {};
    for (const option of this.#command.options) {
      const setting = settings.get(option.name());
      const value = setting === undefined ? option.defaultValue : parsed(option, setting);
      if (value !== undefined) options[option.attributeName()] = value;
    }
    check(options);
    const before = this.#settings;
    this.#settings = settings;
    const changed = this.#command.options
      .map((option) => option.name())
      .filter((name) => settings.get(name)?.text !== before.get(name)?.text);
    return { options, changed };
  }

  /** Warnings about variables that have no effect, probably because they are misspelled. */
  warnings(): readonly string[] {
    return this.#unknownVariables().map(
      ({ name, similar }) =>
        `ignoring the unknown variable ${name}${similar ? `: did you mean ${similar}?` : ''}`,
    );
  }

  #unknownVariables(): readonly UnknownVariable[] {
    const known = [...this.#command.options.map(variableOf), ...otherVariables];
    return unknownVariables(this.#environment, known);
  }

  /** Formats the options that were read last as a file for `--config`, with the source of each. */
  async text(): Promise<string> {
    const { Document, isScalar } = (await import('yaml')).default;
    const document = new Document({});
    for (const option of this.#command.options) {
      const name = option.name();
      if (notInFile.has(name)) continue;
      const setting = this.#settings.get(name);
      // The description of a default is its text, such as 300ms.
      const text = setting?.text ?? option.defaultValueDescription ?? option.defaultValue;
      if (text === undefined) continue;
      const isSecret = /password|secret|token$/.test(name);
      const shown = option.isBoolean() && setting ? parsed(option, setting) : text;
      const value = document.createNode(isSecret ? '(hidden)' : shown);
      if (isScalar(value)) value.comment = ` ${setting?.source ?? 'default'}`;
      document.set(name, value);
    }
    return document.toString({ lineWidth: 0 }).trimEnd();
  }

  /** Reads all settings that are not defaults. */
  async #read(): Promise<Settings> {
    const ofOptions = this.#command.options.map(variableOf);
    // The server would otherwise run with another folder or limit than the operator has chosen.
    for (const { name, similar = '' } of this.#unknownVariables())
      if (ofOptions.includes(similar))
        throw new UsageError(
          `unknown variable ${name}: did you mean ${similar}? Rename or unset it`,
        );
    const inEnvironment: Settings = new Map();
    for (const option of this.#command.options) {
      const source = variableOf(option);
      const text = this.#environment[source];
      // An empty variable counts as unset.
      if (text !== undefined && text !== '') inEnvironment.set(option.name(), { text, source });
    }
    const path = (this.#given.get('config') ?? inEnvironment.get('config'))?.text;
    const inFile = path === undefined ? [] : await this.#fileOf(path);
    return new Map([...inFile, ...inEnvironment, ...this.#given]);
  }

  async #fileOf(path: string): Promise<Settings> {
    const { parse } = (await import('yaml')).default;
    let content: unknown;
    try {
      content = parse(readFileSync(path, 'utf8')) ?? {};
    } catch (error) {
      throw new UsageError(`cannot read ${path}: ${messageOf(error)}`);
    }
    if (typeof content !== 'object' || content === null || Array.isArray(content))
      throw new UsageError(`${path} must have a line for each option, such as "data: /var/lib"`);
    const settings: Settings = new Map();
    for (const [name, value] of Object.entries(content)) {
      const isKnown = this.#command.options.some((option) => option.name() === name);
      if (!isKnown || notInFile.has(name))
        throw new UsageError(
          `unknown option "${name}" in ${path}; the names are those of tuplet serve --help, without --`,
        );
      if (value !== null) settings.set(name, { text: textOf(value), source: path });
    }
    return settings;
  }
}

/** Variables of other commands, and those that `tuplet work` sets for its command. */
const otherVariables: readonly string[] = [
  ...clientVariables,
  'TUPLET_ID',
  'TUPLET_FENCING_TOKEN',
  'TUPLET_FAILURES',
];

/** Options that are not allowed in a file. */
const notInFile: ReadonlySet<string> = new Set(['config', 'check', 'help']);

/** The variable for an option, such as `TUPLET_LOG_LEVEL`. */
function variableOf(option: Option): string {
  return `TUPLET_${option.name().toUpperCase().replaceAll('-', '_')}`;
}

/** Converts a YAML list or table to the text of an option: `a,b` or `1=a,2=b`. */
function textOf(value: unknown): string {
  if (Array.isArray(value)) return value.map(textOf).join(',');
  if (typeof value !== 'object' || value === null) return String(value);
  return Object.entries(value)
    .map(([key, each]) => `${key}=${textOf(each)}`)
    .join(',');
}

/** Returns the value of an option. Throws UsageError. */
function parsed(option: Option, { text, source }: Setting): unknown {
  const invalid = (why: string): never => {
    throw new UsageError(`invalid ${option.name()} "${text}" in ${source}: ${why}`);
  };
  if (option.isBoolean()) {
    const word = text.toLowerCase();
    if (['true', '1', 'yes', 'on'].includes(word)) return true;
    if (['false', '0', 'no', 'off'].includes(word)) return false;
    // A mistake could otherwise turn protection off.
    return invalid('expected true or false');
  }
  // Otherwise the log and `--check` would show the secret as a path.
  if (option.flags.endsWith('<file>') && looksSecret(text))
    throw new UsageError(
      `${option.name()} in ${source} must be the path of a file, got a text that looks like a token or a key`,
    );
  try {
    return option.parseArg === undefined ? text : option.parseArg(text, undefined as never);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    return invalid(error.message);
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? (error.message.split('\n')[0] ?? '') : String(error);
}

const prefix = 'TUPLET_';

interface UnknownVariable {
  readonly name: string;
  /** The known variable that it probably means. */
  readonly similar: string | undefined;
}

/** The variables that begin with TUPLET_ and are not `known`. An empty variable counts as unset. */
function unknownVariables(
  environment: Readonly<Record<string, string | undefined>>,
  known: readonly string[],
): readonly UnknownVariable[] {
  return Object.entries(environment)
    .filter(([name, text = '']) => name.startsWith(prefix) && text !== '')
    .filter(([name, text = '']) => !known.includes(name) && !isOfKubernetes(name, text))
    .map(([name]) => {
      const names = known.map((each) => each.slice(prefix.length));
      const similar = mostSimilar(name.slice(prefix.length), names);
      return { name, similar: similar && prefix + similar };
    });
}

/** Kubernetes sets these for a service called `tuplet`. */
const ofService = /_(SERVICE_(HOST|PORT(_\w+)?)|PORT_\d+_[A-Z]+(_(PROTO|PORT|ADDR))?)$/;

function isOfKubernetes(name: string, text: string): boolean {
  // Its TUPLET_PORT is a URL. A number is a mistake of the user.
  return ofService.test(name) || (name.endsWith('_PORT') && text.includes('://'));
}
