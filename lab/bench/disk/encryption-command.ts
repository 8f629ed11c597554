/** `npm run bench -- encryption`: two equal guests, one of them encrypted, measured in turns. */
import { randomBytes } from 'node:crypto';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { z } from 'zod';
import { connect, type NovaCron } from '../../../client/index.ts';
import { vmName } from '../../../contracts/identity.ts';
import { mib, parseBytes } from '../../../contracts/units.ts';
import { quantile } from '../../../lib/quantile.ts';
import { diskBackendPath } from '../../../runners/hypervisor/hardware/disk-backends.ts';
import { QmpClient } from '../../../runners/hypervisor/qmp/client.ts';
import type { OutsideClient } from '../../client/outside-client.ts';
import { composeLab, imageDirectory } from '../../compose.ts';
import { labNetworks, type LabHost } from '../../network/plan.ts';
import { observerSocketOf } from '../engines/direct.ts';
import { shapeLink } from '../link/shape.ts';
import { meetGuest } from '../measure.ts';
import { count, rate, size, withSurroundings } from '../options.ts';
import { inLab, openOutput, type Surroundings } from '../surroundings.ts';
import { ratio } from '../table.ts';

interface EncryptionFlags {
  readonly used: number;
  readonly runs: number;
  readonly rate?: number;
  readonly guest: string;
  readonly qemu: string;
  readonly json: boolean;
  readonly out?: string;
}

const kinds = ['plain', 'encrypted'] as const;
type Kind = (typeof kinds)[number];
const guestWriteMs = 4_000;
const chunkBytes = 16 * mib;

interface Guest {
  readonly kind: Kind;
  readonly outside: OutsideClient;
}

/** Its second disk holds the random data that is read, rewritten and migrated. */
async function bootGuest(
  { lab, image }: Surroundings, client: NovaCron, kind: Kind, sourceImage: string,
): Promise<Guest> {
  const address = `${labNetworks.vmSegment}.${10 + kinds.indexOf(kind)}`;
  const { kernel, initrd, kernelCommandLine } = image;
  await client.vms.create({
    name: kind, encrypted: kind === 'encrypted', memory: '192M',
    nics: [{ address: `${address}/24` }],
    disks: [{ name: 'root', size: '128M', format: 'qcow2' },
      { name: 'data', sourceImage, format: 'qcow2' }],
    boot: { kernel, initrd, commandLine:
      `${kernelCommandLine} novacron.ip=${address}/24 novacron.pattern=1M novacron.disk=32M` },
  }, { host: lab.host(1).name });
  return { kind, outside: await meetGuest(lab, address) };
}

/** The guest writes past its cache as fast as it can, and flushes every 4 MiB. */
async function guestWriteRate({ outside }: Guest): Promise<number> {
  const written = async (diskRateBytesPerSecond: number): Promise<number> =>
    Number((await outside.witness({ op: 'set', diskRateBytesPerSecond }))['diskBytesWritten']);
  const [first, beganMs] = [await written(1e10), performance.now()];
  await sleep(guestWriteMs);
  return (await written(0) - first) * 1000 / (performance.now() - beganMs);
}

/** The limit for a guest that costs no CPU: QEMU's own requests, at the guest's device. */
async function blockRates(socketPath: string, image: string, usedBytes: number) {
  const qmp = await QmpClient.connect({ socketPath });
  const device = await diskBackendPath(qmp, 'data');
  const timed = async (commands: readonly string[]): Promise<number> => {
    const beganMs = performance.now();
    for (const command of commands) {
      const said = await qmp.execute('human-monitor-command', {
        arguments: { 'command-line': `qemu-io -d ${device} "${command}"` },
        reply: z.string(), timeoutMs: 120_000 });
      if (said !== '') throw new Error(said);
    }
    return usedBytes * 1000 / (performance.now() - beganMs);
  };
  const each = (verb: string): string[] => Array.from({ length: usedBytes / chunkBytes },
    (_, index) => `${verb} ${index * chunkBytes} ${chunkBytes}`);
  try {
    return {
      blockWriteBytesPerSecond: await timed([...each(`write -q -s ${image}`), 'flush']),
      cachedReadBytesPerSecond: await timed(each('read -q')),
    };
  } finally {
    qmp.close();
  }
}

