/** Runs recoveries in one pair of sites, which is replaced after a run that went wrong. */
import { join } from 'node:path';
import { RecoverySites } from '../../scenarios/dr/recovery-sites.ts';
import { withoutFolders } from '../results.ts';
import { nameOfRecoveryCell, type RunPlan } from './cells.ts';
import { RecoveryRun, type RecoveryRecord } from './run.ts';
import { closeStage, composeStage, type RecoveryStage } from './stage.ts';

export type RecoveryResult = RunPlan & (RecoveryRecord | {
  readonly outcome: 'lab-failed'; readonly took: false; readonly violations: readonly [];
  readonly error: string;
});

export const isBad = ({ outcome, violations }: RecoveryResult): boolean =>
  outcome === 'lab-failed' || violations.length > 0;

export class RecoveryCampaign {
  readonly #tell: (what: string) => void;
  #sites: RecoverySites | null = null;
  #stage: RecoveryStage | null = null;

  constructor(tell: (what: string) => void) {
    this.#tell = tell;
  }

  /** `logs` is the folder for the logs of a bad run. */
  async run(plan: RunPlan, logs?: string): Promise<RecoveryResult> {
    let result: RecoveryResult;
    try {
      if (this.#sites === null) this.#tell('starting two sites');
      this.#sites ??= await RecoverySites.raise();
      this.#stage ??= await composeStage(this.#sites);
      this.#tell(nameOfRecoveryCell(plan));
      result = { ...plan, ...await new RecoveryRun(this.#stage, plan).go() };
    } catch (error) {
      result = { ...plan, outcome: 'lab-failed', took: false, violations: [],
        error: withoutFolders(String(error)).slice(0, 1_000) };
    }
    if (!isBad(result)) return result;
    if (logs !== undefined) {
      for (const lab of this.#sites?.labs ?? []) lab.keepLogs(join(logs, lab.id));
    }
    await this.lower();
    return result;
  }

  async lower(): Promise<void> {
    await this.#sites?.lower();
    if (this.#stage !== null) closeStage(this.#stage);
    [this.#sites, this.#stage] = [null, null];
  }
}
