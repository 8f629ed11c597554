/** Options of the demo, read and checked. */
import { Command, InvalidArgumentError, Option } from 'commander';
import { cloudProviders } from '../../contracts/cloud/config.ts';
import type { CloudProvider } from '../../contracts/cloud/config.ts';
import { limits } from '../../contracts/limits.ts';
import { mib } from '../../contracts/units.ts';
import { finiteOrNull, milliseconds, rate, size } from '../bench/options.ts';
import { debianSystemBytes } from '../debian-guest/spec.ts';
import { scenarios } from '../scenarios/index.ts';
import type { DemoOptions } from '../scenarios/scenario.ts';

const wholeMebibytes = (least: number) => (text: string): number => {
  const bytes = size(text);
  if (bytes % mib !== 0 || bytes < least) {
    throw new InvalidArgumentError(`Use a whole number of MiB, at least ${least / mib}.`);
  }
  return bytes;
};

function route(text: string): CloudProvider[] {
  return text.split(',').map((word, index, words) => {
    const provider = cloudProviders.find((known) => known === word && word !== words[index - 1]);
    if (provider !== undefined) return provider;
    throw new InvalidArgumentError(`Use a list such as ${cloudProviders.join(',')}.`);
  });
}

/** Reads the command line (without node and script); throws commander's errors, exits on --help. */
export function readDemoOptions(argv: readonly string[]): DemoOptions {
  const program = new Command('demo')
    .description('Live-migrates a VM that runs Redis between two lab hosts on this machine.')
    .addOption(new Option('--scenario <name>', 'what to show')
      .choices(['migration', ...Object.keys(scenarios)]).default('migration'))
    .addOption(new Option('--guest <name>', 'small boots a kernel and Redis in seconds; debian is '
      + 'a full system with cloud-init and SSH, built on first use')
      .choices(['small', 'debian']).default('small'))
    .addOption(new Option('--memory <size>', 'memory of the VM')
      .argParser(wholeMebibytes(128 * mib)).default(512 * mib, '512MiB'))
    .option('--vcpus <n>', 'number of vCPUs', (text) => {
      const value = Number(text);
      if (!Number.isInteger(value) || value < 1 || value > limits.vcpuCountMax) {
        throw new InvalidArgumentError(`Use a number from 1 to ${limits.vcpuCountMax}.`);
      }
      return value;
    }, 1)
    .addOption(new Option('--dirty-rate <rate>', 'how fast the guest rewrites its memory, or max')
      .argParser(rate).default(20_000_000, '20MB/s'))
    .addOption(new Option('--working-set <size>', 'how much of its memory the guest rewrites')
      .argParser(size).default(64 * mib, '64MiB'))
    .option('--disk <size>', 'small guest: size of its data disk, 0 for none (default: 256MiB); '
      + 'debian: space added to its 2 GiB disk (default: 0)', wholeMebibytes(0))
    .option('--rate <rate>', 'scenarios: rate of the link between sites (default: no limit)', rate)
    .option('--rtt <time>', 'scenarios: round-trip time of that link (default: 0ms)', milliseconds)
    .option('--route <providers>', 'cloud scenarios: test clouds', route, [...cloudProviders])
    .option('--down', 'stop the demo and remove its lab', false)
    .option('--json', 'print the result as one JSON object on standard output', false);
  const options = program.parse(argv, { from: 'user' })
    .opts<Omit<DemoOptions, 'disk' | 'rate'>
      & { dirtyRate: number; disk?: number; rate?: number; rtt?: number }>();
  const isStock = options.scenario === 'cloud' && program.getOptionValueSource('guest') !== 'cli';
  const needed = debianSystemBytes + options.workingSet;
  if (options.guest === 'debian' && options.memory < needed) {
    program.error(`error: the Debian guest needs --memory ${Math.ceil(needed / mib)}MiB or more: `
      + `${debianSystemBytes / mib} MiB for the system, plus --working-set`);
  }
  return {
    ...options, guest: isStock ? 'debian' : options.guest,
    dirtyRate: finiteOrNull(options.dirtyRate),
    rate: finiteOrNull(options.rate ?? Infinity), rttMs: options.rtt ?? 0,
    disk: options.disk ?? (options.guest === 'debian' ? 0 : 256 * mib),
  };
}
