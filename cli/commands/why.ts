/** `novacron why`: explains what a VM or migration is waiting for and suggests the next command. */
import { explanationLines } from '../../client/diagnosis/explain.ts';
import { explainVm } from '../../client/operations/vms.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';

export function addWhyCommand({ offer, world }: Context): void {
  offer(explainVm, ({ explanation, replication, isComplete }, { vm: subject }) => ({
    exitCode: isComplete ? exitCodes.ok : exitCodes.unreachable,
    fields: { subject, ...explanation, ...replication && { replication } },
    lines: explanationLines({ explanation, nowMs: world.now() }),
  }));
}
