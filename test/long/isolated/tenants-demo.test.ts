/** The tenants demo, as a user runs it. */
import { expect, it } from 'vitest';
import { runCommand } from '../../../lab/command.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { describeInLab } from '../../support/lab-needs.ts';

const testMsMax = 900_000;

describeInLab('the tenants scenario', () => {
  it('delivers no forbidden packet, breaks no allowed connection and finds no plaintext', async () => {
    const output = await runCommand([process.execPath, scriptPath('lab/demo/main.ts'), '--scenario', 'tenants', '--json'], { timeoutMs: testMsMax });
    expect(JSON.parse(output)).toMatchObject(
      { outcome: 'completed', forbiddenPacketsDelivered: 0, allowedConnectionsBroken: 0, kindsNeverSeen: [],
        plaintextFound: 0, foundWithoutEncryption: expect.toSatisfy((count: number) => count >= 3) });
  }, testMsMax);
});
