/** The libvirt demo, as a user runs it. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { scriptPath } from '../../../../lib/installation.ts';
import { describeInLab } from '../../../support/lab-needs.ts';

const testMsMax = 1_800_000;

describeInLab('the libvirt scenario', () => {
  it('protects, drills, recovers and fails back a domain', async () => {
    // Its error keeps the whole output, which alone names a leftover.
    const { stdout } = await promisify(execFile)(
      process.execPath, [scriptPath('lab/demo/main.ts'), '--scenario', 'libvirt', '--json'], { timeout: testMsMax });
    const result = JSON.parse(stdout) as Record<'achievedRpoMs' | 'changedBytes', number>;
    expect(result).toMatchObject({
      outcome: 'completed', drillPassed: true, runningCopiesMax: 1, domainRestartsBeforeLoss: 0, oldCopyRefused: true,
      writesLostBeforePoint: 0, writesLostInFailback: 0, leftovers: 0,
    });
    expect(result.achievedRpoMs).toBeLessThanOrEqual(10_000);
    // The disk holds the system, and 8 MiB of data from before the loss.
    expect(result.changedBytes).toBeLessThan(8 << 20);
  }, testMsMax);
});
