/** `npm run bench -- guest`: the speed of a guest that is not migrating, beside plain QEMU. */
import { Option } from 'commander';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { gib, mib } from '../../../contracts/units.ts';
import { isCheckout } from '../../../lib/installation.ts';
import { count, seconds, size, withSurroundings } from '../options.ts';
import { openOutput, tell } from '../surroundings.ts';
import { guestRuns } from './series.ts';
import type { GuestSettings } from './series.ts';
import { guestHeader, summariseGuests, tellGuest, tellGuestSummary } from './summary.ts';
import type { GuestRecord } from './summary.ts';
import { onTcgHost } from './tcg-host.ts';

const figuresExplained = `
Figures of a run, for direct (the product) and qemu (plain QEMU with anonymous memory):
  memoryPagesPerSecond   random pages of 40 % of its memory that the guest checks and writes to
  diskBytesPerSecond     random writes of 256 KiB past its page cache, flushed every 4 MiB
  networkBytesPerSecond  what its Redis echoes to a client outside, counted in one direction
  hugePageShare          of its resident memory (residentBytes), after the loads
The ratios are direct's medians over qemu's: above 1 is better.`;

/** Leaves room for the guest's system beside the working set. */
const memoryMibMin = 192;
/** The emulated machine has 2 GiB for itself and both guests. */
const kvmMemoryMibMax = 512;

interface GuestFlags extends GuestSettings {
  readonly kvm: boolean;
  readonly json: boolean;
  readonly out?: string;
}

function checkFlags({ memory, kvm }: GuestFlags): void {
  if (memory % (2 * mib) !== 0 || memory < memoryMibMin * mib
    || (kvm && memory > kvmMemoryMibMax * mib)) {
    throw new CodedError('input/invalid', `--memory takes a multiple of 2MiB from ${memoryMibMin}`
      + `MiB, and with --kvm at most ${kvmMemoryMibMax}MiB`);
  }
  if (kvm && !isCheckout) {
    throw new CodedError('input/invalid', '--kvm builds its machines, so run it in a checkout');
  }
}

async function benchGuest(flags: GuestFlags): Promise<void> {
  checkFlags(flags);
  const output = openOutput(flags);
  // Loaded only when needed, because it imports the package's build.
  const onHost = flags.kvm ? (await import('./kvm-host.ts')).onKvmHost : onTcgHost;
  await onHost(flags, async (host) => {
    const records: GuestRecord[] = [];
    for await (const record of guestRuns(host, flags)) {
      if (!flags.json && records.length === 0) tell(guestHeader);
      records.push(record);
      output.line(record, tellGuest(record));
    }
    const summary = summariseGuests(records);
    output.line({ ...summary, settings: flags }, tellGuestSummary(summary));
  });
}

/** Adds the command. */
export function addGuestCommand(program: Command): void {
  withSurroundings(program.command('guest')
    .description('Loads a guest that is not migrating, in turns with the same one on plain QEMU.')
    .addOption(new Option('--kvm', "run under KVM in the lab's emulated machine, not under TCG")
      .default(false).implies({ memory: 256 * mib }).conflicts('qemu'))
    .option('--memory <size>', 'memory of the guest; 256MiB with --kvm', size, gib)
    .option('--seconds <time>', 'of each load in a run', seconds, 5)
    .option('--runs <n>', 'runs of each guest', count, 9))
    .addHelpText('after', figuresExplained)
    .action(async (flags: GuestFlags) => await benchGuest(flags));
}