async function measure(
  { lab }: Surroundings, client: NovaCron, guest: Guest,
  { from, to, image, usedBytes }: { from: LabHost; to: LabHost; image: string; usedBytes: number },
): Promise<Record<string, number>> {
  const vm = vmName(guest.kind);
  const beganMs = performance.now();
  const { figures } = await client.migrate(vm, { to: to.name, downtimeBudget: '1s' });
  const migrationMs = performance.now() - beganMs;
  // The source is freed after the result, which would slow the next measurement.
  while (await QmpClient.connect({ socketPath: observerSocketOf(lab, from, vm) })
    .then((qmp) => { qmp.close(); return true; }, () => false)) await sleep(100);
  return {
    migrationMs, copyMs: figures.totalMs, downtimeMs: figures.downtimeMs,
    bytesOnWire: figures.bytesOnWire, guestWriteBytesPerSecond: await guestWriteRate(guest),
    ...await blockRates(observerSocketOf(lab, to, vm), image, usedBytes),
  };
}

async function series(surroundings: Surroundings, flags: EncryptionFlags): Promise<void> {
  const { lab, tell } = surroundings;
  const output = openOutput(flags);
  const usedBytes = Math.ceil(flags.used / chunkBytes) * chunkBytes;
  const image = join(imageDirectory(lab), 'random.raw');
  for (let at = 0; at < usedBytes; at += chunkBytes) {
    await appendFile(image, randomBytes(chunkBytes));
  }
  tell('composing the product and booting two guests');
  // The lab's hosts use neither baselines nor base images, so each migration sends the whole disk.
  const services = await composeLab(surroundings);
  const client = await connect({ config: services.operatorConfigPath });
  const guests = await Promise.all(kinds.map((one) => bootGuest(surroundings, client, one, image)));
  try {
    tell('both guests answer');
    await shapeLink(lab, flags);
    const runs: Record<Kind, Record<string, number>[]> = { plain: [], encrypted: [] };
    for (let run = 1; run <= flags.runs; run += 1) {
      const [from, to] = [lab.host(2 - run % 2), lab.host(1 + run % 2)];
      for (const guest of run % 2 === 1 ? guests : guests.toReversed()) {
        const figures = await measure(surroundings, client, guest, { from, to, image, usedBytes });
        runs[guest.kind].push(figures);
        const record = { kind: guest.kind, run, ...figures };
        output.line(record, JSON.stringify(record));
      }
    }
    for (const { kind, outside } of guests) {
      const { selfCheckFailures } = await outside.witness({ op: 'verify' });
      if (selfCheckFailures > 0) throw new Error(`the ${kind} guest is damaged`);
    }
    const medians = Object.keys(runs.plain[0] ?? {}).map((name) => {
      const [plain = 0, encrypted = 0] = kinds.map((kind) =>
        Math.round(quantile(runs[kind].map((one) => one[name] ?? 0), 0.5) ?? 0));
      return [name, { plain, encrypted, ratio: ratio(encrypted, plain) }];
    });
    const summary = { msg: 'summary', ...Object.fromEntries(medians), settings: flags };
    output.line(summary, JSON.stringify(summary));
  } finally {
    await Promise.all([client.close(), ...guests.map(({ outside }) => outside.close())]);
  }
}

export function addEncryptionCommand(program: Command): void {
  withSurroundings(program.command('encryption')
    .description('Measures disk throughput and migration time with and without encryption.')
    .option('--used <size>', 'random data on the disk', size, parseBytes('256MiB'))
    .option('--runs <n>', 'runs of each kind', count, 5)
    .option('--rate <rate>', 'limit of the migration link', rate, parseBytes('125MB')))
    .action((flags: EncryptionFlags) => inLab(flags, (all) => series(all, flags)));
}
