/** Applies a repository's retention. `novacron repository add` schedules it. */
import type { MaintenanceOutcome } from '../../contracts/recovery/maintenance.ts';
import { endByFailure } from '../../contracts/run-end.ts';
import { parseMaintainRepositoryInput } from '../../contracts/workflow-input.ts';
import { runPublic } from '../public-workflow.ts';
import { maintenanceSteps } from '../step-options.ts';

export const maintainRepository = (raw: unknown): Promise<MaintenanceOutcome> => runPublic(raw, {
  parse: parseMaintainRepositoryInput,
  run: ({ repository }) => maintenanceSteps.maintainVms({ repository }),
  endOf: ({ failure }) => endByFailure(failure),
});
