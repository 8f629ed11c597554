/**
 * Single faults in a hand-over that a move has to survive by itself: what the fault campaign once
 * saw end a move, leave a VM standing, or lose its memory.
 */
import { expect, it } from 'vitest';
import { runCampaign } from '../../lab/faults/campaign.ts';
import { nameOfCell } from '../../lab/faults/cells.ts';
import type { Cell } from '../../lab/faults/cells.ts';
import type { RunRecord } from '../../lab/faults/run.ts';
import { describeInLab } from '../support/lab-needs.ts';

const cells: readonly Cell[] = [
  { victim: 'volume-server', phase: 'source/copy-memory/before', fault: 'sigstop-20s' },
  { victim: 'source-runner', phase: 'source/stop/before', fault: 'cut-data-5s' },
  { victim: 'source-runner', phase: 'source/stop/after', fault: 'sigkill' },
  { victim: 'target-runner', phase: 'source/stop/after', fault: 'sigkill' },
  { victim: 'source-runner', phase: 'source/quiesced/after', fault: 'sigkill' },
  { victim: 'target-runner', phase: 'target/loaded/after', fault: 'sigkill' },
  { victim: 'source-runner', phase: 'source/quiesced/after', fault: 'cut-data-5s' },
  { victim: 'target-vmm', phase: 'memory', fault: 'sigkill' },
  { victim: 'target-vmm', phase: 'source/quiesced/after', fault: 'sigkill' },
  { victim: 'target-vmm', phase: 'target/loaded/after', fault: 'sigkill' },
  { victim: 'target-vmm', phase: 'target/commit/before', fault: 'sigkill' },
  { victim: 'target-vmm', phase: 'source/device-state/before', fault: 'sigkill' },
  { victim: 'source-runner', phase: 'control/prepare/after', fault: 'cut-temporal-60s' },
  { victim: 'source-runner', phase: 'source/copy-disk/before', fault: 'cut-temporal-60s' },
  { victim: 'ledger', phase: 'target/started/before', fault: 'disk-full' },
  { victim: 'source-runner', phase: 'target/declined/after', fault: 'sigkill' },
];

async function recordsOf(cell: Cell): Promise<RunRecord[]> {
  const records: RunRecord[] = [];
  await runCampaign({
    cells: [cell], baselineBytes: 0, keepLogsAt: null, tell: () => undefined,
    onLab: () => undefined, interrupted: new AbortController().signal,
    onRecord: (record) => {
      records.push(record);
      console.info(`${nameOfCell(cell)}: ${record.outcome} (${record.told}), answers `
        + `${record.recoveredMs} ms after the fault`);
    },
  });
  return records;
}

describeInLab('a fault in the hand-over', () => {
  it.each(cells)('$victim $fault at $phase: completed', async (cell) => {
    expect(await recordsOf(cell))
      .toMatchObject([{ outcome: 'completed', violations: [], guestVerified: true }]);
  });

  it('names the full disk that has paused the guest, which then resumes on the source', async () => {
    const records =
      await recordsOf({ victim: 'source-host', phase: 'source/copy-disk/before', fault: 'disk-full' });
    expect(records).toMatchObject([{
      outcome: 'stayed', violations: [], guestVerified: true,
      told: expect.stringMatching(/^failed: disk\/full/),
    }]);
  });

  it('does not take a stalled guard for a QEMU that has exited', async () => {
    expect(await recordsOf({ victim: 'source-guard', phase: 'source/gate/before', fault: 'sigstop-20s' }))
      .toMatchObject([{ took: true, violations: [], guestVerified: true }]);
  });
});
