/** `npm run bench -- upgrade`: a disk whose packages were upgraded since it was made. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { z } from 'zod';
import { formatBytes, mib } from '../../contracts/units.ts';
import { medianOfKnown } from '../../lib/quantile.ts';
import { runCommand } from '../command.ts';
import { imageDirectory } from '../compose.ts';
import { bootGuest, debianDiskBytes, upgradedDisks } from './debian-system.ts';
import { comparing, withComparison } from './disk/series.ts';
import { addressOf } from './engine.ts';
import type { DirectCluster } from './engines/direct.ts';
import { shapeLink, withLink } from './link/shape.ts';
import type { LinkFlags } from './link/shape.ts';
import { measureRun } from './measure.ts';
import type { GuestLoad, RunRecord } from './measure.ts';
import { guestOrder } from './migrate-series.ts';
import { count, withSurroundings } from './options.ts';
import { inLab, openOutput, raiseCluster } from './surroundings.ts';
import type { Surroundings } from './surroundings.ts';
import { tellRun } from './table.ts';

const explained = `
The disk is a Debian server with its security updates; both hosts have the image without them. Give
a --rate: a fast link is not spared. Each move is held at Started while both disks are compared, so
its downtime means nothing. The last line has medians:
  diskWireBytes          on the link until the disks were in sync, both ways, headers included
  diskRunnerRssBytesMax  memory of the larger runner until then, all of the process
  patchFromBytes         what zstd -3 --patch-from makes of the same two images`;

interface UpgradeFlags extends LinkFlags {
  readonly runs: number;
  readonly baseImages: boolean;
  readonly guest: string;
  readonly qemu: string;
  readonly json: boolean;
  readonly out?: string;
}

const load: GuestLoad =
  { dirtyBytesPerSecond: mib, workingSetBytes: mib, order: 'random', pages: 'partial' };

async function patchFromBytes({ lab }: Surroundings): Promise<number> {
  const { before, after } = await upgradedDisks();
  const patch = join(lab.directories.data, 'patch.zst');
  await runCommand(
    ['zstd', '-q', '-3', `--patch-from=${before}`, after, '-o', patch], { timeoutMs: 600_000 });
  return statSync(patch).size;
}

async function move(place: Surroundings, cluster: DirectCluster, run: number): Promise<RunRecord> {
  const { lab, image } = place;
  const { before, after } = await upgradedDisks();
  const sourceImage = join(imageDirectory(lab), 'debian.raw');
  const guest = guestOrder(
    { memoryBytes: 256 * mib, vcpuCount: 1, dataBytes: 0, compressible: false, load }, image, 0);
  const address = addressOf(guest);
  const engine = await cluster.engine(
    { ...guest, diskBytes: debianDiskBytes, disk: { format: 'raw', sourceImage } },
    comparing(place, 'raw'));
  // As if the guest had upgraded itself, which takes many minutes under TCG.
  await runCommand(['cp', '--sparse=always', after, sourceImage]);
  await bootGuest(engine, { lab, address });
  await runCommand(['cp', '--sparse=always', before, sourceImage]);
  const record = await measureRun({ lab, engine, run, address, load, limitMs: 600_000 });
  await engine.discard();
  return withComparison(record);
}

async function benchUpgrade(flags: UpgradeFlags): Promise<void> {
  const output = openOutput(flags);
  await inLab(flags, async (place) => {
    const peerBytes = await patchFromBytes(place);
    const cluster = await raiseCluster(place, { postCopy: 'when-needed', downtimeBudgetMs: 300 },
      { hostSettings: { baseImages: flags.baseImages } });
    try {
      await shapeLink(place.lab, flags);
      const good: RunRecord[] = [];
      for (let run = 1; run <= flags.runs; run += 1) {
        const record = await move(place, cluster, run);
        output.line(record, tellRun(record));
        if (record.guestVerified) good.push(record);
      }
      const median = (name: string): number | null =>
        medianOfKnown(good.map(({ details }) => z.number().nullable().parse(details[name])));
      const [diskWireBytes, diskMs] = [median('diskWireBytes'), median('diskMs')];
      output.line({
        msg: 'summary', runs: flags.runs, verified: good.length, diskWireBytes, diskMs,
        diskRunnerRssBytesMax: median('diskRunnerRssBytesMax'), patchFromBytes: peerBytes,
        settings: flags,
      }, `${good.length} of ${flags.runs} verified; disk ${formatBytes(diskWireBytes ?? 0)} in `
        + `${diskMs ?? '-'} ms, zstd -3 --patch-from ${formatBytes(peerBytes)}`);
      if (good.length < flags.runs) process.exitCode = 1;
    } finally {
      await cluster.close();
    }
  });
}

/** Adds the command. */
export function addUpgradeCommand(program: Command): void {
  withSurroundings(withLink(program.command('upgrade')
    .description('Moves a disk whose packages were upgraded to a host that has its image.')
    .option('--runs <n>', 'moves, each of a new guest', count, 1)
    .option('--no-base-images', 'the hosts make no use of the image')))
    .addHelpText('after', explained)
    .action(async (flags: UpgradeFlags) => await benchUpgrade(flags));
}
