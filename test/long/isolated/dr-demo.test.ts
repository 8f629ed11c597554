/** The disaster recovery demo, as a user runs it. */
import { expect, it } from 'vitest';
import { runCommand } from '../../../lab/command.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { describeInLab } from '../../support/lab-needs.ts';

const testMsMax = 600_000;

describeInLab('the dr scenario', () => {
  it('drills, recovers and fails back with only the changed blocks', async () => {
    const output = await runCommand([process.execPath, scriptPath('lab/demo/main.ts'), '--scenario', 'dr',
      '--json', '--memory', '256MiB', '--working-set', '16MiB', '--rate', '100Mbit', '--rtt', '50ms'],
    { timeoutMs: testMsMax });
    const result = JSON.parse(output) as Record<'failbackBytes' | 'changedBytes' | 'ackedWrites', number>;
    expect(result).toMatchObject({
      outcome: 'completed', drillPassed: true, writesLostBeforePoint: 0, writesLostInFailback: 0,
      runningCopiesMax: 1, leftovers: 0,
    });
    expect(result.ackedWrites).toBeGreaterThan(0);
    expect(result.failbackBytes).toBeLessThan(1.2 * result.changedBytes);
  }, testMsMax);
});
