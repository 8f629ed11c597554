/** `novacron protect`, `unprotect` and `backup`. */
import type { Command } from 'commander';
import { rpoText, stateText } from '../../../client/diagnosis/replication-text.ts';
import type { WaitOptions } from '../../../client/follow.ts';
import type { ProtectOptions } from '../../../client/replication/protection.ts';
import type {
  ProtectionOutcome, ReplicationStatus,
} from '../../../contracts/replication/protection.ts';
import { formatBytes } from '../../../contracts/units.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { failureLines, printable } from '../../output.ts';
import type { CommandResult } from '../../output.ts';
import { untilInterrupted } from '../../watch.ts';

const pointLines = ({ point }: ProtectionOutcome): string[] => (point === null ? []
  : [`point ${new Date(point.capturedAtMs).toISOString()}: ${point.consistency === 'stopped'
    ? 'of the stopped VM' : `${point.consistency}-consistent`}, ${
    formatBytes(point.changedBytes)} changed`]);

const policyLines = ({ vm, protection: policy }: ProtectionOutcome): string[] => (policy === null
  ? [] : [`${vm} is protected in ${policy.repository}: RPO ${rpoText(policy.rpoMs)}, ${
    policy.fencing} fencing${policy.group === null ? '' : `, group ${policy.group}`}`]);

async function follow(
  context: Context, vm: string, linesOf: (outcome: ProtectionOutcome) => string[],
  work: (options: WaitOptions<ReplicationStatus>) => Promise<ProtectionOutcome>,
): Promise<CommandResult> {
  let shown = '';
  const onProgress = (status: ReplicationStatus): void => {
    const line = `${vm}: ${printable(stateText(status))}\n`;
    if (line !== shown) context.world.stderr.write(shown = line);
  };
  const outcome = await untilInterrupted(context, (signal) => work({ onProgress, signal }));
  if (outcome === null) {
    return { exitCode: exitCodes.interrupted, fields: { vm },
      lines: [`the host goes on; see \`novacron why ${vm}\``] };
  }
  const { protection, point, failure } = outcome;
  return {
    exitCode: failure === null ? exitCodes.ok : exitCodeOfFailure(failure.code),
    fields: { vm, protection, point, ...(failure === null ? {} : { failure }) },
    lines: failure === null ? linesOf(outcome) : [...failureLines(failure),
      ...protection === null ? [] : [`the policy is set; see \`novacron why ${vm}\``]],
  };
}

export function addProtectCommands(program: Command, context: Context): void {
  const { act, client: { protections } } = context;
  act(program.command('protect <vm>')
    .description('replicate a VM to a repository, or change its policy; waits for a point')
    .option('--to <repository>', 'the repository; needed the first time')
    .option('--rpo <time>', 'most recent writes that may be lost; none: points on demand only; '
      + 'default 5s')
    .option('--fencing <mode>', 'manual (default) or witness: what proves that the old copy is off')
    .option('--group <name>', 'consistency group with a common point each minute, or none')
    .option('--application-consistent-every <time>',
      'freeze the file systems this often, or none; default 1h if the VM has a guest agent')
    .option('--no-wait', 'return before the first point is complete'),
  (vm: string, options: ProtectOptions) => follow(context, vm,
    (outcome) => [...policyLines(outcome), ...pointLines(outcome)],
    (wait) => protections.protect(vm, { ...options, ...wait })));
  act(program.command('unprotect <vm>').description('stop replicating a VM; its points stay')
    .option('--force', 'end witness fencing without the repository; never recover from it then'),
  (vm: string, options: { force?: boolean }) => follow(context, vm,
    () => [`${vm} is not protected; its points stay in the repository`],
    () => protections.unprotect(vm, options)));
  act(program.command('backup <vm>').description('store one point of a protected VM now'),
    (vm: string) => follow(context, vm, pointLines, (wait) => protections.backup(vm, wait)));
}
