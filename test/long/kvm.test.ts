/** Dirty tracking on huge pages, vhost-net and the VMs' control groups under real KVM and systemd. */
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { buildMsMax } from '../../lab/machines/cached-folder.ts';
import { describeWith, missingPrograms, missingRoot } from '../support/lab-needs.ts';
import { missingQemuTen } from '../support/qemu-ten.ts';
import { runOnNestedHost } from '../support/kvm/nested-host.ts';

const script = join(import.meta.dirname, '../support/kvm/migrate-under-kvm.ts');
const hostMsMax = 1_200_000;
const missing = [
  ...missingRoot(), ...missingQemuTen(), ...missingPrograms('mmdebstrap', 'xz', 'dbus-daemon'),
  ...existsSync('/usr/lib/systemd/systemd') ? [] : ['systemd'],
];

describeWith('a KVM guest', missing, () => {
  it('migrates exactly from vhost-net and back, each time into a scope of its own', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'novacron-kvm-'));
    const hostConsole = (): Promise<string> => readFile(join(directory, 'console.log'), 'utf8');
    onTestFinished(async () => {
      console.info(await hostConsole().catch(String));
      await rm(directory, { recursive: true });
    });
    await runOnNestedHost(directory, script, hostMsMax);
    const migrations = (await hostConsole()).match(/\{"decision".*\}/g) ?? [];
    expect(migrations.map((line): unknown => JSON.parse(line))).toMatchObject(
      [false, true].map((hasVhost) => ({
        decision: 'switch-over', wrongPageCount: 0, failures: 0, hasVhost,
        hugeBefore: expect.closeTo(1, 1) as number, hugeAfter: expect.closeTo(1, 1) as number,
        group: expect.stringMatching(/^0::\/machine\.slice\/novacron-vm-nested-\d+\.scope$/) as string,
      })));
  }, buildMsMax + hostMsMax);
});
