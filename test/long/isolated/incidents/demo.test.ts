/** The incident demo, as a user runs it. */
import { expect, it } from 'vitest';
import { runCommand } from '../../../../lab/command.ts';
import { scriptPath } from '../../../../lib/installation.ts';
import { describeInLab } from '../../../support/lab-needs.ts';

const testMsMax = 900_000;

describeInLab('the incident scenario', () => {
  it('repairs a hung guest and a lost host, and reports the outages that the blackbox exporter saw', async () => {
    const result = JSON.parse(await runCommand(
      [process.execPath, scriptPath('lab/demo/main.ts'), '--scenario', 'incident', '--json'], { timeoutMs: testMsMax }));
    expect(result).toMatchObject({
      outcome: 'completed', runningCopiesMax: 1, falseActions: 0, hangWritesLost: 0, writesLostBeforePoint: 0, blindHealth: 'unknown', incidentCount: 2,
    });
    expect(result.ackedWrites).toBeGreaterThan(0);
    // A report may miss one interval at the start of an outage.
    for (const fault of ['hang', 'hostLoss']) {
      expect(Math.abs(result[`${fault}ReportedMs`] - result[`${fault}BlackboxMs`])).toBeLessThan(10_000);
    }
  }, testMsMax);
});
