/** `novacron upgrade`: after a new package is installed, brings this machine to its version. */
import type { Command } from 'commander';
import type { OldRelease } from '../../../infra/cluster/upgrade/old-releases.ts';
import type { OlderHost } from '../../../infra/cluster/upgrade/upgrade.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { unaudited } from '../../offer.ts';
import { done, table, type CommandResult } from '../../output.ts';
import { openMachine, reporter } from '../cluster.ts';

interface Options {
  readonly plan?: true;
  readonly backup: boolean;
  readonly membersUpgraded?: true;
  readonly dir?: string;
}

/** A host may have a hundred VMs, each of which uses the release that started it. */
const shownReasonCountMax = 5;

function releaseLine({ version, keptFor }: OldRelease, isPlan: boolean): string {
  const subject = `The package of ${version}`;
  if (keptFor.length === 0) return `${subject} ${isPlan ? 'would be' : 'was'} removed.`;
  const shown = keptFor.slice(0, shownReasonCountMax);
  const more = keptFor.length - shown.length;
  return `${subject} stays for: ${shown.join(', ')}${more > 0 ? ` and ${more} more` : ''}.`;
}

const hostLines = (hosts: readonly OlderHost[], release: string): string[] =>
  (hosts.length === 0 ? [] : ['', ...table(['HOST', 'STILL RUNS'],
    hosts.map(({ host, version }) => [host, version ?? '0.2.0 or earlier'])),
  `On each of these, install the package of ${release} and run \`novacron upgrade\`.`]);

async function upgrade(context: Context, options: Options): Promise<CommandResult> {
  const machine = await openMachine(context, options);
  const { upgradeMachine } = await import('../../../infra/cluster/upgrade/upgrade.ts');
  const isPlan = options.plan === true;
  const result = await context.untilInterrupted(() => upgradeMachine(machine, {
    isPlan, skipsBackup: !options.backup, areMembersUpgraded: options.membersUpgraded === true,
    report: reporter(context),
  }));
  if (result === null) {
    const lines = ['', 'interrupted; repeat the command to complete it'];
    return { exitCode: exitCodes.interrupted, fields: {}, lines };
  }
  const { release, steps, oldReleases, olderHosts, notes } = result;
  const { name } = machine.host;
  return done({ host: name, plan: isPlan, ...result },
    ...steps.length === 0 ? [`${name} is already upgraded to ${release}.`]
      : isPlan ? [`To upgrade ${name} to ${release}, this command would:`,
        ...steps.map(({ summary }, at) => `${`${at + 1}.`.padStart(5)} ${summary}`)]
        : [`${name} is upgraded to ${release}.`],
    ...notes, ...oldReleases.map((one) => releaseLine(one, isPlan)),
    ...hostLines(olderHosts ?? [], release));
}

export function addUpgradeCommand(program: Command, context: Context): void {
  context.act(unaudited(program.command('upgrade'))
    .description("bring this machine's services to the installed version; VMs keep running")
    .option('--plan', 'print the steps and change nothing')
    .option('--no-backup', 'skip the backup, because you have taken one')
    .option('--members-upgraded', "confirm that the ledger's other members run this version")
    .option('--dir <dir>', 'as given to `init` or `join`'),
  (options: Options) => upgrade(context, options));
}
