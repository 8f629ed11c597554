/** The libvirt demo, as a user runs it. */
import { expect, it } from 'vitest';
import { runCommand } from '../../../../lab/command.ts';
import { scriptPath } from '../../../../lib/installation.ts';
import { describeInLab } from '../../../support/lab-needs.ts';

const testMsMax = 1_800_000;

describeInLab('the libvirt scenario', () => {
  it('protects, drills, recovers and fails back a domain', async () => {
    const result = JSON.parse(await runCommand(
      [process.execPath, scriptPath('lab/demo/main.ts'), '--scenario', 'libvirt', '--json'], { timeoutMs: testMsMax }),
    ) as Record<'achievedRpoMs' | 'changedBytes', number>;
    expect(result).toMatchObject({
      outcome: 'completed', drillPassed: true, runningCopiesMax: 1, domainRestartsBeforeLoss: 0, oldCopyRefused: true,
      writesLostBeforePoint: 0, writesLostInFailback: 0, leftovers: 0,
    });
    expect(result.achievedRpoMs).toBeLessThanOrEqual(10_000);
    // The disk holds the system, and 8 MiB of data from before the loss.
    expect(result.changedBytes).toBeLessThan(8 << 20);
  }, testMsMax);
});
