/** `novacron cloud standby …`: keeps a recovery plan's disks current in its clouds. */
import type { Command } from 'commander';
import { showStandby, startStandby, stopStandby } from '../../../client/operations/clouds.ts';
import { formatMillis } from '../../../contracts/units.ts';
import type { Context } from '../../context.ts';
import { done, table } from '../../output.ts';

export function addStandbyCommands(group: Command, { offer, world }: Context): void {
  group.command('standby').description('keep the disks of a recovery plan current in its clouds');
  offer(startStandby, ({ clouds }, { plan }) => done({ clouds },
    `keeping standby disks in ${clouds.join(', ')}`,
    `  their age: novacron cloud standby show ${plan}`));
  offer(showStandby, ({ clouds }) => {
    const rows = clouds.flatMap(({ cloud, vms }) => (vms === null || vms.length === 0
      ? [[cloud, '-', vms === null ? 'no standby' : 'first upload', '']]
      : vms.map(({ vm, current, failure }) => [cloud, vm,
        current === null ? 'no disks' : formatMillis(world.now() - current.takenAtMs),
        failure === null ? '' : `${failure.code}: ${failure.detail}`])));
    return done({ clouds }, ...table(['CLOUD', 'VM', 'AGE', 'PROBLEM'], rows));
  });
  offer(stopStandby, ({ clouds }) => done({ clouds }, `no standby in ${clouds.join(', ')}`));
}
