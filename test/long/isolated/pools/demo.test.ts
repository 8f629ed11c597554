/** The pool demo, as a user runs it. */
import { expect, it } from 'vitest';
import { runCommand } from '../../../../lab/command.ts';
import { scriptPath } from '../../../../lib/installation.ts';
import { describeWith, missingForLab, missingPrograms } from '../../../support/lab-needs.ts';

const testMsMax = 1_500_000;

describeWith('the pool scenario', [...missingForLab(), ...missingPrograms('named', 'haproxy', 'wrk')], () => {
  it('grows, replaces, updates and shrinks, and fails requests only at the loss', async () => {
    const printed = await runCommand([process.execPath, scriptPath('lab/demo/main.ts'), '--scenario', 'pool', '--json'], { timeoutMs: testMsMax });
    console.info(printed);
    const result = JSON.parse(printed);
    expect(result).toMatchObject({
      outcome: 'completed', sizeMax: 3, sizeAtEnd: 2, replacedMembers: 1, failedRequestsWhilePlanned: 0, vmCountMax: 4, imageAtEnd: 'v2',
    });
    // The zero above means something only if a dead member does fail requests.
    expect(result.failedRequestsAtLoss).toBeGreaterThan(0);
  }, testMsMax);
});
