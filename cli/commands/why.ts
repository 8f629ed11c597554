/** `novacron why`: explains what a VM or migration is waiting for and suggests the next command. */
import type { Command } from 'commander';
import { explanationLines } from '../../client/diagnosis/explain.ts';
import { why } from '../../client/diagnosis/why.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';

export function addWhyCommand(program: Command, context: Context): void {
  context.act(program.command('why <vm-or-migration>')
    .description('explain what a VM or migration is waiting for, and what to do next'),
  async (subject: string) => {
    const { explanation, replication, isComplete } = await why(context, subject);
    return {
      exitCode: isComplete ? exitCodes.ok : exitCodes.unreachable,
      fields: { subject, ...explanation, ...replication && { replication } },
      lines: explanationLines({ explanation, nowMs: context.world.now() }),
    };
  });
}
