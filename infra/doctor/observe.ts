/** The probes of `novacron doctor`: each tries the real feature, has a timeout and cleans up. */
import { execFile } from 'node:child_process';
import {
  closeSync, existsSync, fdatasyncSync, mkdtempSync, openSync, readFileSync, readdirSync, rmSync,
  statfsSync, statSync, writeSync,
} from 'node:fs';
import { readFile } from 'node:fs/promises';
import { freemem, release, totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { z } from 'zod';
import { readConfigFile } from '../../lib/input-file.ts';
import { cacheDirectory, nativeProgram } from '../../lib/installation.ts';
import { probeAccelerator, proveEmulation } from '../../lib/kvm/accelerator.ts';
import { tmpfsOptionsOf } from '../../lib/memory-mount.ts';
import { defaultUidBase, readSubordinateRanges, uidRangeProblem } from '../../lib/uid-range.ts';
import { swtpmConfinement } from './apparmor.ts';
import { runnerPrograms, type KernelProbe, type Observations } from './findings.ts';

const run = promisify(execFile);
const programMsMax = 10_000;
const syncCount = 50;

const tmpfsType = 0x01021994;

/** The file system of this host's `memoryDir`, or of the default one. */
async function observeGuestMemory(memoryDir: string): Promise<Observations['guestMemory']> {
  let path = memoryDir;
  const isMountPoint = (): boolean =>
    existsSync(path) && statSync(path).dev !== statSync(dirname(path)).dev;
  while (path !== dirname(path) && !isMountPoint()) path = dirname(path);
  const { type, blocks, bsize } = statfsSync(path);
  const policy = await readFile('/sys/kernel/mm/transparent_hugepage/shmem_enabled', 'utf8')
    .catch(() => '');
  return {
    path, isTmpfs: type === tmpfsType, sizeBytes: blocks * bsize, ...await tmpfsOptionsOf(path),
    isDenied: policy.includes('[deny]'),
  };
}

async function outputOf(command: string, args: readonly string[]): Promise<string | null> {
  try {
    return (await run(command, [...args], { timeout: programMsMax })).stdout;
  } catch {
    return null;
  }
}

const clockSourceFile = '/sys/devices/system/clocksource/clocksource0/current_clocksource';

const readText = (path: string): string =>
  (existsSync(path) ? readFileSync(path, 'utf8').trim() : '');

async function probeKernel(): Promise<KernelProbe | null> {
  const text = await outputOf(nativeProgram('probe'), []);
  return text === null ? null : JSON.parse(text) as KernelProbe;
}

/** Versioned machine types, newest first; aliases are left out because they differ by host. */
export function parseMachineTypes(text: string): string[] {
  return [...text.matchAll(/^(pc-(?:i440fx|q35)-\d+\.\d+)\s/gm)]
    .flatMap(([, name]) => (name === undefined ? [] : [name]))
    .toSorted((a, b) => b.localeCompare(a, 'en', { numeric: true }));
}

/** Creates a bridge-family set with a timeout, in a temporary network namespace. */
async function tryBridgeSet(): Promise<string | null> {
  const rules = 'add table bridge novacron_probe; '
    + 'add set bridge novacron_probe gate { type ether_addr . ifname; flags timeout; }; '
    + 'add element bridge novacron_probe gate { 02:00:00:00:00:01 . "probe0" timeout 1s }';
  try {
    await run('unshare', ['--net', 'nft', rules], { timeout: programMsMax });
    return null;
  } catch (error) {
    return error instanceof Error ? error.message.split('\n')[1] ?? error.message : String(error);
  }
}

/** Median of 50 durable writes of 4 KiB in a folder. */
function measureSync(parent: string): number | null {
  const folder = mkdtempSync(join(parent, 'novacron-doctor-'));
  const file = openSync(join(folder, 'sync'), 'w');
  try {
    const page = Buffer.alloc(4096, 1);
    const times = Array.from({ length: syncCount }, () => {
      const started = performance.now();
      writeSync(file, page);
      fdatasyncSync(file);
      return performance.now() - started;
    });
    return times.toSorted((a, b) => a - b)[syncCount >> 1] ?? null;
  } finally {
    closeSync(file);
    rmSync(folder, { recursive: true, force: true });
  }
}

const tryOrNull = <T>(measure: () => T): T | null => {
  try {
    return measure();
  } catch {
    return null;
  }
};

function secondQemuVersion(): string | null {
  const text = readText(join(cacheDirectory, 'qemu-10/qemu.json'));
  return text === '' ? null : (JSON.parse(text) as { version: string }).version;
}

const isOnPath = (program: string): boolean =>
  (process.env['PATH'] ?? '').split(':').some((folder) => existsSync(join(folder, program)));

const defaultHostConfig = '/etc/novacron/host.json';
const hostKeys = z.looseObject({
  uidBase: z.int().default(defaultUidBase), stateDir: z.string().default('/var/lib/novacron'),
  memoryDir: z.string().default('/dev/shm/novacron'), memoryOvercommit: z.number().default(1),
});

/** The default file may be absent, or readable only by root. */
const readHostKeys = (path: string | undefined): z.infer<typeof hostKeys> => (path === undefined
  ? tryOrNull(() => readHostKeys(defaultHostConfig)) ?? hostKeys.parse({})
  : readConfigFile({ path, schema: hostKeys }));

/** Runs all probes, within about 20 s. `fresh` ignores the cached accelerator. */
export async function observeHost(
  { fresh, hostConfig }: { readonly fresh: boolean; readonly hostConfig?: string | undefined },
): Promise<Observations> {
  const { uidBase, stateDir, memoryDir, memoryOvercommit } = readHostKeys(hostConfig);
  const stateDisk = existsSync(stateDir) ? stateDir : '/var/lib';
  const accelerator = await probeAccelerator({ fresh });
  const versionText = await outputOf('qemu-system-x86_64', ['--version']);
  const machines = await outputOf('qemu-system-x86_64', ['-machine', 'help']);
  return {
    kernelRelease: release(),
    accelerator,
    emulationProblem: accelerator.accelerator === 'kvm' ? null : await proveEmulation(),
    kernel: await probeKernel(),
    qemuVersion: /version (\d+\.\d+(?:\.\d+)?)/.exec(versionText ?? '')?.[1] ?? null,
    machineTypes: parseMachineTypes(machines ?? ''),
    secondQemuVersion: secondQemuVersion(),
    congestionControls: readText('/proc/sys/net/ipv4/tcp_available_congestion_control').split(' '),
    rdmaDevices: tryOrNull(() => readdirSync('/sys/class/infiniband')) ?? [],
    hasCgroup2: existsSync('/sys/fs/cgroup/cgroup.controllers'),
    bridgeSetProblem: await tryBridgeSet(),
    programsMissing: Object.keys(runnerPrograms).filter((program) => !isOnPath(program)),
    uidRangeProblem: uidRangeProblem(uidBase, readSubordinateRanges()),
    isRoot: process.getuid?.() === 0,
    syncMsP50: tryOrNull(() => measureSync(stateDisk)),
    memoryBytes: totalmem(),
    memoryFreeBytes: freemem(),
    guestMemory: await observeGuestMemory(memoryDir).catch(() => null),
    hasSwap: /^SwapTotal:\s+[1-9]/m.test(readText('/proc/meminfo')),
    memoryOvercommit,
    diskFreeBytes: tryOrNull(() => {
      const disk = statfsSync(stateDisk);
      return disk.bavail * disk.bsize;
    }),
    clockSource: readText(clockSourceFile) || 'unknown',
    swtpmConfinement: swtpmConfinement(stateDir),
  };
}
