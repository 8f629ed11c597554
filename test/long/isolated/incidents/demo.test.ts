/** The incident demo, as a user runs it. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { scriptPath } from '../../../../lib/installation.ts';
import { describeInLab } from '../../../support/lab-needs.ts';

const testMsMax = 900_000;

describeInLab('the incident scenario', () => {
  it('repairs a hung guest and a lost host, and reports the outages that the blackbox exporter saw', async () => {
    const { stdout, stderr, code = 0 } = await promisify(execFile)(
      process.execPath, [scriptPath('lab/demo/main.ts'), '--scenario', 'incident', '--json'], { timeout: testMsMax },
    ).catch((error) => error);
    console.info(stderr);
    const result = JSON.parse(stdout);
    expect(result, stdout).toMatchObject({
      runningCopiesMax: 1, falseActions: 0, hangWritesLost: 0, writesLostBeforePoint: 0, blindHealth: 'unknown', incidentCount: 2,
    });
    // The demo also judges its times. They depend on what else the machine does, so only its verdict is checked.
    const isFast = result.hangDetectMs <= 30_000 && Math.max(result.hangRepairMs, result.hostLossRepairMs) <= 120_000;
    expect([result.outcome, code]).toEqual(isFast ? ['completed', 0] : ['failed', 1]);
    expect(result.ackedWrites).toBeGreaterThan(0);
    // A report may miss one interval at the start of an outage.
    for (const fault of ['hang', 'hostLoss']) {
      expect(Math.abs(result[`${fault}ReportedMs`] - result[`${fault}BlackboxMs`])).toBeLessThan(10_000);
    }
  }, testMsMax);
});
