/** The runner, with real npm scripts in a small git repository. */
import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { installationRoot } from '../../lib/installation.ts';
import { problemOf } from './output.ts';
import { stepsThatRun, withStatuses } from './pages.ts';
import { explainFailure, readFeaturePages } from './record-changes.ts';
import { isProven, stateOf } from './record.ts';
import { recordNow, runRelease, type ReleaseRun } from './run.ts';
import { sourceDigests } from './source.ts';
import { releaseSteps, type Step } from './steps.ts';

vi.setConfig({ testTimeout: 120_000 });
let root: string;
const write = (file: string, text: string) => {
  mkdirSync(dirname(join(root, file)), { recursive: true });
  writeFileSync(join(root, file), text);
};
const read = (file: string) => readFileSync(join(root, file), 'utf8');

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'novacron-release-'));
  write('docs/features/migration.md', '| f | Works | `npm run fuzz` |');
  write('.gitignore', 'build\n');
  write('package.json', JSON.stringify({ scripts: { check: 'exec sh check.sh' } }));
  write('check.sh', `echo $1 >>build/ran; mkdir "$NOVACRON_LOGS"
    case $1 in
      flaky) [ -e build/warm ] || { touch build/warm; echo why >&2; echo '{"failures":["a | b"]}'; exit 1; };;
      hang) echo $$ >build/pid; exec sleep 600;;
      violate) echo '{"violations":["2 copies ran at once"]}'; touch build/seen; exec sleep 600;;
      edit) touch new.ts;;
      silent) exit;;
      pair/*) until [ $(grep -c pair build/ran) = 2 ]; do sleep 0.05; done; echo ended >>build/ran;;
      coverage/*) echo '{"total":{"lineCount":8,"coveredCount":7}}'; exit;;
    esac
    echo '{"passedFiles":["lib/a.test.ts","test/e2e/b.test.ts"],"skips":[]}'`);
  execFileSync('sh', ['-c', 'git init -q && git add . && git -c user.name=t -c user.email=t@example.net -c commit.gpgsign=false commit -qm t'], { cwd: root });
});
afterEach(() => rmSync(root, { recursive: true }));

const step = (name: string): Step => ({ name, command: `check ${name}` });
const recordOf = (steps: Step[]) => recordNow({ root, listSteps: () => steps });
async function run(steps: Step[], more: Partial<ReleaseRun> = {}) {
  await runRelease({ root, listSteps: () => steps, only: [], again: false, jobCount: 1, untilMs: Infinity, stepMsMax: 600_000, signal: new AbortController().signal, tell() {}, async clearUp() {}, ...more });
  return recordOf(steps);
}

it('resumes, keeps results through a change of documents, and voids them by a change of code', async () => {
  const steps = [step('a/1'), step('ab')];
  expect(isProven(await run(steps, { only: ['a'] }))).toBe(false);
  write('README.md', 'new');
  write('docs/features/migration.md.0a1b.tmp', 'a page that is being written');
  expect(isProven(await run(steps))).toBe(true);
  expect(read('build/ran')).toBe('a/1\nab\n');
  const changes = [() => {}, () => write('docs/models/A.tla', ''), () => chmodSync(join(root, 'check.sh'), 0o755), () => rmSync(join(root, 'check.sh'))];
  expect(new Set(changes.map((change) => (change(), sourceDigests(root, []).source))).size).toBe(4);
  expect(stateOf(recordOf(steps), 'ab')).toBe('due');
  await expect(run(steps, { only: ['b'] })).rejects.toThrow('no step or group is named b');
});

it('voids by a changed test only the steps that load it, and repeats those last', async () => {
  const steps = [step('any'), { ...step('a'), testFiles: ['a.test.ts'] }, { ...step('b'), testFiles: ['b.test.ts'] }, step('new')];
  const states = () => steps.map(({ name }) => stateOf(recordOf(steps), name)).join(' ');
  await run(steps, { only: ['b', 'a', 'any'] });
  write('a.test.ts', 'changed');
  expect(states()).toBe('due due passed due');
  await run(steps, { only: ['a', 'new'] });
  expect(read('build/ran')).toBe('b\na\nany\nnew\na\n');
  write('test/support/helper.ts', 'changed');
  expect(states()).toBe('due due due due');
});

