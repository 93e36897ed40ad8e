/** The languages of the suite, and how their drivers are built. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { repositoryRoot } from '../repository.ts';

/** A language that has an SDK. */
export interface Language {
  readonly name: string;
  /** Builds the driver, with a temporary folder, and returns its command line. */
  build(folder: string): Promise<readonly string[]>;
}

/** Short programs need half the CPU time with these. */
const quickJvm = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC'];

export const languages: readonly Language[] = [
  {
    name: 'TypeScript',
    build: async () => [process.execPath, join(import.meta.dirname, 'typescript-driver.js')],
  },
  {
    name: 'Python',
    async build(folder) {
      const project = join(repositoryRoot, 'client/python');
      const python = process.env['CONFORMANCE_PYTHON'] ?? (await installPython(folder));
      return ['env', `PYTHONPATH=${project}`, python, join(project, 'tests/conformance_driver.py')];
    },
  },
  {
    name: 'Java',
    async build(folder) {
      const classPath = process.env['CONFORMANCE_CLASSPATH'] ?? (await compileJava(folder));
      return ['java', ...quickJvm, '-cp', classPath, 'dev.tuplet.conformance.Driver'];
    },
  },
];

/** The languages in CONFORMANCE_LANGUAGES, such as `python,java`. Default: all. */
export function chosenLanguages(): readonly Language[] {
  const names = process.env['CONFORMANCE_LANGUAGES']?.split(',');
  if (names === undefined) return languages;
  return names.map((name) => {
    const language = languages.find((each) => each.name.toLowerCase() === name);
    if (language === undefined) throw new Error(`CONFORMANCE_LANGUAGES: unknown name "${name}"`);
    return language;
  });
}

/** Returns the interpreter of a new virtual environment. */
async function installPython(folder: string): Promise<string> {
  const python = join(folder, 'venv/bin/python');
  await execute('python3', ['-m', 'venv', '--without-pip', join(folder, 'venv')]);
  const install = ['install', '--quiet', '--no-compile', 'grpcio', 'protobuf'];
  await execute('python3', ['-m', 'pip', '--python', python, ...install]);
  return python;
}

/** Returns the class path. */
async function compileJava(folder: string): Promise<string> {
  const project = join(repositoryRoot, 'client/java/client');
  const jars = join(folder, 'jars');
  const goals = ['test-compile', 'dependency:build-classpath', `-Dmdep.outputFile=${jars}`];
  const options = `MAVEN_OPTS=${process.env['MAVEN_OPTS'] ?? ''} ${quickJvm.join(' ')}`;
  await execute('env', [options, 'mvn', '-B', '-q', '-f', project, ...goals]);
  const classes = ['classes', 'test-classes'].map((name) => join(project, 'target', name));
  return [...classes, readFileSync(jars, 'utf8')].join(delimiter);
}

async function execute(file: string, args: readonly string[]): Promise<void> {
  // Maven prints its errors to stdout.
  await promisify(execFile)(file, args).catch((error: Error & { stdout: string }) => {
    throw new Error(`${error.message}\n${error.stdout}`);
  });
}
