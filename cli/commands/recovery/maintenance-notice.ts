/** Tells a cluster that starts to write to a repository if it does not maintain it. */
import { maintenanceWarning } from '../../../client/recovery/maintenance-schedule.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { withNotices, type CommandResult } from '../../output.ts';

/** It creates no schedule, because maintenance deletes points and may belong to another site. */
export async function withMaintenanceNotice(
  context: Context, repository: string | undefined, result: CommandResult,
): Promise<CommandResult> {
  const hasChanged = result.exitCode === exitCodes.ok || result.exitCode === exitCodes.moveFailed;
  const notice = repository && hasChanged ? await maintenanceWarning(context, repository) : null;
  return withNotices(result, notice === null ? [] : [notice]);
}
