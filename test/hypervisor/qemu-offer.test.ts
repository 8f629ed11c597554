/** The probe of a real QEMU, and what it says of one that does not start. */
import { tmpdir } from 'node:os';
import { expect, it } from 'vitest';
import { describeWith, missingPrograms } from '../support/lab-needs.ts';
import { QemuOffer } from '../../runners/hypervisor/qemu-offer.ts';

const program = 'qemu-system-x86_64';
const probe = (...command: string[]) => QemuOffer.probe({
  qemu: { command, imgCommand: [], environment: {}, version: '' }, accelerator: 'tcg', runtimeDirectory: tmpdir(),
});

describeWith('the probe of a QEMU', missingPrograms(program), () => {
  it('lists its CPU models', async () => {
    expect((await probe(program)).cpu.models).toContain('qemu64');
  }, 30_000);

  it('quotes the error of one that fails after it has accepted the connection', async () => {
    await expect(probe(program, '-device', 'no-such-device')).rejects.toMatchObject({
      code: 'vm/start-failed', detail: expect.stringMatching(/^[^\n]*start: [^\n]*no-such-device[^\n]*$/),
    });
  }, 30_000);

  it('gives a reason for one that ends without a word', async () => {
    await expect(probe('false')).rejects.toMatchObject({ detail: 'false does not start: it has ended' });
  });
});
