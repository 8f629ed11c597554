/**
 * Tests whether KVM works by running a guest, because /dev/kvm can open and then hang.
 *
 * The guest is one boot sector that writes a byte to QEMU's debug exit port. It needs working
 * firmware, real mode and port I/O, and makes QEMU exit. The result is cached for a day.
 */
import { spawn } from 'node:child_process';
import {
  accessSync, closeSync, constants, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync,
  rmSync, statSync, writeFileSync,
} from 'node:fs';
import { release, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { cacheDirectory } from '../installation.ts';

/** The accelerator for this host, and the reason. */
export interface AcceleratorReport {
  readonly accelerator: 'kvm' | 'tcg';
  readonly reason: string;
  /** Duration of the probe; 0 if no guest was run. */
  readonly probeMs: number;
  /** The guest ran out of time, which a busy machine causes as well as a broken KVM. */
  readonly hasTimedOut?: boolean;
}

const defaultQemu = 'qemu-system-x86_64';
/** Timeout of the probe guest. Under a working KVM it takes half a second. */
const defaultTimeoutMs = 8_000;
const timedOut = 'a guest of 9 instructions did not end';
/**
 * A host's KVM changes with its kernel and its settings; the kernel's release is part of the key.
 */
const cacheMsMax = 24 * 3_600_000;
const cacheFile = join(cacheDirectory, 'accelerator.json');
/** isa-debug-exit ends QEMU with (value << 1) | 1. */
const exitValue = 0x2a;
const expectedExitCode = (exitValue << 1) | 1;

/**
 * Whether VMMs can open the device. They run as their own users, to which the guard adds the
 * device's group (runners/hypervisor/device-group.ts). Pure.
 */
export function isOpenToVmms(
  { mode, gid }: { readonly mode: number; readonly gid: number },
): boolean {
  return (mode & 0o006) === 0o006 || (gid !== 0 && (mode & 0o060) === 0o060);
}

/** mov dx,0x501; mov al,value; out dx,al; hlt; jmp $ — then the boot signature. */
function bootSector(): Buffer {
  const sector = Buffer.alloc(512);
  Buffer.from([0xba, 0x01, 0x05, 0xb0, exitValue, 0xee, 0xf4, 0xeb, 0xfe]).copy(sector);
  sector.writeUInt16LE(0xaa55, 510);
  return sector;
}

/** Descriptor of a file with these bytes that no directory lists. */
function openNameless(data: Buffer): number {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-probe-'));
  const path = join(folder, 'boot.img');
  try {
    writeFileSync(path, data);
    return openSync(path, 'r+');
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Boots the probe guest; resolves with null if it ran, else with the problem. */
async function bootProbe(
  accelerator: 'kvm' | 'tcg', qemu: string, timeoutMs: number, signal?: AbortSignal,
): Promise<string | null> {
  // Nothing of it outlasts us, even if we are killed: the image has no name any more when QEMU gets
  // it, and a QEMU that hangs has its own end.
  let image: number;
  try {
    image = openNameless(bootSector());
  } catch (error) {
    return `the test guest's disk cannot be written: ${(error as Error).message}`;
  }
  const child = spawn('timeout', [
    '--signal=KILL', String(timeoutMs / 1_000 + 1), qemu,
    '-accel', accelerator, '-machine', 'pc', '-m', '16M', '-nodefaults', '-no-user-config',
    '-display', 'none', '-drive', 'file=/dev/fd/3,format=raw,if=ide',
    '-device', 'isa-debug-exit,iobase=0x501,iosize=1',
  ], { stdio: ['ignore', 'ignore', 'pipe', image], signal });
  closeSync(image);
  let stderr = '';
  child.stderr?.on('data', (chunk: Buffer) => { stderr = `${stderr}${chunk}`.slice(-400); });
  return new Promise((resolve) => {
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      // `timeout` passes it on as the end of QEMU; its own signal is a second later.
      child.kill('SIGTERM');
    }, timeoutMs);
    const end = (problem: string | null): void => {
      clearTimeout(timer);
      resolve(problem);
    };
    child.on('error', (error) => { end(error.message); });
    child.on('close', (code) => {
      if (code === expectedExitCode) end(null);
      else if (isLate) end(`${timedOut} within ${timeoutMs / 1000} s`);
      else end(stderr.trim() || `QEMU ended with ${code ?? 'a signal'}`);
    });
  });
}

interface CachedReport {
  readonly key: string;
  readonly atMs: number;
  readonly report: AcceleratorReport;
}

function readCache(key: string, nowMs: number): AcceleratorReport | null {
  try {
    const cached = JSON.parse(readFileSync(cacheFile, 'utf8')) as CachedReport;
    const isFresh = cached.key === key && nowMs - cached.atMs < cacheMsMax && nowMs >= cached.atMs;
    return isFresh ? cached.report : null;
  } catch {
    return null;
  }
}

/** Neither reads nor writes the cache. A cancelled probe reports tcg. */
export async function probeUncached(
  { qemu = defaultQemu, timeoutMs = defaultTimeoutMs, signal }: {
    readonly qemu?: string; readonly timeoutMs?: number; readonly signal?: AbortSignal;
  } = {},
): Promise<AcceleratorReport> {
  try {
    accessSync('/dev/kvm', constants.R_OK | constants.W_OK);
  } catch {
    return { accelerator: 'tcg', reason: '/dev/kvm is missing or cannot be opened', probeMs: 0 };
  }
  if (!isOpenToVmms(statSync('/dev/kvm'))) {
    const reason = '/dev/kvm is accessible only to root: give a group read and write access, '
      + 'e.g. a udev rule with GROUP="kvm", MODE="0660"';
    return { accelerator: 'tcg', reason, probeMs: 0 };
  }
  if (existsSync('/sys/module/kvm_pvm')) {
    const reason = 'KVM runs without hardware virtualisation here (kvm_pvm): guests hang '
      + 'unless their kernel was built for it';
    return { accelerator: 'tcg', reason, probeMs: 0 };
  }
  const startedMs = performance.now();
  const problem = await bootProbe('kvm', qemu, timeoutMs, signal);
  const probeMs = Math.round(performance.now() - startedMs);
  return problem === null
    ? { accelerator: 'kvm', reason: `a guest booted under KVM in ${probeMs} ms`, probeMs }
    : { accelerator: 'tcg', reason: `KVM does not run guests here: ${problem}`, probeMs,
      hasTimedOut: problem.startsWith(timedOut) };
}

/**
 * Returns the accelerator for this host. Never throws: the fallback is tcg, which runs
 * everywhere. `fresh` ignores the cache.
 */
export async function probeAccelerator(
  { qemu = defaultQemu, fresh = false, timeoutMs = defaultTimeoutMs }: {
    readonly qemu?: string; readonly fresh?: boolean; readonly timeoutMs?: number;
  } = {},
): Promise<AcceleratorReport> {
  const key = `${release()} ${qemu}`;
  const cached = fresh ? null : readCache(key, Date.now());
  if (cached !== null) return cached;
  const report = await probeUncached({ qemu, timeoutMs });
  try {
    mkdirSync(dirname(cacheFile), { recursive: true });
    const cached: CachedReport = { key, atMs: Date.now(), report };
    writeFileSync(cacheFile, JSON.stringify(cached));
  } catch { /* without a writable cache, every call probes */ }
  return report;
}

/** Boots the same guest under TCG: proves that QEMU and its firmware work at all. */
export const proveEmulation = (qemu = defaultQemu): Promise<string | null> =>
  bootProbe('tcg', qemu, defaultTimeoutMs);
