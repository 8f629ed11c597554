/**
 * The observer that counts running copies by their vCPUs' CPU time, against real QEMUs whose state
 * is known. One mutant also counts a dying QEMU, which frees its memory in whichever thread is last,
 * and the other the start of the vCPUs' threads.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { runCommand } from '../../lab/command.ts';
import { seenAtOnce } from '../../lab/faults/verdict.ts';
import { threadStartNs, VcpuSightings, vcpuNs } from '../../lab/faults/vcpu-sightings.ts';
import { CopyWatch } from '../../lab/scenarios/dr/copy-watch.ts';
import { scriptPath } from '../../lib/installation.ts';
import { describeInLab } from '../support/lab-needs.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-observer-'));
const firmware = join(folder, 'loop.bin');
// Each pair of bytes jumps to itself.
writeFileSync(firmware, Buffer.alloc(1 << 16, Buffer.from([0xeb, 0xfe])));
afterAll(() => rmSync(folder, { recursive: true }));

function withDyingThreads(pid: number, startNs = threadStartNs): number | null {
  const read = (thread: string, file: string) => readFileSync(`/proc/${pid}/task/${thread}/${file}`, 'utf8');
  try {
    return readdirSync(`/proc/${pid}/task`).filter((thread) => read(thread, 'comm').startsWith('CPU '))
      .reduce((sum, thread) => sum + Math.max(0, parseInt(read(thread, 'schedstat')) - startNs), 0);
  } catch {
    return null;
  }
}

/** Returns a function that starts a paused QEMU, which the observers then watch. */
function watchedBy(...observers: VcpuSightings[]) {
  const pids = new Set<number>();
  const look = () => { for (const pid of pids) for (const one of observers) one.look(String(pid), pid); };
  const timer = setInterval(look, 50);
  onTestFinished(() => clearInterval(timer));
  return async (size: string, vcpuCount = 2) => {
    const child = spawn('qemu-system-x86_64', ['-name', 'copy,debug-threads=on', '-nodefaults', '-display', 'none', '-S', '-smp', `${vcpuCount}`,
      '-accel', 'tcg,thread=multi', '-bios', firmware, '-monitor', 'stdio', '-machine', 'pc,memory-backend=ram',
      '-m', size, '-object', `memory-backend-memfd,id=ram,size=${size},prealloc=on`]);
    onTestFinished(() => void child.kill('SIGKILL'));
    pids.add(child.pid!);
    look();
    let said = '';
    child.stdout.on('data', (text) => { said += text; });
    child.stdin.write('info status\n');
    await expect.poll(() => said, { timeout: 120_000 }).toContain('paused');
    return child;
  };
}

describeInLab('the observer of running copies', () => {
  it('sees a second QEMU only once it runs, and its mutant also as it starts', async () => {
    const [real, mutant] = [new VcpuSightings(vcpuNs), new VcpuSightings((pid) => withDyingThreads(pid, 0))];
    const paused = watchedBy(real, mutant);
    (await paused('16M')).stdin.write('cont\n');
    await expect.poll(() => seenAtOnce(real.sightings), { timeout: 60_000 }).toBe(1);
    const second = await paused('16M', 16);
    await expect.poll(() => seenAtOnce(mutant.sightings), { timeout: 60_000 }).toBe(2);
    await sleep(200);
    expect(seenAtOnce(real.sightings)).toBe(1);

    second.stdin.write('cont\n');
    await expect.poll(() => seenAtOnce(real.sightings), { timeout: 60_000 }).toBe(2);
  });

  it('sees a second QEMU only while it runs, and its mutant also as it dies', async () => {
    const [real, mutant] = [new VcpuSightings(vcpuNs), new VcpuSightings(withDyingThreads)];
    const paused = watchedBy(real, mutant);
    (await paused('16M')).stdin.write('cont\n');
    let kills = 0;
    for (; kills < 10 || (seenAtOnce(mutant.sightings) < 2 && kills < 300); kills += 1) {
      const child = await paused('512M');
      await sleep(100);
      child.kill('SIGKILL');
      await once(child, 'exit');
    }
    await sleep(200);
    console.info(`of ${kills} killed QEMUs that never ran, the mutant saw ${new Set(mutant.sightings.map(({ who }) => who)).size - 1} run`);
    expect(seenAtOnce(mutant.sightings)).toBeGreaterThan(1);
    expect(seenAtOnce(real.sightings)).toBe(1);

    (await paused('16M')).stdin.write('cont\n');
    await expect.poll(() => seenAtOnce(real.sightings), { timeout: 60_000 }).toBe(2);
  });

  it('counts no stopped QEMU that is being killed, by its process state, and its mutant does', async () => {
    const labs = [{ directories: { data: folder }, plan: { hosts: [] } }] as never;
    const [real, mutant] = [new CopyWatch(labs), new CopyWatch(labs, () => false)];
    // The test takes the samples.
    for (const one of [real, mutant]) one.close();
    const paused = watchedBy();
    (await paused('16M')).stdin.write('cont\n');
    const core = /^Cpus_allowed_list:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'utf8'))![1]!;
    let counts = [0, 0];
    for (let kills = 0; kills < 20 && counts[1] !== 2; kills += 1) {
      const child = await paused('16M');
      const exit = once(child, 'exit');
      await runCommand(['taskset', '--all-tasks', '--cpu-list', '--pid', core, `${child.pid}`]);
      child.kill('SIGSTOP');
      await expect.poll(() => readFileSync(`/proc/${child.pid}/stat`, 'utf8'), { timeout: 60_000 }).toContain(') T ');
      // The killer keeps the core that the QEMU needs to end, as a busy machine does.
      const killer = spawn('taskset', ['--cpu-list', core, 'chrt', '--fifo', '1', 'bash', '-c',
        `kill -KILL ${child.pid}; echo; until read -t 0; do :; done`]);
      onTestFinished(() => void killer.kill('SIGKILL'));
      expect(await Promise.race([once(killer.stdout, 'data'), once(killer.stderr, 'data')]).then(String)).toBe('\n');
      counts = [real, mutant].map((one) => one.sample().length);
      killer.stdin.end();
      await exit;
    }
    expect(counts).toEqual([1, 2]);
    expect(real.takeCountMax('copy')).toBe(1);

    (await paused('16M')).stdin.write('cont\n');
    expect(real.sample()).toEqual(['copy', 'copy']);
    expect(real.takeCountMax('copy')).toBe(2);
  });

  it('sees both copies in a campaign, if a host holds its lease for twice its time', async () => {
    const text = await runCommand([process.execPath, scriptPath('lab/faults/main.ts'), '--json', '--out', join(folder, 'results.jsonl'),
      '--cell', 'source-host lease-slow-50% at target/prepare/before'], { timeoutMs: 480_000 });
    expect(text.trim().split('\n').slice(0, 2).map((line) => JSON.parse(line)))
      .toMatchObject([{ fault: '-', vcpuRunningMax: 1 }, { vcpuRunningMax: 2, effectiveMax: 1 }]);
  });
});
