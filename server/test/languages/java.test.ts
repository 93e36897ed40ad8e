/**
 * The jars for Java, the programs of the guides, TLS and copies.
 * The tests of the library itself are in client/java.
 */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { codeBlocks } from '../code-blocks.ts';
import { burstsOf, checkBursts, startCounted } from '../entries/bursts.ts';
import { Example } from '../example.ts';
import { repositoryRoot } from '../repository.ts';
import { checkShop } from './shop.ts';
import { checkCopy, checkFolder, checkRestarts, startServer } from './squares.ts';

const project = join(repositoryRoot, 'client', 'java');
const pom = readFileSync(join(repositoryRoot, 'client/java/pom.xml'), 'utf8');
const version = /<revision>(.+)</.exec(pom)?.[1];
const readme = readFileSync(join(project, 'README.md'), 'utf8');
const blocks = codeBlocks('client/java/README.md', readme);
const guide = 'docs/reference/from-hazelcast.md';
/** The blocks of the guide that are one program together. */
const continued = codeBlocks(guide, readFileSync(join(repositoryRoot, guide), 'utf8'))
  .filter(({ tags }) => tags.includes('continued'))
  .map(({ code }) => code)
  .join('');
/** Short programs need half the CPU time with these. */
const quick = [
  '-XX:TieredStopAtLevel=1',
  '-XX:CompileThresholdScaling=5',
  '-XX:+UseSerialGC',
  '-Xmn64m',
  '-XX:-UsePerfData',
];

/** For Maven and javac, which load thousands of classes that are not under test. */
const tools = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmn256m', '-Xverify:none'];

const compiled = mkdtempSync(join(tmpdir(), 'tuplet-java-'));
test.after.always(() => rmSync(compiled, { recursive: true }));
/** Classes that one JVM has loaded and verified. With them, the next ones start in half the time. */
const archive = join(compiled, 'classes.jsa');
const built = build();

/** Builds the jars, and compiles the programs of the tests and of the documentation. */
async function build(): Promise<void> {
  const classPaths = ['dependency:build-classpath', '-Dmdep.outputFile=target/classpath'];
  await execute('mvn', ['-B', '-q', '-f', project, 'package', '-DskipTests', ...classPaths]);
  const programs = ['languages/SquareWorker.java', 'entries/Bursts.java'];
  const sources = programs.map((path) => join(repositoryRoot, 'server/test', path));
  for (const { language, tags, code } of blocks) {
    if (language !== 'java' || tags.length === 0) continue;
    const file = join(compiled, `${classOf(code)}.java`);
    writeFileSync(file, code.replace('"tuplet://localhost:7447"', ''));
    sources.push(file);
  }
  const fromGuide = join(compiled, 'Guide.java');
  writeFileSync(
    fromGuide,
    `import dev.tuplet.*; import java.util.*; import java.util.concurrent.*;
    class Guide { public static void main(String[] args) throws Exception {\n${continued}} }`,
  );
  sources.push(fromGuide, join(project, 'examples', 'Shop.java'));
  const options = [...tools.map((each) => `-J${each}`), '-proc:none', '-encoding', 'UTF-8'];
  await execute('javac', [...options, '-d', compiled, '-cp', classPath('spring'), ...sources]);
}

async function execute(file: string, args: readonly string[]): Promise<void> {
  const { MAVEN_OPTS: own = '' } = process.env;
  const env = { ...process.env, MAVEN_OPTS: [own, ...tools].join(' ') };
  await promisify(execFile)(file, args, { env }).catch((error: Error & { stdout: string }) => {
    throw new Error(`${error.message}\n${error.stdout}`);
  });
}

function classOf(code: string): string {
  return /public class (\w+)/.exec(code)?.[1] ?? '';
}

const artifacts = { client: 'tuplet-client', spring: 'tuplet-spring-boot-starter' };

/** The jar of a module, and what it depends on. */
function jarsOf(module: keyof typeof artifacts): string {
  const target = join(project, module, 'target');
  const jar = join(target, `${artifacts[module]}-${version}.jar`);
  return [jar, readFileSync(join(target, 'classpath'), 'utf8')].join(delimiter);
}

