/** `npm run bench -- cloud`: uploads across an emulated link, and a standby's bill. */
import { join } from 'node:path';
import type { Command } from 'commander';
import { cloudProviders } from '../../../contracts/cloud/config.ts';
import type { CloudProvider } from '../../../contracts/cloud/config.ts';
import { formatBytes, gib } from '../../../contracts/units.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { tableRow } from '../../../lib/table.ts';
import { sdkEnvironment } from '../../cloud/start.ts';
import { runCommand } from '../../command.ts';
import type { Lab } from '../../lab.ts';
import { commandIn } from '../../processes.ts';
import { shapeLink } from '../link/shape.ts';
import {
  count, listOf, listOrNone, milliseconds, oneOf, rate, share, size, withSurroundings,
} from '../options.ts';
import { openOutput, withLab } from '../surroundings.ts';
import type { StandbyBill, StandbyWorkload } from './standby.ts';
import type { Upload } from './upload.ts';

interface CloudFlags {
  readonly providers: CloudProvider[];
  readonly sizes: number[];
  readonly data: number;
  readonly rate: number;
  readonly rtt: number;
  readonly days: number;
  readonly updates: number;
  readonly json: boolean;
  readonly out?: string;
}

const explained = `
linkShare        payload over the link's capacity, from the call until the last block is stored
holeBytesSent    payload beyond the disk's data; for GCP that is deflate's framing
bufferBytesMax   the most that the uploading process held in buffers, uncollected ones included
rssBytesMax      its largest resident size, with the SDK
billedRatio      a standby's highest billed bytes, over its data plus the changes of all days
billedToData     the same over its data alone

The standby has a 1 GiB disk with 64 MiB of incompressible data. Each update rewrites 64 KiB
at another place, and every tenth is first written and discarded. Requests are not counted.`;

async function measure(lab: Lab, provider: CloudProvider, sizeBytes: number, dataShare: number):
Promise<Upload> {
  const [near, far] = [lab.host(1), lab.host(2)];
  const name = `cloud-${provider}-${sizeBytes}`;
  const cloud = await lab.start({
    name, namespace: far.namespace, ready: 'line',
    command: [process.execPath, scriptPath('lab/cloud/serve.ts'), provider,
      join(lab.directories.data, name), far.migrationAddress],
  });
  try {
    const { config } = await cloud.whenReady();
    const command = [process.execPath, scriptPath('lab/bench/cloud/upload.ts')];
    return JSON.parse(await runCommand(commandIn(near.namespace, command), {
      input: JSON.stringify({ config, sizeBytes, dataShare }), environment: sdkEnvironment,
      timeoutMs: 3_600_000,
    })) as Upload;
  } finally {
    await cloud.stop();
  }
}

async function measureStandby(lab: Lab, provider: CloudProvider, { days, updates }: CloudFlags) {
  const directory = join(lab.directories.data, `standby-${provider}`);
  const workload: StandbyWorkload = { provider, directory, days, updatesPerDay: updates };
  const command = [process.execPath, scriptPath('lab/bench/cloud/standby.ts')];
  const bill = JSON.parse(await runCommand(commandIn(lab.host(1).namespace, command), {
    input: JSON.stringify(workload), environment: sdkEnvironment, timeoutMs: 86_400_000,
  })) as StandbyBill;
  const { billedBytesMax, dataBytes, changedBytes, findings } = bill;
  const billedRatio = billedBytesMax / (dataBytes + changedBytes);
  return {
    record: { provider, ...bill, billedRatio, billedToData: billedBytesMax / dataBytes },
    text: tableRow([
      provider, 'standby', `${formatBytes(billedBytesMax)} billed for ${formatBytes(dataBytes)} `
        + `plus ${formatBytes(changedBytes)} of changes`, billedRatio.toFixed(2), ...findings,
    ], { widths: [6, 8], right: [1] }),
  };
}

async function benchCloud(flags: CloudFlags): Promise<void> {
  const output = openOutput(flags);
  await withLab(2, async (lab, interrupted) => {
    const link = await shapeLink(lab, flags);
    const uploads: { readonly distrust: string | null }[] = [];
    for (const provider of flags.providers) {
      for (const sizeBytes of flags.sizes) {
        interrupted.throwIfAborted();
        await link?.begin();
        const upload = await measure(lab, provider, sizeBytes, flags.data);
        const record = {
          provider, sizeBytes, ...upload, holeBytesSent: upload.bytesSent - upload.dataBytes,
          linkShare: upload.bytesSent / (upload.uploadMs / 1_000) / flags.rate,
          distrust: (await link?.end())?.distrust ?? null,
        };
        uploads.push(record);
        output.line(record, tableRow([
          provider, formatBytes(sizeBytes), `${(100 * record.linkShare).toFixed(1)} % of the link`,
          `${formatBytes(upload.bytesSent)} sent for ${formatBytes(upload.dataBytes)}`,
          `buffers ${formatBytes(upload.bufferBytesMax)}`, record.distrust ?? '',
        ], { widths: [6, 8], right: [1] }));
      }
    }
    const standbys: object[] = [];
    for (const provider of flags.providers) {
      interrupted.throwIfAborted();
      const { record, text } = await measureStandby(lab, provider, flags);
      standbys.push(record);
      output.line(record, text);
    }
    const shortfall = uploads.find(({ distrust }) => distrust !== null)?.distrust ?? null;
    const summary = { msg: 'summary', uploads, standbys, shortfall, settings: flags };
    if (flags.json) output.line(summary, '');
  });
}

export function addCloudCommand(program: Command): void {
  withSurroundings(program.command('cloud')
    .description('Uploads to the test clouds across an emulated link, and simulates a standby.')
    .option('--providers <list>', 'e.g. aws,gcp', listOf(oneOf(cloudProviders)),
      [...cloudProviders])
    .option('--sizes <list>', 'of the disks, e.g. 1GiB,10GiB or none', listOrNone(size),
      [gib, 10 * gib])
    .option('--data <share>', 'of each disk that holds incompressible data', share, 0.5)
    .option('--days <count>', 'simulated days of the standby', count, 30)
    .option('--updates <count>', 'of the standby in a day', count, 24)
    .option('--rate <rate>', 'of the link', rate, 25_000_000)
    .option('--rtt <ms>', 'its round trip', milliseconds, 50))
    .addHelpText('after', explained)
    .action(async (flags: CloudFlags) => await benchCloud(flags));
}
