/**
 * 200 undisturbed migrations and 100 with a fault, judged from outside as in a fault campaign.
 * NOVACRON_SEED repeats the order of the faults.
 */
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { it } from 'vitest';
import { migrationOutcome } from '../../client/temporal/migration.ts';
import { moveWorkflowId, type MigrationId } from '../../contracts/identity.ts';
import { guestKindOf, nameOfCell, type Cell } from '../../lab/faults/cells.ts';
import { Cluster } from '../../lab/faults/inject/inject-fault.ts';
import { FaultRun } from '../../lab/faults/run.ts';
import { resultsFile } from '../../lab/installed-files.ts';
import { pickCell, soakCells } from '../../lab/soak/soak.ts';
import { randomFrom } from '../ownership/crash-trials.ts';
import { installRelease, releasedRunner } from '../support/earlier-build.ts';
import { describeInLab } from '../support/lab-needs.ts';

const seed = Number(process.env['NOVACRON_SEED'] ?? randomInt(2 ** 31));
const kinds = ['pre-copy', 'post-copy', 'return trips', 'an older runner'] as const;
/** No last pass fits this budget. */
const intoPostCopy = { postCopy: 'when-needed', downtimeBudgetMs: 1 } as const;

async function downgradeSecondHost({ lab }: Cluster) {
  const runner = lab.started('host-h2');
  const release = await installRelease(join(lab.directories.data, 'release'));
  await runner.stop();
  await lab.start(await releasedRunner(runner.spec, release));
}

describeInLab(`migrations in a row, seed ${seed}`, () => {
  it.concurrent.for(kinds)('%s: no wrong page, and one running copy', { timeout: 3_600_000 }, async (kind, { expect }) => {
    const [isPostCopy, isMixed] = [kind === 'post-copy', kind === 'an older runner'];
    const below = randomFrom(seed + kinds.indexOf(kind));
    // A return trip has too little to send for a fault to meet it on the way.
    const cells = soakCells.filter(({ phase }) =>
      (phase === 'post-copy') === isPostCopy && (kind !== 'return trips' || phase !== 'memory'));
    const cluster = await Cluster.raise(() => undefined,
      { baselines: kind === 'return trips', ...(isMixed && { smallPages: 'h2' }) });
    try {
      if (isMixed) await downgradeSecondHost(cluster);
      const guest = await cluster.boot(guestKindOf(null));
      const migrate = async (cell: Cell | null) => {
        await cluster.settle(guest);
        const record = await new FaultRun(cluster, cell, () => undefined, isPostCopy && cell === null ? intoPostCopy : {})
          .moveOf(guest, null);
        expect(record, JSON.stringify(record)).toMatchObject({ violations: [], runningCopiesMax: 1, guestVerified: true });
        const { migration } = (await cluster.ledger.readVm(guest.vm))!;
        const outcome = await migrationOutcome(cluster.client, moveWorkflowId(migration!) as MigrationId);
        const exactness = 'exactness' in outcome ? outcome.exactness : undefined;
        console.log(`${kind}: ${cell === null ? 'undisturbed' : nameOfCell(cell)}: ${record.outcome}, ${exactness?.kind ?? 'not compared'}`);
        expect(exactness?.wrongPageCount ?? 0).toBe(0);
        return { record, outcome };
      };
      await migrate(null);
      for (let count = 0; count < 50; count += 1) {
        const { record, outcome } = await migrate(null);
        expect(record.outcome).toBe('completed');
        expect(outcome).toMatchObject({
          exactness: { kind: 'exact' },
          figures: {
            mode: isPostCopy ? 'post-copy' : 'pre-copy',
            ...(kind === 'return trips' && { bytesHeld: expect.toSatisfy((bytes: number) => bytes > 0) }),
          },
        });
      }
      for (let count = 0; count < 25;) {
        const { record } = await migrate(pickCell(cells, () => below(2 ** 32) / 2 ** 32));
        if (record.took && record.outcome !== 'not-reached') count += 1;
      }
      await guest.outside.close();
    } catch (error) {
      cluster.lab.keepLogs(resultsFile('build', `series-logs-${cluster.lab.id}`));
      throw error;
    } finally {
      await cluster.lower();
    }
  });
});
