/** Records each command that changes the cluster in the audit log, before and after it acts. */
import type { Command } from 'commander';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { auditedFailure, auditedInput } from '../../../contracts/api/audit.ts';
import type { AuditOutcome, ReportedRecord } from '../../../contracts/api/audit.ts';
import type { FailureReport } from '../../../contracts/failures.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { isAudited } from '../../offer.ts';
import { printable, type CommandResult } from '../../output.ts';

const outcomes: Readonly<Record<number, AuditOutcome>> = {
  [exitCodes.usage]: 'refused', [exitCodes.refused]: 'refused', [exitCodes.notAllowed]: 'refused',
  [exitCodes.cancelled]: 'cancelled', [exitCodes.interrupted]: 'accepted',
};

export async function withAudit(
  { backend, world }: Pick<Context, 'backend' | 'world'>, action: string, command: Command,
  run: () => Promise<CommandResult>,
): Promise<CommandResult> {
  const options = command.opts<Record<string, unknown>>();
  const isReading = !isAudited(command) || options['plan'] === true;
  // A command that needs the configuration reports its problems itself.
  const config = isReading ? null : await backend.config().catch(() => null);
  if (config?.api === undefined) return run();
  const { reportCommand } = await import('../../../client/api/command-audit.ts');
  const input = auditedInput({ ...options, ...Object.fromEntries(
    command.registeredArguments.map((one, at) => [one.name(), command.processedArgs[at]])) });
  const report = (record: Omit<ReportedRecord, 'action'>): Promise<unknown> =>
    reportCommand(config, world, { action, input, ...record }).catch((error: unknown) => {
      if (record.outcome === 'requested') return;
      world.stderr.write('warning: this command is not in the audit log yet; the next one tries '
        + `again (${printable(failureOfError(error).detail)})\n`);
    });
  await report({ outcome: 'requested' });
  const result = await run().catch(async (error: unknown) => {
    const failure = failureOfError(error);
    const outcome = outcomes[exitCodeOfFailure(failure.code)] ?? 'failed';
    await report({ outcome, ...auditedFailure(failure) });
    throw error;
  });
  const { failure, workflowId } = result.fields as { failure?: FailureReport; workflowId?: string };
  // The server records the end of a workflow, which the command may not have waited for.
  const success = workflowId === undefined ? 'succeeded' : 'accepted';
  await report({
    outcome: result.exitCode === exitCodes.ok ? success : outcomes[result.exitCode] ?? 'failed',
    workflowId, ...(failure && auditedFailure(failure)),
  });
  return result;
}
