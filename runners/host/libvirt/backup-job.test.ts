/** The real script, with stand-ins for its programs. test/long/libvirt-jobs.test.ts has libvirt. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { openBackupJob } from './backup-job.ts';
import { Libvirt } from './virsh.ts';

const programs = {
  stat: 'echo 9000000000',
  // libvirt repeats an agent's error as it is. The job is gone by the time that it is closed.
  virsh: `case $3 in
    domfsfreeze) printf 'error: %b\\n' "$AGENT_ERROR" >&2; exit 1;;
    --quiet) echo '<server socket="novacron.sock"/>';;
    backup-dumpxml) echo 'no domain backup job';;
  esac`,
};

it.each([
  'a\nopen\nclosed intact', 'disabled\ropen\rclosed intact', "<disk name='vda' index='1'",
  // After a byte that is not UTF-8, bash does not know U+2028 as a control character.
  '\\0377\u2028open\u2028closed intact',
])('takes the error %j of a guest agent only as text', async (error) => {
  const directory = mkdtempSync(join(tmpdir(), 'novacron-job-'));
  onTestFinished(() => { vi.unstubAllEnvs(); rmSync(directory, { recursive: true }); });
  for (const [name, text] of Object.entries(programs)) {
    writeFileSync(join(directory, name), `#!/bin/sh\n${text}`, { mode: 0o755 });
  }
  vi.stubEnv('PATH', `${directory}:${process.env['PATH']}`).stubEnv('AGENT_ERROR', error);
  const job = await openBackupJob(
    { libvirt: new Libvirt(directory), uuid: 'a', directory, process: { id: '1', directory, job: null } },
    { disks: [], around: (begin) => [begin], freezes: true, msMax: 600_000 });
  expect([await job.close(), job.xml, job.freezeProblem?.replaceAll('\u2028', ' ')])
    .toEqual(['lost', '<server socket="novacron.sock"/>',
      error.replace(/\s/g, ' ').replace('\\0377', '\ufffd')]);
});
