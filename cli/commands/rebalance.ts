/** `novacron rebalance --plan`: proposes migrations that balance the hosts, and starts none. */
import type { Command } from 'commander';
import type { HostName } from '../../contracts/identity.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { readCount } from '../context.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { hearHosts } from '../../client/gossip-view.ts';
import { placementHosts, placementVm } from '../../placement/fleet.ts';
import { planRebalance } from '../../placement/rebalance.ts';
import { table } from '../output.ts';
import type { CommandResult } from '../output.ts';

const moveCountMax = 1_000;
const percent = (part: number): string => `${(part * 100).toFixed(0)} %`;
/** Only running VMs that are not migrating can be proposed. */
const canMigrate = (entry: VmEntry): entry is VmEntry & { readonly owner: HostName } =>
  entry.phase === 'owned' && entry.owner !== null && entry.desired === 'running';

async function plan(context: Context, options: { readonly limit: string }): Promise<CommandResult> {
  const ledger = await context.backend.ledger();
  const [hosts, entries] = await Promise.all([ledger.listHosts(), ledger.listVms()]);
  const gossip = await hearHosts(context, hosts);
  const { moves, imbalanceBefore, imbalanceAfter } = planRebalance({
    hosts: placementHosts(hosts, entries, gossip),
    vms: entries.filter(canMigrate).map(placementVm),
    moveCountMax: readCount({ text: options.limit, option: '--limit', min: 1, max: moveCountMax }),
  });
  return {
    exitCode: exitCodes.ok,
    fields: { moves, imbalanceBefore, imbalanceAfter },
    lines: moves.length === 0
      ? [`nothing to migrate: used memory differs by ${percent(imbalanceBefore)} between hosts`] : [
        ...table(['VM', 'FROM', 'TO'], moves.map(({ vm, source, target }) => [vm, source, target])),
        `used memory differs by ${percent(imbalanceBefore)} between hosts now, by `
          + `${percent(imbalanceAfter)} after it; nothing was started:`,
        ...moves.map(({ vm, target }) => `  novacron migrate ${vm} --to ${target}`),
      ],
  };
}

export function addRebalanceCommand(program: Command, context: Context): void {
  context.act(program.command('rebalance')
    .description('propose migrations that balance memory use across hosts; starts nothing')
    .requiredOption('--plan', 'print the proposal (the only mode)')
    .option('--limit <count>', 'maximum number of migrations', '20'),
  (options: { limit: string }) => plan(context, options));
}
