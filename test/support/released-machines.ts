/** Machines of the fast tier with the package of 0.2.0, and this build's package ready to install. */
import { copyFileSync, existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { findProgram } from '../../infra/cluster/detect.ts';
import type { FastTier } from '../../lab/machines/fast-tier.ts';
import { buildCheckoutDeb } from '../../lab/machines/installation.ts';
import type { Machine } from '../../lab/machines/machine.ts';
import { cacheDirectory } from '../../lib/installation.ts';
import { releasedDeb } from './released-package.ts';

/** The runner of 0.2.0 may write only where a drop-in allows it. */
export async function allowBackups(tier: FastTier): Promise<void> {
  for (const machine of tier.machines) {
    await machine.run(`cd /etc/systemd/system; mkdir novacron-runner.service.d
      printf '[Service]\\nReadWritePaths=/mnt/backups\\n' >novacron-runner.service.d/backups.conf`);
  }
}

/** Forms a cluster of 0.2.0 on bare machines. Returns the path of this build's package on them. */
export async function formReleasedCluster(tier: FastTier, machines = tier.machines): Promise<string> {
  const cached = join(cacheDirectory, 'bin/temporal');
  copyFileSync(existsSync(cached) ? cached : findProgram('temporal')!, tier.machine(1).path('/usr/local/bin/temporal'));
  copyFileSync(await releasedDeb(), join(tier.media, 'released.deb'));
  const deb = `/media/${basename(buildCheckoutDeb(tier.media))}`;
  // That package's directory for guest memory otherwise appears only at the next boot.
  await Promise.all(machines.map((machine) => machine.run('dpkg --install /media/released.deb; systemd-tmpfiles --create')));
  await tier.machine(1).run('novacron init --bridge br-vm');
  for (const machine of machines.slice(1)) await tier.join(machine, '--bridge br-vm');
  return deb;
}

/** The release of each running service's main process. */
export async function serviceReleases(machine: Machine): Promise<Record<string, string>> {
  const rows = await machine.run(`for unit in $(systemctl list-units --plain --no-legend --state=running 'novacron-*.service' | cut -d' ' -f1); do
    echo $unit $(readlink /proc/$(systemctl show --value --property=MainPID $unit)/exe); done`);
  return Object.fromEntries([...rows.matchAll(/^novacron-(\S+)\.service \/opt\/novacron-([^/]+)/gm)]
    .map(([, service = '', release = '']) => [service, release]));
}

/** Runs a command, logs what a user would see, and returns that with its exit code. */
export async function printed(machine: Machine, script: string): Promise<string> {
  const { code, stdout } = await machine.attempt(`exec 2>&1; ${script}`);
  console.info(`${machine.name}$ ${script}\n${stdout}exit ${code}`);
  return `${stdout}exit ${code}`;
}