it('repeats the steps with the oldest results first, unless they are named one by one', async () => {
  const steps = ['g/a', 'g/b', 'g/c'].map(step);
  await run(steps, { only: ['g/c', 'g/a', 'g/b'] });
  write('changed.ts', '');
  await run(steps, { only: ['g/b', 'g'] });
  expect(read('build/ran')).toBe('g/c\ng/a\ng/b\ng/b\ng/c\ng/a\n');
});

it('proves no source that has gained a test during the run', async () => {
  const listSteps = () => [step('gate'), ...releaseSteps(root).filter(({ name }) => name === 'long/new')];
  await run([], { listSteps, tell: () => write('test/long/new.test.ts', '') });
  expect(read('build/ran')).toBe('gate\n');
  expect(read('docs/measurements/release.md')).toContain('is not proven');
});

it('begins no step once the code that defines it may have changed', async () => {
  await expect(run([step('a')], { tell: () => write('steps.ts', '') })).rejects.toThrow('changed before a began');
});

it.each([
  [[{ totalMs: 5 }, { shortfall: null }], null],
  [[{ shortfall: null }, { shortfall: 'a migration failed' }, { verified: 20 }], 'a migration failed'],
])('judges a benchmark that prints %j: %s', (lines, problem) => {
  expect(releaseSteps(installationRoot).find(({ name }) => name.startsWith('bench/'))!.shortfall!(lines)).toBe(problem);
});

it('relies on no file importing a test', () => {
  const { status, stdout } = spawnSync('git', ['grep', '-lP', String.raw`(from |import[ (])'[^']*\.test\.ts'`, '*.ts'], { cwd: installationRoot, encoding: 'utf8' });
  expect([status, stdout]).toEqual([1, '']);
});

it('runs steps side by side if they allow it, and records each', async () => {
  const pair = ['pair/1', 'pair/2'].map((name) => ({ ...step(name), sharesMachine: true }));
  expect(isProven(await run([step('alone'), ...pair], { jobCount: 3 }))).toBe(true);
  expect(read('build/ran')).toMatch(/ended\nended\nalone\n$/);
});

it('keeps the evidence of a failure, and takes no second try for its cause', async () => {
  const steps = [step('flaky')];
  await run(steps);
  expect(stateOf(await run(steps), 'flaky')).toBe('failed');
  const record = await run(steps, { again: true });
  expect([stateOf(record, 'flaky'), isProven(record)]).toEqual(['unexplained', false]);
  const { evidence } = record.failures[0]!;
  expect([read(`${evidence}/stderr.log`), existsSync(join(root, evidence, 'labs'))]).toEqual(['why\n', true]);
  expect(read('docs/measurements/release.md')).toContain('| a \\| b | Not known. |');
  await expect(explainFailure(root, 2, 'x')).rejects.toThrow('one of the 1');
  await explainFailure(root, 1, 'The cache was cold.');
  expect(isProven(recordOf(steps))).toBe(true);
});

it('says why a soak failed', () => {
  const summary = { violations: ['round 3: a backup failed'], grows: ['control 7: memoryBytes'] };
  expect(problemOf(step('soak'), 1, [summary])).toBe('round 3: a backup failed; control 7: memoryBytes grows');
  expect(problemOf(step('soak'), 1, [{ violations: 2 }])).toBe('it exited with 1');
});

it('ends an interrupted step and leaves it due, but fails one that hangs', async () => {
  const interrupt = new AbortController();
  const clearUp = vi.fn();
  const running = run([step('hang'), step('next')], { signal: interrupt.signal, clearUp });
  const pid = await vi.waitFor(() => read('build/pid').match(/\d+/)![0], 60_000);
  interrupt.abort();
  expect(await running).toMatchObject({ results: [], failures: [] });
  expect(clearUp).toHaveBeenCalledOnce();
  expect(existsSync(`/proc/${pid}/exe`)).toBe(false);
  expect((await run([step('hang')], { stepMsMax: 1 })).failures).toMatchObject([{ problem: 'it did not end in time' }]);
});

