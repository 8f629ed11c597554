/**
 * Every seeded mistake of code-mutants.ts has to be found by the tests that it names, run over a copy
 * of the sources in .cache/mutants, where cargo keeps what it has compiled for the next time. Says
 * which test found it, and after how long.
 */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { cp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { cacheDirectory, installationRoot } from '../../lib/installation.ts';
import { codeMutants } from './code-mutants.ts';

const place = join(cacheDirectory, 'mutants');
const tree = join(place, 'tree');
const notCopied = ['.cache', '.git', 'build', 'docs', 'node_modules'];
const lines: string[] = [];

const run = (program: string, words: readonly string[], cwd: string): Promise<string> =>
  new Promise((resolve) => {
    const env = { ...process.env, CARGO_TARGET_DIR: join(place, 'target') };
    execFile(program, words, { cwd, env, maxBuffer: 1 << 26 },
      (_error, stdout, stderr) => resolve(`${stdout}\n${stderr}`));
  });

/** Names of failed tests; throws when none ran: code that does not compile shows nothing. */
async function failedIn(which: string): Promise<readonly string[]> {
  if (which.startsWith('-p ')) {
    const said = await run('cargo', [
      'test', '--release', '--target', 'host-tuple', ...which.split(' ')], join(tree, 'native'));
    if (!/^test result: .* [1-9]\d* (?:passed|failed)/m.test(said)) throw new Error(said.slice(-3_000));
    return [...said.matchAll(/^test (\S+) \.\.\. FAILED$/gm)].map(([, name]) => name!);
  }
  const report = join(place, 'report.json');
  await rm(report, { force: true });
  const said = await run('vitest', [
    'run', '--project', 'unit', which, '--reporter=json', `--outputFile=${report}`], tree);
  const results = existsSync(report) ? JSON.parse(await readFile(report, 'utf8')) as Report : null;
  const tests = results?.testResults.flatMap(({ assertionResults }) => assertionResults) ?? [];
  if (tests.length === 0) throw new Error(said.slice(-3_000));
  return tests.filter(({ status }) => status === 'failed').map(({ fullName }) => fullName);
}
interface Report {
  readonly testResults: readonly {
    readonly assertionResults: readonly { readonly status: string; readonly fullName: string }[];
  }[];
}

beforeAll(async () => {
  await rm(tree, { recursive: true, force: true });
  for (const name of await readdir(installationRoot)) {
    if (notCopied.includes(name)) continue;
    // With their times, or cargo would compile all of it each time.
    await cp(join(installationRoot, name), join(tree, name), {
      recursive: true, preserveTimestamps: true,
      filter: (path) => path !== join(installationRoot, 'native/target') });
  }
});
afterAll(async () => {
  await rm(tree, { recursive: true, force: true });
  console.log(lines.join('\n'));
});

for (const which of new Set(codeMutants.map((mutant) => mutant.test))) {
  test(`without a mistake ${which} passes`, async () => {
    expect(await failedIn(which)).toEqual([]);
  });
}

for (const { name, file, find, replace, test: which } of codeMutants) {
  test(`it is found when ${name}`, async () => {
    const path = join(tree, file);
    const text = await readFile(path, 'utf8');
    expect(text.split(find), `places for it in ${file}`).toHaveLength(2);
    await writeFile(path, text.replace(find, () => replace));
    try {
      const beganMs = performance.now();
      const [first] = await failedIn(which);
      const seconds = ((performance.now() - beganMs) / 1000).toFixed(1).padStart(6);
      lines.push(`${seconds} s  ${name}: ${first}`);
      expect(first, 'the mistake is not found').toBeDefined();
    } finally {
      await writeFile(path, text);
    }
  });
}
