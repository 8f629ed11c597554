/** Keeps the cluster's cloud runs as records of the ledger. */
import { codedActivities } from '../../activities/coded-activity.ts';
import { readRecord, readRecords, writeRecord } from '../../client/ledger/records.ts';
import type { RecordLedger } from '../../client/ledger/records.ts';
import type { CloudRun, CloudRunActivities, RunRecord } from '../../contracts/cloud/runs.ts';
import { readClusterId } from './cluster-id.ts';

export function cloudRunActivities(
  ledger: RecordLedger, isWorkflowRunning: (workflowId: string) => Promise<boolean>,
): CloudRunActivities {
  const of = 'cloud-run';
  const store = async ({ cloud, run }: CloudRun, value: RunRecord | null): Promise<void> => {
    const name = `${cloud}/${run}`;
    for (;;) {
      const ifVersion = (await readRecord(ledger, of, name))?.version ?? 0;
      if (await writeRecord(ledger, { of, name, value, ifVersion }) !== undefined) return;
    }
  };
  return codedActivities<CloudRunActivities>({
    readClusterId: () => readClusterId(ledger),
    recordRun: (record) => store(record, record),
    forgetRun: (run) => store(run, null),
    listRuns: async ({ cloud }) => {
      const runs = (await readRecords<RunRecord>(ledger, { of })).records
        .map(({ value }) => value).filter((record) => record.cloud === cloud);
      const active = new Set<string>();
      for (const id of new Set(runs.map(({ workflow }) => workflow))) {
        if (await isWorkflowRunning(id)) active.add(id);
      }
      return runs.map((record) => ({ ...record, isActive: active.has(record.workflow) }));
    },
  });
}
