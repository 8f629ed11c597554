/** `novacron place`: where a VM would go, and with --explain why. */
import type { Command } from 'commander';
import type { PlacementPolicy } from '../../../contracts/placement/rules.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { failureLines, table } from '../../output.ts';
import type { CommandResult } from '../../output.ts';
import { policyOption } from './labels.ts';

interface Flags {
  readonly explain?: boolean;
  readonly policy?: PlacementPolicy;
}

async function place(context: Context, vm: string, flags: Flags): Promise<CommandResult> {
  const { failure, ...advice } = await context.client.placement.explain(vm, flags);
  const { current, choice, policy, candidates, warnings } = advice;
  return {
    exitCode: failure === null ? exitCodes.ok : exitCodeOfFailure(failure.code),
    fields: { ...advice, ...(failure && { failure }) },
    lines: [
      ...(flags.explain !== true ? [] : table(['CANDIDATE', 'KIND', 'SCORE', 'REMARKS'],
        candidates.map(({ name, kind, score, excludedBy, notes }) => [name, kind,
          excludedBy === null ? score?.toFixed(3) ?? '-' : 'excluded',
          excludedBy ?? notes.join('; ')]))),
      ...warnings.map((warning) => `warning: ${warning}`),
      ...(failure !== null ? failureLines(failure)
        : [`${vm} would go from ${current ?? 'another site'} to ${choice} (policy ${policy})`]),
    ],
  };
}

export function addPlaceCommand(program: Command, context: Context): void {
  context.act(program.command('place <vm>')
    .description('show where `migrate` without --to would take a VM; moves nothing')
    .option('--explain', 'list each candidate with its score, or the rule that excludes it')
    .addOption(policyOption('try this policy instead of the VM\'s own')),
  (vm: string, flags: Flags) => place(context, vm, flags));
}
