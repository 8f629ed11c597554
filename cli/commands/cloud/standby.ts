/** `novacron cloud standby …`: keeps a recovery plan's disks current in its clouds. */
import type { Command } from 'commander';
import { formatMillis } from '../../../contracts/units.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { table } from '../../output.ts';

export function addStandbyCommands(cloudGroup: Command, { act, client, world }: Context): void {
  const { standbys } = client.clouds;
  const exitCode = exitCodes.ok;
  const group = cloudGroup.command('standby')
    .description('keep the disks of a recovery plan current in its clouds');
  act(group.command('start <plan>').description('start the uploads, or apply a changed plan')
    .option('--every <time>', 'pause between two updates', '1min'),
  async (plan: string, options: { every: string }) => {
    const clouds = await standbys.start(plan, options);
    return { exitCode, fields: { clouds }, lines: [`keeping standby disks in ${clouds.join(', ')}`,
      `  their age: novacron cloud standby show ${plan}`] };
  });
  act(group.command('show <plan>').description('show how old the standby disks are'),
    async (plan: string) => {
      const clouds = await standbys.get(plan);
      const rows = clouds.flatMap(({ cloud, vms }) => (vms === null || vms.length === 0
        ? [[cloud, '-', vms === null ? 'no standby' : 'first upload', '']]
        : vms.map(({ vm, current, failure }) => [cloud, vm,
          current === null ? 'no disks' : formatMillis(world.now() - current.takenAtMs),
          failure === null ? '' : `${failure.code}: ${failure.detail}`])));
      const lines = table(['CLOUD', 'VM', 'AGE', 'PROBLEM'], rows);
      return { exitCode, fields: { clouds }, lines };
    });
  act(group.command('stop <plan>').description('stop the uploads and delete the standby disks'),
    async (plan: string) => {
      const clouds = await standbys.stop(plan);
      return { exitCode, fields: { clouds }, lines: [`no standby in ${clouds.join(', ')}`] };
    });
}
