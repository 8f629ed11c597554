// The gate: runs the checks and tests of `npm test`, `npm run ready`, `npm run test:cluster`,
// `npm run test:long` and `npm run models`, after the set-up.
//
// Every stage runs even if an earlier one failed. Arguments are file filters for vitest and skip
// the other stages (`npm test -- runners/ledger`). `npm test` gives failed tests with real VMs a
// second try and names those that then pass; `npm run ready` runs nothing twice. The summary lists
// durations, the reasons for skips and all failures, and ends with `N passed, N failed, N skipped`.
// With --json, one JSON object follows that.
import { spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { functionArguments, releaseWords } from '../../native/release.mjs';
import { cargoCauses, excerpt, fileCause } from './gate-causes.mjs';
import { parts } from './integrations.mjs';
import { cache, root } from './paths.mjs';
import { findProgram } from './process.mjs';

const native = join(root, 'native');
/** Its own, because a release runs several gates at once. */
const reports = mkdtempSync(join(tmpdir(), 'novacron-reports-'));
/** Slowest tests that are listed. */
const slowestCount = 10;
/** More failed files than this indicate a real fault, and none is run again. */
const secondTriesMax = 4;
/** End-to-end files that start no VM, and so get no second try. */
const withoutVms = /\/(lab-network|gossip)\.test\.ts$/;
/** The line that a test prints when something it needs is missing. */
const skipPattern = /\b(?:skipped:|are skipped|is skipped)/i;

/** Projects that run in a network namespace with no route out: SDKs and servers may call home. */
const isolatedProjects = ['e2e', 'long-isolated'];
const isolated = ['unshare', '--net', 'sh', '-c', 'ip link set lo up && exec "$@"', '-'];

const run = (command, args, cwd = root) => new Promise((done) => {
  const child = spawn(command, args, {
    cwd, stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, FORCE_COLOR: '0', NO_COLOR: '1' },
  });
  let text = '';
  const take = (chunk) => {
    text += chunk;
    process.stdout.write(chunk);
  };
  child.stdout.on('data', take);
  child.stderr.on('data', take);
  child.on('error', (error) => done({ code: 1, text: `${text}\n${error.message}` }));
  child.on('close', (code) => done({ code: code ?? 1, text }));
});

const check = async (command, args, cwd = root) => {
  const { code } = await run(command, args, cwd);
  const failed = code === 0 ? 0 : 1;
  const failures = failed === 0 ? [] : [[command, ...args].join(' ')];
  return { passed: 1 - failed, failed, skipped: 0, tests: [], reasons: [], failures };
};

const checkPython = (program, args) =>
  check(join(cache, 'python-lint/bin', program), args, join(root, 'training'));

/** Runs the failed files again, and lists the tests that then pass as `unsteady`. */
const withSecondTry = async (first, runAgain) => {
  const { broken } = first;
  if (first.failed === 0 || broken.length === 0 || broken.length > secondTriesMax) return first;
  if (broken.some((file) => withoutVms.test(file))) return first;
  console.log(`\n── second try: ${broken.join(', ')}`);
  const second = await runAgain(broken);
  const failed = Math.min(second.failed, first.failed);
  const repaired = first.failed - failed;
  return {
    ...first, failed, passed: first.passed + repaired, failures: second.failures,
    causes: { ...first.causes, ...second.causes },
    unsteady: repaired > 0 ? first.failures.filter((name) => !second.failures.includes(name)) : [],
  };
};

const reasonsIn = (text) =>
  text.split('\n').filter((line) => skipPattern.test(line)).map((line) => line.trim());

const cargoTests = async () => {
  // A test that skips itself passes, and says so only in its output.
  const args = ['test', ...releaseWords, '--workspace', '--no-fail-fast', '--', '--show-output'];
  const { code, text } = await run('cargo', args, native);
  const sum = (pattern) =>
    [...text.matchAll(pattern)].reduce((total, [, count]) => total + Number(count), 0);
  const failed = sum(/(\d+) failed;/g);
  const ignored = [...text.matchAll(/^test (\S+) \.\.\. ignored, (.*)$/gm)]
    .map(([, name, reason]) => `skipped: ${name}: ${reason}`);
  return {
    passed: sum(/test result: .* (\d+) passed;/g), skipped: sum(/(\d+) ignored;/g),
    // A crate that does not compile reports no failed test.
    failed: code !== 0 && failed === 0 ? 1 : failed, tests: [],
    reasons: [...reasonsIn(text), ...ignored], causes: cargoCauses(text),
    failures: [...text.matchAll(/^test (.+) \.\.\. FAILED$/gm)].map(([, name]) => name),
  };
};

