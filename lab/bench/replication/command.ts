/** `npm run bench -- replication`: RPO, RTO and cost of replication, beside QEMU's backups. */
import { readFile } from 'node:fs/promises';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { gib, parseBytes } from '../../../contracts/units.ts';
import { probeAccelerator } from '../../../lib/kvm/accelerator.ts';
import { runCommand } from '../../command.ts';
import { loopback, openPortForwards } from '../../port-forwards.ts';
import { RecoverySites, repository, wanPort } from '../../scenarios/dr/recovery-sites.ts';
import { count, listOrNone, milliseconds, rate, seconds, share, size } from '../options.ts';
import { openOutput, tell } from '../surroundings.ts';
import { measureRecovery, measureReplication } from './series.ts';

interface Flags {
  readonly rate: number;
  readonly rtt: number;
  readonly writeRate: number;
  readonly seconds: number;
  readonly rounds: number;
  readonly sizes: number[];
  readonly used: number;
  readonly json: boolean;
  readonly out?: string;
}

/**
 * Store and link stand for other machines, so they share one CPU and leave the rest to the guest.
 * The emulator keeps its priority, on which the link's timing depends.
 */
async function setAside(storePid: number, emulatorPid: number): Promise<void> {
  const status = await readFile('/proc/self/status', 'utf8');
  const [, lastCpu = '0'] = /^Cpus_allowed_list:.*?(\d+)$/m.exec(status) ?? [];
  await runCommand(['chrt', '--all-tasks', '--idle', '--pid', '0', `${storePid}`]);
  for (const pid of [storePid, emulatorPid]) {
    await runCommand(['taskset', '--all-tasks', '--cpu-list', '--pid', lastCpu, `${pid}`]);
  }
}

async function measure(sites: RecoverySites, flags: Flags): Promise<void> {
  const output = openOutput(flags);
  const { accelerator } = await probeAccelerator();
  tell('composing two sites and an S3 server');
  const [far, near] = await sites.compose({
    accelerator, storeInMemory: true,
    link: { rateBytesPerSecond: flags.rate, rttMs: flags.rtt, lossShare: 0 },
  });
  const { store } = sites;
  if (store === null) throw new CodedError('internal', 'the sites have no store');
  await setAside(store.pid, near.lab.started(wanPort).pid);
  // A merge would share the link and the CPUs with whatever is measured at that minute.
  await far.run('schedule', 'delete', `maintain-${repository}`);
  const { hostname: address, port } = new URL(store.access.endpoint);
  const [forwarded] = await openPortForwards(near.lab, [{ address, port: Number(port) }], 'store');
  const stage = {
    sites, far, near, store, windowMs: flags.seconds * 1_000, writeBytesPerSecond: flags.writeRate,
    roundCount: flags.rounds,
    access: { ...store.access, endpoint: `http://${loopback}:${forwarded}` },
  };
  const say = (record: object): void => output.line(record, JSON.stringify(record, null, 2));
  const replication = flags.rounds === 0 ? {} : await measureReplication(stage, say);
  const recoveries = [];
  for (const [at, diskBytes] of flags.sizes.entries()) {
    const usedBytes = Math.round(diskBytes * flags.used);
    recoveries.push(await measureRecovery(stage, { number: at + 1, diskBytes, usedBytes }));
    say({ msg: 'recovery', ...recoveries.at(-1) });
  }
  if (flags.json) say({ msg: 'summary', accelerator, ...replication, recoveries, settings: flags });
}

export function addReplicationCommand(program: Command): void {
  program.command('replication')
    .description('Replicates a writing guest to an S3 server over an emulated link, beside a loop '
      + 'of QEMU incremental backups; then times recoveries over that link.')
    .option('--rate <rate>', 'of the link', rate, parseBytes('12.5MB'))
    .option('--rtt <time>', 'round trip of the link', milliseconds, 50)
    .option('--write-rate <rate>', 'what the guest writes to its disk', rate, parseBytes('2MB'))
    .option('--seconds <time>', 'length of each window', seconds, 20)
    .option('--rounds <count>', 'windows for each contender, or none',
      (text) => (text === 'none' ? 0 : count(text)), 5)
    .option('--sizes <list>', 'disks to recover, or none', listOrNone(size), [gib, 10 * gib])
    .option('--used <share>', 'of each such disk that holds random data', share, 0.1)
    .option('--json', 'one JSON line a measurement, the last line sums up', false)
    .option('--out <file>', 'add the JSON lines to this file')
    .action(async (flags: Flags) => {
      const sites = await RecoverySites.raise();
      const leave = (): void => void sites.lower().finally(() => process.exit(130));
      process.once('SIGINT', leave).once('SIGTERM', leave);
      await measure(sites, flags).finally(() => sites.lower());
    });
}
