/** Options of the demo, read and checked. */
import { Command, InvalidArgumentError } from 'commander';
import { limits } from '../../contracts/limits.ts';
import { mib, parseBytes } from '../../contracts/units.ts';

/** What the demo is asked to show. */
export interface DemoOptions {
  readonly memory: number;
  readonly vcpus: number;
  /** Null: as fast as the guest can. */
  readonly dirtyRate: number | null;
  readonly workingSet: number;
  /** 0: the guest keeps its data in memory only. */
  readonly disk: number;
  readonly down: boolean;
  readonly json: boolean;
}

const size = (text: string): number => {
  try {
    return parseBytes(text);
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message);
  }
};
const wholeMebibytes = (least: number) => (text: string): number => {
  const bytes = text === '0' && least === 0 ? 0 : size(text);
  if (bytes % mib !== 0 || bytes < least) {
    throw new InvalidArgumentError(`Use a whole number of MiB, at least ${least / mib}.`);
  }
  return bytes;
};

/** Reads the command line (without node and script); throws commander's errors, exits on --help. */
export function readDemoOptions(argv: readonly string[]): DemoOptions {
  const program = new Command('demo')
    .description('Live-migrates a VM that runs Redis between two lab hosts on this machine.')
    .option('--memory <size>', 'memory of the VM', wholeMebibytes(128 * mib), 512 * mib)
    .option('--vcpus <n>', 'number of vCPUs', (text) => {
      const value = Number(text);
      if (!Number.isInteger(value) || value < 1 || value > limits.vcpuCountMax) {
        throw new InvalidArgumentError(`Use a number from 1 to ${limits.vcpuCountMax}.`);
      }
      return value;
    }, 1)
    .option('--dirty-rate <rate>', 'memory that the guest rewrites per second, or max',
      // commander turns null into '', so "no limit" is infinity until the end.
      (text) => (text === 'max' ? Infinity : size(text.replace(/\/s$/, ''))), 20_000_000)
    .option('--working-set <size>', 'size of the memory area that it rewrites', size, 64 * mib)
    .option('--disk <size>', 'size of the data disk, 0 for none', wholeMebibytes(0), 256 * mib)
    .option('--down', 'stop the demo and remove its lab', false)
    .option('--json', 'print the result as one JSON object on standard output', false);
  const options = program.parse(argv, { from: 'user' }).opts<DemoOptions>();
  return { ...options, dirtyRate: options.dirtyRate === Infinity ? null : options.dirtyRate };
}