const vitest = async (project, filters) => {
  const file = join(reports, `${project}.json`);
  rmSync(file, { force: true });
  const [command, ...args] = [
    ...(isolatedProjects.includes(project) ? isolated : []),
    'vitest', 'run', '--project', project, '--passWithNoTests', '--reporter=default',
    '--reporter=json', `--outputFile.json=${file}`, ...filters,
  ];
  const { code, text } = await run(command, args);
  if (!existsSync(file)) {
    const failures = [`${project}: vitest ended without a report`];
    return { passed: 0, failed: 1, skipped: 0, tests: [], reasons: [], broken: [], failures };
  }
  const report = JSON.parse(readFileSync(file, 'utf8'));
  // These did not load, or a hook failed.
  const brokenFiles = report.testResults.filter(({ status, assertionResults: all }) =>
    status === 'failed' && all.every((one) => one.status !== 'failed'))
    .map((one) => one.name.slice(root.length + 1));
  const failed = report.numFailedTests + brokenFiles.length;
  const tests = report.testResults.flatMap((one) => one.assertionResults.map((result) => ({
    name: `${one.name.slice(root.length + 1)}: ${result.fullName}`, ms: result.duration ?? 0,
    failed: result.status === 'failed', cause: result.failureMessages?.[0],
    skipped: result.status === 'pending' || result.status === 'skipped' || result.status === 'todo',
  })));
  const causes = [...brokenFiles.map((name) => [name, fileCause(text, name)]),
    ...tests.filter((test) => test.failed).map((test) => [test.name, test.cause])];
  const skippedNames = tests.filter((test) => test.skipped).map((test) => `skipped: ${test.name}`);
  return {
    passed: report.numPassedTests, failed: code !== 0 && failed === 0 ? 1 : failed,
    skipped: report.numPendingTests + report.numTodoTests, tests,
    reasons: [...reasonsIn(text), ...skippedNames],
    passedFiles: report.testResults.filter(({ status, assertionResults: all }) =>
      status === 'passed' && all.length > 0 && all.every((one) => one.status === 'passed'))
      .map((one) => one.name.slice(root.length + 1)),
    broken: report.testResults.filter((one) => one.status === 'failed')
      .map((one) => one.name.slice(root.length + 1)),
    failures: causes.map(([name]) => name), causes: Object.fromEntries(causes),
  };
};

/** Generated files must equal what their generators produce now. */
const generatedFiles = async () => {
  const pages = await check('node', ['infra/docs/generate.mjs', '--check']);
  const addon = await check('node', ['native/build.mjs', '--check']);
  return {
    ...pages, passed: pages.passed + addon.passed, failed: pages.failed + addon.failed,
    failures: [...pages.failures, ...addon.failures],
  };
};

/** Generating is part of this stage, so that a generator's failure stops no other test. */
const integrations = async () => {
  const all = Object.entries(parts).filter(([, { checks }]) => checks.length > 0);
  const absent = all.filter(([, { needs }]) => needs && !findProgram(needs));
  const present = all.filter((part) => !absent.includes(part));
  const results = [await check('node',
    ['infra/bootstrap/main.mjs', '--then', 'sdk', ...present.map(([name]) => name)])];
  await Promise.all(present.map(async ([, { checks }]) => {
    for (const [folder, command, ...args] of checks) {
      results.push(await check(command, args, join(root, folder)));
    }
  }));
  const failures = results.flatMap((result) => result.failures);
  return {
    passed: results.length - failures.length, failed: failures.length, skipped: absent.length,
    reasons: absent.map(([name, { needs }]) => `skipped: the ${name} checks need ${needs}`),
    tests: [], failures,
  };
};

