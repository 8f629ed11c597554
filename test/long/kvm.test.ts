/** Dirty tracking on huge pages, vhost-net and the VMs' control groups under real KVM and systemd. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { buildMsMax } from '../../lab/machines/cached-folder.ts';
import { describeWith } from '../support/lab-needs.ts';
import { missingForNestedHost, runOnNestedHost } from '../support/kvm/nested-host.ts';

const script = join(import.meta.dirname, '../support/kvm/migrate-under-kvm.ts');
const hostMsMax = 1_200_000;

describeWith('a KVM guest', missingForNestedHost(), () => {
  it('migrates exactly from vhost-net and back, each time into a scope of its own', async () => {
    const migrations = (await runOnNestedHost(script, hostMsMax)).match(/\{"decision".*\}/g) ?? [];
    expect(migrations.map((line): unknown => JSON.parse(line))).toMatchObject(
      [false, true].map((hasVhost) => ({
        decision: 'switch-over', wrongPageCount: 0, failures: 0, hasVhost,
        hugeBefore: expect.closeTo(1, 1) as number, hugeAfter: expect.closeTo(1, 1) as number,
        group: expect.stringMatching(/^0::\/machine\.slice\/novacron-vm-nested-\d+\.scope$/) as string,
      })));
  }, buildMsMax + hostMsMax);
});
