/** What a release runs. A step is the unit that is resumed, so long work is cut into many. */
import { globSync } from 'node:fs';
import { victims } from '../../lab/faults/cells.ts';
import { filesWithLongCases } from './long-cases.ts';
import type { Line } from './record.ts';

export interface Step {
  /** Its group, and after a slash what tells it from the others there. */
  readonly name: string;
  /** An npm script and its arguments. `SEED` is fresh each time, and `OUT` is the step's folder. */
  readonly command: string;
  /** The only `.test.ts` files that it loads; without this, any. */
  readonly testFiles?: readonly string[];
  /** Whether its verdict holds beside another step. */
  readonly sharesMachine?: boolean;
  /** Returns why its output falls short, although the command has succeeded. */
  readonly shortfall?: (lines: readonly Line[]) => string | null;
}

const migrationCountMin = 500;
const runsPerVictim = Math.ceil(migrationCountMin / victims.length);
const languages = ['typescript', 'rust'];
const kept = '--seed SEED --out OUT/results.jsonl --logs OUT/violations';

/** Asks for more runs than it needs, because some miss the phase or the victim of their fault. */
const campaign = (name: string, countMin: number, options: string): Step => ({
  name: `faults/${name}`, command: `faults ${options} --runs ${Math.ceil(countMin * 1.3)} ${kept}`,
  shortfall(lines) {
    if (lines.some(({ outcome }) => outcome === 'lab-failed')) return 'the lab failed in a run';
    const count = lines.filter(({ fault = '-', outcome, took }) =>
      fault !== '-' && outcome !== 'not-reached' && took !== false).length;
    return count >= countMin ? null : `only ${count} of ${countMin} runs had their fault`;
  },
});

const soak = (load: string): Step => ({
  name: `soak/${load}`, command: `soak --load ${load} --minutes 120 ${kept}`,
  shortfall: (lines) => (lines.at(-1)?.['verdict'] === 'passed' ? null : 'growth was not judged'),
});

const migrations = 'migrate --runs 9 --engines direct,qemu-multifd,libvirt-tls';

/** By name, with the arguments of those that do not run with their defaults. */
const benchmarks: Readonly<Record<string, string>> = {
  ...Object.fromEntries([
    'api', 'apply', 'choice', 'cloud-types', 'codec', 'disk', 'edge', 'engine', 'evacuate',
    'forecast', 'gate', 'guest', 'health', 'libvirt-backup', 'link', 'placement', 'rdma',
    'reads', 'replication', 'repository', 'return', 'scale', 'sites', 'wave',
  ].map((name) => [name, name])),
  'cloud': 'cloud --sizes 1GiB --updates 2',
  'encryption': 'encryption --runs 3 --used 128MiB',
  'firewall': 'firewall --runs 40 --mebibytes 32',
  'group': 'group --dir /var/tmp',
  'migrate-1GiB': `${migrations} --memory 1GiB --data 410MiB`,
  'migrate-4GiB': `${migrations} --memory 4GiB --data 1638MiB`,
  'size-disk': 'size --disk 1GiB,2TiB --memory 192MiB --data 0 --dirty-rate 1MB/s --rate 12.5MB/s '
    + '--rtt 50 --runs 3 --watch 1',
  'size-memory': 'size --memory 6.4GiB,64GiB --runs 2',
  'upgrade': 'upgrade --rate 12.5MB/s',
};

/** A benchmark reports it among its figures, and still exits with 0. */
const benchShortfall = (lines: readonly Line[]): string | null =>
  lines.map(({ shortfall }) => shortfall).find((said) => typeof said === 'string') ?? null;

const scriptOfFolder: Readonly<Record<string, string>> =
  { cluster: 'test:cluster', models: 'models' };

export const stepOfTest = (file: string): string => file.replaceAll(/^test\/|\.test\.ts$/g, '');

/** These judge deadlines, rates or shares of the CPU, or occupy the whole machine. */
const testsThatRunAlone = [
  'apparmor', 'bench-peers', 'cpu-share', 'direct-io', 'evacuation', 'failover', 'forecast',
  'gossip-distance', 'host-failover', 'huge-pages', 'incidents/demo', 'lambda', 'layouts',
  'link-use', 'lost-connections', 'machines-kvm', 'machines-upgrade-manual', 'migration-series',
  'models', 'models/ledger', 'models/recovery', 'models/sites', 'move-eta', 'resume',
  'rust-ignored', 'scale', 'serverless-control', 'site-faults', 'site-lost', 'site-move',
  'throttle',
];
/** It runs unit tests against its mutants. */
const testOfTests = 'test/long/code-mutants.test.ts';

/** One for each file that the gate leaves out, or runs without its long cases. */
function testSteps(root: string): Step[] {
  const whole = globSync('test/{cluster,long,models}/**/*.test.ts', { cwd: root }).sort();
  return [...filesWithLongCases(root), ...whole].map((file) => ({
    name: stepOfTest(file),
    command: `${scriptOfFolder[file.split('/')[1]!] ?? 'test:long'} ${file}`,
    sharesMachine: !testsThatRunAlone.some((name) => file.endsWith(`/${name}.test.ts`)),
    ...file !== testOfTests && { testFiles: [file] },
  }));
}

const randomisedSteps: readonly Step[] = [
  ...Object.entries({ pbft: 200, raft: 50, ledger: 100, gossip: 3 }).map(([engine, seeds]) =>
    ({ name: `sim/${engine}`, command: `sim --engine ${engine} --seeds ${seeds} --seed SEED` })),
  { name: 'sim/attacks', command: 'attack --seeds 10 --calm-minutes 30 --seed SEED' },
  { name: 'sim/histories', command: 'histories --runs 20 --seed SEED --show OUT' },
  ...languages.map((one) => ({
    name: `fuzz/${one}`,
    command: `fuzz --language ${one} --minutes 30 --seed SEED --out OUT/results.jsonl`,
  })),
  ...victims.map((victim) => campaign(victim, runsPerVictim, `--victim ${victim}`)),
  campaign('ledger-group', runsPerVictim, '--victim ledger --ledger-members 3'),
  { name: 'faults/link', command: `faults link --total 100 ${kept}` },
  // Its four sites saturate two cores, and starve the guest of any other campaign.
  { ...campaign('sites', 25, 'sites'), sharesMachine: false },
  ...Array.from({ length: 10 }, (_, at) => campaign(`recovery-${at + 1}`, 10, 'recovery')),
];

const measurements: readonly Step[] = [
  soak('migrations'), soak('mixed'),
  ...Object.entries(benchmarks).map(([name, words]) =>
    ({ name: `bench/${name}`, command: `bench ${words}`, shortfall: benchShortfall })),
  { name: 'package', command: 'package' },
];

export const releaseSteps = (root: string): Step[] => [
  { name: 'gate', command: 'ready' },
  ...testSteps(root),
  ...languages.map((one) => ({ name: `coverage/${one}`, command: `coverage ${one}` })),
  ...randomisedSteps.map((step) => ({ sharesMachine: true, ...step, testFiles: [] })),
  ...measurements.map((step) => ({ ...step, testFiles: [] })),
];