const stagesFor = (gate, filters) => {
  if (gate === 'cluster') return [['production profile', () => vitest('cluster', filters)]];
  if (gate === 'long') {
    return [['long tests', () => vitest('long', filters)],
      ['isolated long tests', () => vitest('long-isolated', filters)]];
  }
  if (gate === 'models') return [['models and traces', () => vitest('models', filters)]];
  const endToEnd = async () => {
    const first = await vitest('e2e', filters);
    return gate === 'ready' ? first : withSecondTry(first, (broken) => vitest('e2e', broken));
  };
  const tests = [
    ['unit tests', () => vitest('unit', filters)],
    ['workflow tests', () => vitest('workflows', filters)],
    ['end-to-end tests', endToEnd],
  ];
  if (filters.length > 0) return tests;
  return [
    ['types', () => check('tsc', ['-b'])],
    ['lint', () => check('oxlint', ['--type-aware', '.'])],
    ['Python lint', () => checkPython('ruff', ['check', '.'])],
    ['Python types', () => checkPython('mypy', ['.'])],
    ['generated files', generatedFiles],
    ['Rust lint', () => check('cargo', [
      'clippy', ...releaseWords, '--workspace', '--all-targets', '--quiet', '--', '-D', 'warnings',
    ], native)],
    // Unlike `cargo clippy`, this uses the wasmtime that the set-up has compiled.
    ['function sandbox lint', () => check('env', [
      'RUSTC_WORKSPACE_WRAPPER=clippy-driver', 'cargo', 'rustc', ...functionArguments, '--quiet',
      '--', '-D', 'warnings',
    ])],
    ['SDKs and integrations', integrations],
    ['Rust tests', cargoTests],
    ...tests,
  ];
};

const seconds = (ms) => `${(ms / 1000).toFixed(1).padStart(7)} s`;

const summarise = (results) => {
  const total = { passed: 0, failed: 0, skipped: 0 };
  console.log('\nWhat took how long:');
  for (const { name, ms, result } of results) {
    for (const key of Object.keys(total)) total[key] += result[key];
    const { passed, failed, skipped } = result;
    console.log(`${seconds(ms)}  ${name}: ${passed} passed, ${failed} failed, ${skipped} skipped`);
  }
  const slowest = results.flatMap(({ result }) => result.tests).sort((a, b) => b.ms - a.ms);
  console.log('Slowest tests:');
  for (const { ms, name } of slowest.slice(0, slowestCount)) {
    console.log(`${seconds(ms)}  ${name}`);
  }
  const reasons = new Set(results.flatMap(({ result }) => result.reasons));
  if (reasons.size > 0) console.log(`Skips and their reasons:\n  ${[...reasons].join('\n  ')}`);
  const causes = Object.assign({}, ...results.map(({ result }) => result.causes));
  const withCauses = (names) =>
    names.flatMap((name) => [`  ${name}`, ...excerpt(causes[name] ?? '')]).join('\n');
  const unsteady = results.flatMap(({ result }) => result.unsteady ?? []);
  if (unsteady.length > 0) {
    const names = withCauses(unsteady);
    console.log(`Failed, then passed on the second try (each is a defect to fix):\n${names}`);
  }
  const failures = results.flatMap(({ result }) => result.failures);
  if (failures.length > 0) console.log(`Failed:\n${withCauses(failures)}`);
  console.log(`\n${total.passed} passed, ${total.failed} failed, ${total.skipped} skipped`);
  const passedFiles = results.flatMap(({ result }) => result.passedFiles ?? []).sort();
  return { kind: 'summary', ...total, failures, unsteady, skips: [...reasons], passedFiles };
};

const main = async () => {
  const [gate, ...filters] = process.argv.slice(2).filter((word) => word !== '--json');
  const results = [];
  for (const [name, stage] of stagesFor(gate, filters)) {
    console.log(`\n── ${name}`);
    const started = Date.now();
    results.push({ name, result: await stage(), ms: Date.now() - started });
  }
  rmSync(reports, { recursive: true });
  const summary = summarise(results);
  if (process.argv.includes('--json')) console.log(JSON.stringify(summary));
  process.exitCode = summary.failed === 0 && summary.passed > 0 ? 0 : 1;
};

await main();
