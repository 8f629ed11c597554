/** The README's commands with a Debian cloud image. */
import { expect, it } from 'vitest';
import { describeWith } from '../support/lab-needs.ts';
import { missingForMachines, runMachinesDemo, testMsMax } from '../support/machines-demo.ts';

describeWith('the machines scenario with Debian', missingForMachines(), () => {
  it('gives a VM that gets an address, accepts the SSH key and passes a drill', async () => {
    expect(await runMachinesDemo('--guest', 'debian'))
      .toMatchObject({ outcome: 'completed', loggedIn: true, drillPassed: true });
  }, testMsMax);
});
