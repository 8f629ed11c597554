/** The benchmarks against libvirt and plain QEMU work, with their smallest guests. No speed is judged. */
import { expect, it } from 'vitest';
import { mib } from '../../contracts/units.ts';
import type { GuestRecord } from '../../lab/bench/guest/summary.ts';
import type { RunRecord } from '../../lab/bench/measure.ts';
import { runCommand } from '../../lab/command.ts';
import { scriptPath } from '../../lib/installation.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { missingQemuTen } from '../support/qemu-ten.ts';

const missing = [...missingForLab(), ...missingQemuTen()];
const timeoutMs = 600_000;

/** The lines before the summary. */
async function runsOf<Run>(words: string): Promise<Run[]> {
  const output = await runCommand(
    [process.execPath, scriptPath('lab/bench/main.ts'), ...words.split(' '), '--json'], { timeoutMs });
  console.info(output);
  return output.trim().split('\n').slice(0, -1).map((line) => JSON.parse(line) as Run);
}

describeWith('bench migrate', [...missing, ...missingPrograms('libvirtd', 'virsh')], () => {
  it('migrates there and back with libvirt, over the measured link', async () => {
    const runs = await runsOf<RunRecord>('migrate --engines libvirt-tls --runs 2 --memory 128MiB --data 4MiB '
      + '--working-set 4MiB --dirty-rate 1MB --vcpus 1');
    expect(runs).toMatchObject([1, 2].map((run) => ({ run, outcome: 'completed', guestVerified: true })));
    for (const run of runs) {
      expect(run.wireBytes).toBeGreaterThan(8 * mib);
      expect(run.rounds).toBeGreaterThan(1);
      // Its QEMUs count as its own.
      expect(run.guestCpuSeconds).toBeGreaterThan(0);
    }
  }, timeoutMs);
});

describeWith('bench guest', missing, () => {
  it('loads both guests and finds their memory', async () => {
    const runs = await runsOf<GuestRecord>('guest --memory 192MiB --runs 1 --seconds 2');
    expect(runs.map(({ engine }) => engine)).toEqual(['direct', 'qemu']);
    for (const run of runs) {
      expect(Math.min(run.memoryPagesPerSecond, run.diskBytesPerSecond, run.networkBytesPerSecond)).toBeGreaterThan(0);
      expect(run.residentBytes).toBeGreaterThan(0.4 * 192 * mib);
    }
  }, timeoutMs);
});
