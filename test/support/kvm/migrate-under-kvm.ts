/**
 * Runs on the nested host: starts a KVM guest, and migrates it to and fro with the hypervisor layer
 * and the memory engine while it rewrites memory and answers pings. Prints one JSON line for each.
 */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import { hostName, incarnation, vmName } from '../../../contracts/identity.ts';
import { mib } from '../../../contracts/units.ts';
import { guestPagesOf } from '../../../lab/bench/guest/huge-pages.ts';
import { runCommand } from '../../../lab/command.ts';
import { readQemuProgram } from '../../../lab/guest-image.ts';
import { cacheDirectory, nativeProgram } from '../../../lib/installation.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { Hypervisor } from '../../../runners/hypervisor/hypervisor.ts';
import { probeQemu } from '../../../runners/hypervisor/qemu-binary.ts';
import { EngineLab } from '../engine-lab.ts';

const [vm, memoryBytes, address] = [vmName('nested'), 192 * mib, '198.18.1.10'];
const state = '/var/lib/novacron';
const launch = () => ({ vm, epoch: 1, incarnation: incarnation(randomBytes(16).toString('hex')) });

process.umask(0o022);
const images = realpathSync(join(cacheDirectory, 'guest'));
const { command, environment, qemuImg = [] } = readQemuProgram();
const qemu = await probeQemu({ command, environment, imgCommand: qemuImg });
const engine = new EngineLab();

async function openHost(number: number, vhostNet: boolean): Promise<Hypervisor> {
  const memoryDirectory = `/dev/shm/h${number}`;
  mkdirSync(memoryDirectory);
  const host = new Hypervisor({
    host: hostName(`h${number}`), vmsDirectory: join(state, `h${number}`), memoryDirectory, qemu,
    volumes: null, guardCommand: [nativeProgram('guard')], accelerator: 'kvm', vhostNet,
    uids: { first: 61_000 + number * 100, count: 100 }, imageDirectories: [images],
    bridges: { lan: { bridge: 'br0' } }, firmware: { uefiCode: '', uefiVars: '' },
    logger: pino({ level: 'warn' }),
  });
  await host.open();
  return host;
}

/** Waits until the witness in the guest has counted on there; returns the damage that it found. */
async function countsOn(host: Hypervisor): Promise<number> {
  const log = (): string => readFileSync(host.paths(vm).serialLog, 'utf8');
  const ticks = () => [...log().matchAll(/tick \d+ failures (\d+)/g)];
  if (await pollUntil(() => ticks().length >= 10, { timeoutMs: 200_000, intervalMs: 1_000 })) {
    return Number(ticks().at(-1)?.[1]);
  }
  throw new Error(`the guest makes no progress: ${log().slice(-2_000)}`);
}

async function migrate(from: Hypervisor, to: Hypervisor): Promise<object> {
  const running = await from.describe(vm);
  const [monitor, incoming] = [await from.monitor(vm), await to.createTarget({ running, ...launch() })];
  const vmmOn = async (host: Hypervisor) => ({
    pid: await host.vmmPid(vm) ?? 0, memoryPath: (await host.identity(vm)).memoryPath ?? '' });
  const [old, fresh] = [await vmmOn(from), await vmmOn(to)];
  const hugeShareOf = (pid: number) =>
    guestPagesOf(readFileSync(`/proc/${pid}/smaps`, 'utf8'), memoryBytes).hugePageShare;
  const hugeBefore = hugeShareOf(old.pid);
  const { incomingSocket } = to.paths(vm);
  const deviceSocket = join(from.paths(vm).runDirectory, 'device-out.sock');
  const { source, target } = engine.sessions({
    source: old, target: fresh, memoryBytes, postCopy: false, bandwidth: 0, downtimeBudgetMs: 5_000,
    sockets: { incomingSocket, deviceSocket, uid: (await from.identity(vm)).uid },
  });
  await Promise.all([monitor.prepareMigration(), incoming.armIncoming(incomingSocket)]);
  await source.connect();
  source.startPreCopy();
  const { decision } = await source.waitConverged();
  await monitor.stopVcpus();
  await Promise.all([source.finishMemory({ mode: 'pre-copy' }), incoming.waitIncomingCompleted(),
    monitor.migrateDeviceState(deviceSocket)]);
  await incoming.cont();
  await incoming.announceSelf();
  target.beginCheck();
  const [{ wrongPageCount }] = await Promise.all([target.waitChecked(), source.checkImage()]);
  const { round } = source.snapshot();
  console.info(`${wrongPageCount} wrong pages after ${Math.round(process.uptime())} s`);
  await Promise.all([source.close(), target.close()]);
  await from.deleteVm(vm);
  const failures = await countsOn(to);
  await runCommand(['busybox', 'ping', '-c', '1', '-W', '20', address]);
  const threads = await runCommand(['sh', '-c', `cat /proc/${fresh.pid}/task/*/comm`]);
  return {
    decision, round, wrongPageCount, failures, hasVhost: threads.includes('vhost'),
    hugeBefore, hugeAfter: hugeShareOf(fresh.pid),
    group: readFileSync(`/proc/${fresh.pid}/cgroup`, 'utf8').trim(),
  };
}

await runCommand(['ip', '-batch', '-'], { input:
  'link set lo up\nlink add br0 up type bridge\naddress add 198.18.1.1/24 dev br0\n' });
await engine.open();
const [plain, vhost] = [await openHost(1, false), await openHost(2, true)];
await vhost.createVm({
  version: 1, name: vm, vcpuCount: 1, memoryBytes, machineType: 'pc-i440fx-7.2', cpuModel: 'qemu64',
  nics: [{ name: 'n0', macAddress: '52:4e:43:00:00:10', address: `${address}/24`, segment: 'lan' }],
  disks: [], failover: 'none',
  boot: { kind: 'kernel', kernel: `${images}/vmlinuz`, initrd: `${images}/initrd`, commandLine:
    'console=ttyS0 quiet mitigations=off cryptomgr.notests novacron.pattern=4M novacron.rate=200K' },
});
await (await vhost.startCold(launch())).cont();
console.info(`started after ${Math.round(process.uptime())} s`);
await countsOn(vhost);
console.info(`booted after ${Math.round(process.uptime())} s`);
// The card writes these into guest memory, with vhost-net from a kernel thread.
spawn('busybox', ['ping', '-q', '-i', '0.5', '-s', '8000', address], { stdio: 'ignore' });
console.info(JSON.stringify(await migrate(vhost, plain)));
console.info(JSON.stringify(await migrate(plain, vhost)));
process.exit(0);
