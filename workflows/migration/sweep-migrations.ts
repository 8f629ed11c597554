/**
 * Finds orphaned migrations and starts `finishMigration` for each.
 *
 * A Schedule fires every minute and skips firings that overlap. A scheduled run therefore keeps
 * sweeping for hours, which keeps the sweeps out of Temporal's list; the Schedule only replaces a
 * run that has ended. The run's timers also wake a serverless control worker.
 */
import { WorkflowExecutionAlreadyStartedError } from '@temporalio/common';
import {
  ParentClosePolicy, patched, setCurrentDetails, setWorkflowOptions, sleep, startChild,
  workflowInfo,
} from '@temporalio/workflow';
import { finishMigrationId } from '../../contracts/identity.ts';
import type { MigrationId } from '../../contracts/identity.ts';
import type { OpenMigration } from '../../contracts/migration/vm-location.ts';
import { failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { isScheduled } from '../search-attributes.ts';
import { controlSteps } from '../step-options.ts';
import { finishMigration } from './finish-migration.ts';

const sweepEveryMs = 60_000;
/** Children per sweep; the next sweep takes the rest. */
const finishesMax = 50;

/** How many sweeps have found each orphan. */
type Sightings = Map<MigrationId, number>;

/** Workflow `sweepMigrations`; returns the orphans that it took up. Unscheduled, it sweeps once. */
export async function sweepMigrations(): Promise<readonly MigrationId[]> {
  const sightings: Sightings = new Map();
  if (!isScheduled() || !patched(patches.sweepsForHours)) return sweep(sightings);
  const taken = new Set<MigrationId>();
  while (!workflowInfo().continueAsNewSuggested) {
    const result = await sweep(sightings).then((ids) => {
      for (const id of ids) taken.add(id);
      return `${taken.size} orphaned migrations found so far`;
    }, (error: unknown) => `failed: ${failureOf(error).code}: ${failureOf(error).detail}`);
    setCurrentDetails(`Last sweep at ${new Date().toISOString()}: ${result}`);
    await sleep(sweepEveryMs);
  }
  return [...taken];
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, sweepMigrations);

async function sweep(sightings: Sightings): Promise<MigrationId[]> {
  const taken: MigrationId[] = [];
  for (const open of await controlSteps.listOpenMigrations()) {
    if (open.driven || taken.length === finishesMax) continue;
    const count = (sightings.get(open.migration) ?? 0) + 1;
    sightings.set(open.migration, count);
    // One that stays open, such as a damaged VM's, is tried at the 1st, 2nd, 4th … sighting.
    if (Number.isInteger(Math.log2(count)) && await startFinish(open)) taken.push(open.migration);
  }
  return taken;
}

/** Returns false if a `finishMigration` for it is already running. */
async function startFinish(open: OpenMigration): Promise<boolean> {
  try {
    await startChild(finishMigration, {
      args: [open], workflowId: finishMigrationId(open.migration),
      parentClosePolicy: ParentClosePolicy.ABANDON,
    });
    return true;
  } catch (error) {
    if (error instanceof WorkflowExecutionAlreadyStartedError) return false;
    throw error;
  }
}