it('loses no violation to an interrupt', async () => {
  const interrupt = new AbortController();
  const running = run([step('violate')], { signal: interrupt.signal });
  await vi.waitFor(() => read('build/seen'), 60_000);
  interrupt.abort();
  expect((await running).failures).toMatchObject([{ problem: 'it had failed before it was interrupted' }]);
});

it('counts no success without a result, with too few faults, or of a changing source', async () => {
  const campaign = releaseSteps(installationRoot).find(({ name }) => name === 'faults/ledger')!;
  const steps = [step('silent'), { ...campaign, ...step('few') }, step('edit')];
  await expect(run(steps)).rejects.toThrow('the source changed while edit ran');
  rmSync(join(root, 'new.ts'));
  expect(steps.map(({ name }) => stateOf(recordOf(steps), name))).toEqual(['failed', 'failed', 'due']);
  const withLast = (last: object) => campaign.shortfall!([...Array(41).fill({ fault: 'oom' }), { fault: 'oom', ...last }]);
  expect([{}, { outcome: 'lab-failed' }].map(withLast)).toEqual([null, 'the lab failed in a run']);
  for (const last of [{ fault: '-' }, { took: false }, { outcome: 'not-reached' }]) expect(withLast(last)).toContain('only 41 of 42');
});

it('says that a feature works only if each of its tests has passed whole', async () => {
  const record = await run(['gate', 'e2e/b', 'fuzz'].map(step), { only: ['gate'] });
  expect(read('docs/features/migration.md')).toContain('Unproven');
  const statusOf = (cell: string, before = 'Works') => withStatuses(`| f | ${before} | ${cell} |`, record).split(' | ')[1];
  expect([statusOf('`lib/a.test.ts`, `native/a.rs`', 'Unproven'), statusOf('`lib/a.test.ts`', 'Partial')]).toEqual(['Works', 'Partial']);
  for (const cell of ['', '`lib/a.test.ts`, `lib/skipped.test.ts`', '`test/e2e/b.test.ts`', '`cargo test -- --ignored`']) expect(statusOf(cell), cell).toBe('Unproven');
});

it('counts a command only once its whole group has passed', async () => {
  const record = await run(['sim/a', 'faults/a', 'faults/b'].map(step), { only: ['sim', 'faults/a'] });
  const tests = ['npm run sim', 'npm run faults', 'npm run absent', 'native/a.rs'];
  expect(tests.filter((test) => withStatuses(`| f | Unproven | \`${test}\` |`, record).includes('Works'))).toEqual(['npm run sim']);
});

it('states the coverage on its page, and claims nothing about steps that are due', async () => {
  const steps = [step('coverage/rust'), step('a')];
  await run(steps, { only: ['a'] });
  expect(read('docs/measurements/release.md')).toMatch(/has not been measured[^]*not those that are due/);
  await run(steps);
  expect(read('docs/measurements/release.md')).toContain('| Rust | 8 | 87.5 % |');
});

it('runs every test that a feature names', () => {
  const steps = releaseSteps(installationRoot).map(({ name }) => name);
  const rows = [...readFeaturePages(installationRoot).values()].join('').match(/^\|(?! Feature \||-).*/gm)!;
  for (const row of rows) {
    const [, cell = ''] = /\| (?:Works|Unproven|Partial[^|]*) \| `([^|]+)` \|$/.exec(row) ?? [];
    for (const test of cell.split('`, `')) {
      expect(stepsThatRun(test, steps), row).not.toEqual([]);
      if (test.endsWith('.rs')) expect(readFileSync(join(installationRoot, test), 'utf8'), test).toMatch(/#\[test\]\s+fn /);
    }
  }
});

it('has steps of different names, whose scripts exist', () => {
  const steps = releaseSteps(installationRoot);
  const { scripts } = JSON.parse(readFileSync(join(installationRoot, 'package.json'), 'utf8'));
  expect(new Set(steps.map(({ name }) => name)).size).toBe(steps.length);
  expect(steps.filter(({ command }) => !(command.split(' ')[0]! in scripts))).toEqual([]);
});
