/**
 * Encrypts the files of a stopped VM. They are built in a second VM directory inside its own.
 * Renaming that one is the commit: before it the old files are untouched, and after it a runner
 * only has to move the new ones into place, which it does before it opens any.
 */
import { existsSync } from 'node:fs';
import { readdir, rename, rm, stat, statfs } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import { limits } from '../../../contracts/limits.ts';
import { localDisks, type VmSpec } from '../../../contracts/runner.ts';
import { formatBytes } from '../../../contracts/units.ts';
import type { CreateProgress } from '../../../contracts/vm-lifecycle.ts';
import { copyImage, imageContext, measureQcow2, snapshotCountOf } from '../disk/image.ts';
import { requireRestoreComplete } from '../disk/restore-record.ts';
import { flushDirectory, flushTree, readTailBytes, writeDurably } from '../durable-file.ts';
import { stateFileBytesMax } from '../hardware/state-files.ts';
import type { HypervisorConfig } from '../hypervisor-config.ts';
import { previousLog } from '../log-rotation.ts';
import { diskPath, makeVmDirectory, vmPaths, type VmPaths } from '../vm-directory.ts';
import { storedForm } from './small-files.ts';
import { dropVault, requireTmpfs, type VaultKey } from './vault.ts';

interface Conversion {
  readonly config: HypervisorConfig;
  readonly paths: VmPaths;
  readonly uid: number;
  /** The spec that the files match now. */
  readonly before: VmSpec;
}

const inner = ({ directory }: VmPaths, name: 'encrypting' | 'encrypted'): VmPaths =>
  vmPaths(directory, name as VmName);

/** Failures: restore/incomplete, input/invalid, disk/full, host/files. */
export async function requireConvertible(conversion: Conversion): Promise<void> {
  const { config, paths, uid, before } = conversion;
  requireRestoreComplete(before.name, paths);
  await requireTmpfs(config.memoryDirectory);
  let neededBytes = limits.diskReserveBytes;
  for (const { name, format } of localDisks(before)) {
    const path = diskPath(paths, name);
    if (format === 'qcow2' && await snapshotCountOf(path) > 0) {
      throw new CodedError('input/invalid', `disk ${name} has internal snapshots, which encrypting `
        + `would lose; remove them with \`qemu-img snapshot -d\` from ${path}`);
    }
    neededBytes += format === 'raw' ? (await stat(path)).blocks * 512
      : await measureQcow2(path, imageContext(config, { paths, uid }));
  }
  const { bavail, bsize } = await statfs(paths.directory);
  if (neededBytes <= bavail * bsize) return;
  throw new CodedError('disk/full', `${formatBytes(neededBytes)} needed to encrypt ${before.name}, `
    + `${formatBytes(bavail * bsize)} free on ${config.host}`);
}

interface Running {
  readonly abort: AbortController;
  progress: CreateProgress | null;
}

/** A conversion can take hours, so it outlives the activity attempt that has begun it. */
export class Conversions {
  readonly #running = new Map<string, Running>();
  readonly #cancelled = new Map<string, CodedError>();

  /** Returns the spec that the files match afterwards. The caller holds the VM's mutex. */
  run(conversion: Conversion, key: VaultKey): Promise<VmSpec> {
    const { name } = conversion.before;
    const reason = this.#cancelled.get(name);
    if (reason !== undefined) return Promise.reject(reason);
    const running = { abort: new AbortController(), progress: null };
    this.#running.set(name, running);
    return encryptFiles(conversion, key, running).finally(() => this.#running.delete(name));
  }

  progress(vm: VmName): CreateProgress | null {
    return this.#running.get(vm)?.progress ?? null;
  }

  /** Also cancels those of starts that wait ahead of `turn`. No effect after the commit. */
  cancelUntil(vm: VmName, turn: Promise<void>): Promise<void> {
    const reason = new CodedError('migration/cancelled', `the encryption of ${vm} was cancelled`);
    this.#running.get(vm)?.abort.abort(reason);
    this.#cancelled.set(vm, reason);
    return turn.finally(() => this.#cancelled.delete(vm));
  }
}

async function encryptFiles(
  conversion: Conversion, key: VaultKey, running: Running,
): Promise<VmSpec> {
  const { signal } = running.abort;
  const { config, paths, uid, before } = conversion;
  await requireConvertible(conversion);
  const disks = before.disks.map((disk) => ({ ...disk, format: 'qcow2' as const }));
  const [spec, next] = [{ ...before, disks, encrypted: true as const }, inner(paths, 'encrypting')];
  try {
    await makeVmDirectory(next, spec, { uid, gid: uid, key });
    for (const { name, format, sizeBytes } of before.disks) {
      const onProgress = (part: number): void => {
        running.progress = { disk: name, encrypting: true, percent: Math.floor(part * 100) };
      };
      onProgress(0);
      await copyImage({ format, path: diskPath(paths, name) },
        { disk: { format: 'qcow2', sizeBytes }, path: diskPath(next, name) },
        { ...imageContext(config, { paths: next, uid }), signal, onProgress });
    }
    for (const file of ['seed', 'firmwareVars', 'tpmState'] as const) {
      if (!existsSync(paths[file])) continue;
      const content = await readTailBytes(paths[file], stateFileBytesMax);
      await writeDurably(next[file], await storedForm(next, file, content), { uid });
    }
    await flushTree(next.directory);
    signal.throwIfAborted();
  } catch (error) {
    await dropUncommitted(paths);
    if (!(error instanceof CodedError) || error.code !== 'vm/image-refused') throw error;
    throw new CodedError(/no space left/i.test(error.detail) ? 'disk/full' : 'host/files',
      `disk ${running.progress?.disk} of ${spec.name} on ${config.host}: ${error.detail}`, error);
  }
  await rename(next.directory, inner(paths, 'encrypted').directory);
  await flushDirectory(paths.directory);
  await finishConversion(paths);
  return spec;
}

async function dropUncommitted(paths: VmPaths): Promise<void> {
  const next = inner(paths, 'encrypting');
  await dropVault(next);
  await rm(next.directory, { recursive: true, force: true });
}

/** Moves the files of a committed conversion into place, or removes those of an interrupted one. */
export async function finishConversion(paths: VmPaths): Promise<void> {
  await dropUncommitted(paths);
  const next = inner(paths, 'encrypted');
  if (!existsSync(next.directory)) return;
  const copies = (await readdir(paths.directory)).filter((name) => name.endsWith('.copy'));
  const log = basename(previousLog(paths, paths.serialLog));
  for (const name of [...copies, log]) await rm(join(paths.directory, name), { force: true });
  for (const name of await readdir(next.disksDirectory).catch(() => [])) {
    await rename(join(next.disksDirectory, name), join(paths.disksDirectory, name));
  }
  await flushDirectory(paths.disksDirectory);
  for (const name of await readdir(next.directory)) {
    const path = join(paths.directory, name);
    if (path === paths.disksDirectory) continue;
    if (path === paths.runDirectory) await rm(path, { recursive: true, force: true });
    await rename(join(next.directory, name), path);
  }
  await flushDirectory(paths.directory);
  await rm(next.directory, { recursive: true });
}
