/** `novacron place`: where a VM would go, and with --explain why. */
import type { InputOf } from '../../../client/definition.ts';
import { placeVm } from '../../../client/operations/placement.ts';
import type { PlacementAdvice } from '../../../contracts/placement/advice.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { failureLines, table, type CommandResult } from '../../output.ts';

function place(
  { failure, ...advice }: PlacementAdvice, { vm }: InputOf<typeof placeVm>,
  flags: { readonly explain?: boolean },
): CommandResult {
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

export function addPlaceCommand({ offer }: Context): void {
  offer(placeVm, place)
    .option('--explain', 'list each candidate with its score, or the rule that excludes it');
}
