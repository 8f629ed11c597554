/** Backup jobs of a real libvirt: no failure of ours fails a write or leaves a job open. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statfsSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { startLibvirtHost, type LibvirtHost } from '../../lab/libvirt/host.ts';
import { scriptPath } from '../../lib/installation.ts';
import { endLeftJob, openBackupJob, type JobOrder, type JobPlace } from '../../runners/host/libvirt/backup-job.ts';
import { Checkpoints } from '../../runners/host/libvirt/checkpoints.ts';
import { observeDomain, type DomainDisk } from '../../runners/host/libvirt/domain-view.ts';
import { removeCrashedJobs } from '../../runners/host/libvirt/process-directories.ts';
import { Libvirt } from '../../runners/host/libvirt/virsh.ts';
import { QmpClient } from '../../runners/hypervisor/qmp/client.ts';
import { describeWith } from '../support/lab-needs.ts';
import { missingForLibvirt } from '../support/libvirt-stage.ts';
import { until } from '../support/move-stage.ts';
import { clearStuckJob, signalQemu, statusOf } from '../support/stuck-job.ts';

const uuid = '0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b31';

describeWith("a domain's backup job", missingForLibvirt(), () => {
  let [dir, scratch] = ['', ''];
  let host: LibvirtHost;
  let place: JobPlace;
  let disk: DomainDisk;
  const order = (msMax = 60_000): JobOrder => ({ disks: [{ disk }], around: (begin) => [begin], freezes: false, msMax });
  const write = (range: string): Promise<string> =>
    host.virsh('qemu-monitor-command', uuid, '--hmp', `qemu-io -d ua-sda "write -P 7 ${range}"`);
  const qemuLog = (): Promise<string> => runCommand([...host.enter, 'sh', '-c', 'cat /var/log/libvirt/qemu/*.log']);
  const failedWrites = async (range: string): Promise<number> => {
    const countIn = (text: string): number => text.split('write failed').length - 1;
    const before = countIn(await qemuLog());
    return countIn(await write(range)) + countIn(await qemuLog()) - before;
  };
  const resize = (bytes: number) => runCommand(['mount', '-o', `remount,size=${bytes}`, scratch]);
  const fill = (): Promise<string> => {
    const { blocks, bfree, bsize } = statfsSync(scratch);
    return resize((blocks - bfree) * bsize);
  };
  const ourFiles = (): string[] => readdirSync(place.libvirt.path(place.process.directory)).filter((name) => name.includes('novacron'));
  const untilNoJob = () => expect.poll(() => host.virsh('domjobinfo', uuid), { timeout: 60_000 }).toContain('None');

  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), 'jobs-'));
    chmodSync(dir, 0o755);
    mkdirSync(scratch = join(dir, 'libvirt/var/lib/libvirt'), { recursive: true });
    await runCommand(['mount', '-t', 'tmpfs', '-o', 'size=2G,mode=755', 'none', scratch]);
    host = await startLibvirtHost({ dir, name: 'libvirt', usesOwnQemu: true,
      environment: { LIBVIRT_LOG_OUTPUTS: `2:file:${dir}/monitor.log`, LIBVIRT_LOG_FILTERS: '2:qemu.qemu_monitor 3:*' } });
    writeFileSync(join(dir, 'disk.raw'), Buffer.alloc(32 * mib, 1));
    writeFileSync(join(dir, 'domain.xml'), `<domain type='qemu'><name>a "b" &amp; c'd</name><uuid>${uuid}</uuid>
      <memory unit='MiB'>64</memory><os><type machine='pc'>hvm</type></os><devices><controller type='scsi' model='virtio-scsi'/>
      <disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='${dir}/disk.raw'/>
      <target dev='sda' bus='scsi'/><alias name='ua-sda'/></disk></devices></domain>`);
    writeFileSync(join(dir, 'plain.xml'), `<domainbackup mode='pull'><server transport='unix' socket='/var/lib/libvirt/qemu/s'/>
      <disks><disk name='sda' type='file'><scratch file='/var/lib/libvirt/qemu/plain'/></disk></disks></domainbackup>`);
    await host.virsh('create', join(dir, 'domain.xml'), '--paused');
    const libvirt = new Libvirt(host.outside('.'));
    const view = (await observeDomain(libvirt, uuid))!;
    [place, disk] = [{ libvirt, uuid, directory: dir, process: view.process! }, view.disks[0]!];
  });
  beforeEach(({ onTestFailed }) => onTestFailed(async () => console.error((await qemuLog()).slice(-500))));
  afterAll(async () => {
    await host?.end();
    await runCommand(['umount', '--lazy', scratch]);
    rmSync(dir, { recursive: true, force: true });
  });

  it('is told from the jobs that a crash of the host has left, whose files are removed', async () => {
    const [job, own] = [await openBackupJob(place, order()), place.libvirt.path(place.process.directory)];
    const files = ourFiles();
    // A shorter and a longer name with the same ID, and an ID that is not in use.
    const stale = [own.slice(0, -1), `${own}2`, own.replace(/domain-\d+-/, 'domain-99-')];
    for (const path of stale) await runCommand(['cp', '-a', own, path]);
    expect((await observeDomain(place.libvirt, uuid))?.process?.directory).toBe(place.process.directory);
    await removeCrashedJobs(place.libvirt);
    expect(files).toEqual(['novacron.sda', 'novacron.sock']);
    expect(ourFiles()).toEqual(files);
    for (const path of stale) expect(readdirSync(path)).toEqual(readdirSync(own).filter((name) => !files.includes(name)));
    expect(await job.close()).toBe('intact');
  });

  it('does not have QEMU format an image, because a query of the disks can crash it meanwhile', async () => {
    expect(await (await openBackupJob(place, order())).close()).toBe('intact');
    const sent = readFileSync(join(dir, 'monitor.log'), 'utf8').match(/"execute":"blockdev-(add|create)"/g);
    expect(new Set(sent)).toEqual(new Set(['"execute":"blockdev-add"']));
  });

  it('does not blame free space when the domain has stopped', async () => {
    const process = { ...place.process, directory: `${place.process.directory}-gone` };
    await expect(openBackupJob({ ...place, process }, order())).rejects.toMatchObject({ code: 'libvirt/refused', detail: 'domain is not running' });
  });

  it('fails no look at the domain while it begins or ends', async () => {
    const jobs = new Set<string | null | undefined>();
    for (let round = 0; round < 20; round++) {
      const ended = new AbortController();
      const look = async () => {
        while (!ended.signal.aborted) jobs.add((await observeDomain(place.libvirt, uuid))?.process?.job);
      };
      const job = openBackupJob(place, order()).then((one) => one.close()).finally(() => ended.abort());
      await Promise.all([look(), look(), look(), job]).finally(() => job);
    }
    expect([...jobs]).toEqual(expect.arrayContaining([null, 'Backup']));
  });

  it("fails the guest's write if its scratch file has no space reserved, and that disk is full", async () => {
    await host.virsh('backup-begin', uuid, join(dir, 'plain.xml'));
    await fill();
    expect(await failedWrites('0 4M')).toBe(1);
    await resize(2_048 * mib);
    await host.virsh('domjobabort', uuid);
    await untilNoJob();
  });

  it('fails no write on a full disk, ends by itself, and does not begin again', async () => {
    const job = await openBackupJob(place, order());
    // The script is held, so that the write meets the full disk while the job is still open.
    const pid = (await runCommand(['pgrep', '-o', '-f', `backup-job.sh .* ${dir} `])).trim();
    process.kill(Number(pid), 'SIGSTOP');
    await fill();
    const failedCount = await failedWrites('0 32M').finally(() => process.kill(Number(pid), 'SIGCONT'));
    await untilNoJob();
    expect([failedCount, await job.close(), ourFiles()]).toEqual([0, 'full', []]);
    await expect(openBackupJob(place, order())).rejects.toMatchObject({ code: 'repository/spool-full' });
    await resize(2_048 * mib);
  });

  it('ends when half of the free space is gone', async () => {
    const job = await openBackupJob(place, order());
    await resize(900 * mib);
    await untilNoJob();
    expect(await job.close()).toBe('full');
    await resize(2_048 * mib);
  });

  it('begins although the disk has grown since it was seen', async () => {
    const checkpoints = new Checkpoints(place);
    const target = 'sdb';
    await runCommand(['qemu-img', 'create', '-f', 'qcow2', join(dir, 'grown.qcow2'), '4M']);
    await host.virsh('attach-disk', uuid, join(dir, 'grown.qcow2'), target, '--subdriver', 'qcow2');
    const { disks } = (await observeDomain(place.libvirt, uuid))!;
    const checkpoint = { name: 'novacron-a', targets: [target] } as const;
    await (await openBackupJob(place, { ...order(), disks: disks.map((one) => ({ disk: one })), around: await checkpoints.aroundBegin(null, checkpoint) })).close();
    await host.virsh('blockresize', uuid, target, '8M');
    const job = await openBackupJob(place, { ...order(), disks: [{ disk }, { disk: disks[1]!, since: checkpoint.name }], around: await checkpoints.aroundBegin(checkpoint, null) });
    expect(await job.close()).toBe('intact');
    await host.virsh('detach-disk', uuid, target);
  });

  it('ends at its deadline, and says so', async () => {
    const job = await openBackupJob(place, order(1_000));
    await untilNoJob();
    expect(await job.close()).toBe('late');
  });

  it("is void once the operator has aborted it, and leaves the operator's own job alone", async () => {
    const job = await openBackupJob(place, order());
    await host.virsh('domjobabort', uuid);
    await host.virsh('backup-begin', uuid, join(dir, 'plain.xml'));
    expect(await job.close()).toBe('lost');
    await endLeftJob(place);
    expect(await host.virsh('backup-dumpxml', uuid)).toContain('plain');
    await host.virsh('domjobabort', uuid);
    await untilNoJob();
  });

  it('ends although libvirtd was restarted meanwhile', async () => {
    const job = await openBackupJob(place, order());
    await host.restart('KILL');
    expect([await job.close(), await host.virsh('domjobinfo', uuid)]).toEqual(['intact', expect.stringContaining('None')]);
  });

  it('ends for lack of space while libvirtd is down, and the next one begins', async () => {
    const job = await openBackupJob(place, order());
    const home = place.libvirt.path(place.process.directory);
    const ask = async (command: string, args = {}) => {
      const qmp = await QmpClient.connect({ socketPath: join(home, 'monitor.sock'), timeoutMs: 30_000 });
      return qmp.execute(command, { arguments: args }).finally(() => qmp.close());
    };
    await host.restart('KILL', async () => {
      expect(await ask('query-jobs')).toMatchObject([{ type: 'backup', status: 'running' }]);
      await fill();
      await expect.poll(() => ask('query-jobs'), { timeout: 60_000, interval: 1_000 }).toMatchObject([{ status: 'concluded' }]);
      const { size } = statSync(join(home, 'novacron.sda'));
      await ask('human-monitor-command', { 'command-line': 'qemu-io -d ua-sda "write -P 7 0 32M"' });
      expect(statSync(join(home, 'novacron.sda')).size).toBe(size);
      await resize(2_048 * mib);
    });
    expect([await job.close(), await host.virsh('domjobinfo', uuid), ourFiles()]).toEqual(['full', expect.stringContaining('None'), []]);
    expect(await (await openBackupJob(place, order())).close()).toBe('intact');
  });

  it('ends when its runner is killed', async () => {
    const program = `
      const { openBackupJob } = await import(${JSON.stringify(scriptPath('runners/host/libvirt/backup-job.ts'))});
      const { Libvirt } = await import(${JSON.stringify(scriptPath('runners/host/libvirt/virsh.ts'))});
      const [place, disk, root] = JSON.parse(process.argv[1]);
      await openBackupJob({ ...place, libvirt: new Libvirt(root) }, { disks: [{ disk }], around: (begin) => [begin], msMax: 6e5 });
      console.log('open');`;
    const runner = spawn(process.execPath, ['--input-type=module', '-e', program, JSON.stringify([place, disk, host.outside('.')])],
      { stdio: ['ignore', 'pipe', 'inherit'] });
    await once(runner.stdout, 'data');
    expect(await host.virsh('domjobinfo', uuid)).toContain('Backup');
    runner.kill('SIGKILL');
    await untilNoJob();
    await until('its files are gone', async () => ourFiles().length === 0 || null, 30_000);
  });

  it('is ended by the next runner if its script was killed too', async () => {
    const job = await openBackupJob(place, order());
    process.kill(Number(await runCommand(['pgrep', '-o', '-f', `backup-job.sh .* ${dir} `])), 'SIGKILL');
    expect([await job.close(), await host.virsh('domjobinfo', uuid)]).toEqual(['lost', expect.stringContaining('Backup')]);
    await endLeftJob(place);
    expect([await host.virsh('domjobinfo', uuid), ourFiles()]).toEqual([expect.stringContaining('None'), []]);
    expect(readFileSync(join(dir, 'disk.raw')).equals(Buffer.alloc(32 * mib, 7))).toBe(true);
  });

  it('is reported with a remedy that works if libvirtd crashes as it begins', async () => {
    await host.virsh('define', join(dir, 'domain.xml'));
    const name = await host.virsh('domname', uuid);
    expect(await clearStuckJob(host, name)).toBe(false);
    await signalQemu(host, name, 'STOP');
    const begun = host.virsh('backup-begin', uuid, join(dir, 'plain.xml')).catch(String);
    await expect.poll(() => statusOf(host, name), { timeout: 60_000 }).toContain("async='backup'");
    await host.restart('KILL', () => signalQemu(host, name, 'CONT'));
    await begun;
    const queryCount = () => readFileSync(join(dir, 'monitor.log'), 'utf8').split('"execute":"query-blockstats"').length;
    const before = queryCount();
    await expect(observeDomain(place.libvirt, uuid)).rejects.toMatchObject({ code: 'libvirt/job-stuck' });
    expect(queryCount(), 'the disks are not queried while a job begins').toBe(before);
    expect(await clearStuckJob(host, name)).toBe(true);
    const { process, disks } = (await observeDomain(place.libvirt, uuid))!;
    const job = await openBackupJob({ ...place, process: process! }, { ...order(), disks: [{ disk: disks[0]! }] });
    expect(await job.close()).toBe('intact');
  });
});