/** These jars, and the programs. An archive needs the jars first, and cannot be made with a folder. */
function classPath(module: keyof typeof artifacts): string {
  return [jarsOf(module), compiled].join(delimiter);
}

function java(...args: readonly string[]): string[] {
  return ['java', ...jvmOptions(), '-cp', classPath('client'), ...args];
}

function jvmOptions(): string[] {
  return existsSync(archive) ? [...quick, `-XX:SharedArchiveFile=${archive}`] : quick;
}

/** Runs a program to its end, and returns what it has printed. */
async function outputOf(t: ExecutionContext, command: string[], url: string): Promise<string> {
  const program = await Example.run(t, command, { TUPLET_SERVER: url });
  t.is(await program.end(), 0, program.lines.join('\n'));
  return `${program.lines.join('\n')}\n`;
}

// A JVM that starts needs a whole core. Many at once would starve each other, and other tests.
test.serial(
  'one command builds jars, sources, Javadoc and POMs with the version of the other packages',
  async (t) => {
    await built;
    for (const [module, artifact] of Object.entries(artifacts)) {
      const base = join(project, module, 'target', `${artifact}-${version}`);
      t.true(readFileSync(`${base}-sources.jar`).includes('Worker.java'));
      t.true(readFileSync(`${base}-javadoc.jar`).includes('Worker.html'));
      t.notRegex(readFileSync(`${base}.pom`, 'utf8'), /\$\{|<parent>/);
    }
    t.deepEqual(
      new Set(readme.match(/(?<=[">])\d+\.\d+\.\d[\w.-]*(?="|<\/version)/g)),
      new Set([version]),
    );
  },
);

test.serial('the programs in Java and Clojure print what their page shows', async (t) => {
  await built;
  const url = await startServer(t);
  const shown = blocks.filter(({ tags }) => tags.includes('run'));
  t.true(shown.length > 3);
  // The program in Clojure loads the most classes. It is the last on the page, and runs first, so that
  // it leaves the archive and the compiled namespace for all later programs.
  const archiving = [`-XX:ArchiveClassesAtExit=${archive}`, '-Xlog:disable'];
  const compile = `(binding [*compile-path* ${JSON.stringify(compiled)}] (compile 'tuplet.core) nil)`;
  for (const { language, code, output } of shown.reverse()) {
    const program = `(do ${code.replace('"tuplet://localhost:7447"', '')})`;
    const clojure = [...archiving, 'clojure.main', '-e', compile, '-e', program];
    const command =
      language === 'java'
        ? java(classOf(code))
        : ['java', ...quick, '-cp', jarsOf('client'), ...clojure];
    t.is(await outputOf(t, command, url), output ?? '');
  }
});

test.serial('the code for users of Hazelcast prints what its comments say', async (t) => {
  await built;
  const expected = continued.match(/(?<=\/\/ prints ).*\n/g)?.join('');
  t.is(await outputOf(t, java('Guide'), await startServer(t)), expected ?? '');
});

test.serial(
  'the shop in Java and Clojure scales, and its books are right after each part was killed',
  async (t) => {
    await built;
    await checkShop(t, {
      first: java('clojure.main', join(project, 'examples', 'shop.clj')),
      second: java('Shop'),
      options: [...jvmOptions(), '-Dclojure.spec.skip-macros=true'],
    });
  },
);

test('Java programs with TLS and a token continue when their server has restarted, and do nothing twice', async (t) => {
  await built;
  await checkRestarts(t, (url, jobs) => java('SquareWorker', url, jobs));
});

test.serial('in Java, the steps of a copy have the keys of its original [3.38]', async (t) => {
  await built;
  await checkCopy(t, (url) => java('SquareWorker', url, '0'));
});

test.serial('a Java worker connects to a folder', async (t) => {
  await built;
  await checkFolder(t, (url, jobs) => java('SquareWorker', url, jobs));
});

test.serial('64 calls from Java need at most 4 entries', async (t) => {
  await built;
  const server = await startCounted(t);
  await checkBursts(t, server, burstsOf(t, java('Bursts', server.url)));
});
