/** A host's part of failovers by a repository: it releases, salvages and reuses a VM's disks. */
import { rm, stat } from 'node:fs/promises';
import type { Steps } from '../../../activities/host-activities.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { requireAllDisks } from '../../../contracts/recovery/excluded-disks.ts';
import type {
  RecoveryHostActivities, ReusedDisks,
} from '../../../contracts/recovery/recovery.ts';
import { branchName } from '../../../contracts/recovery/repository.ts';
import type { Point } from '../../../contracts/recovery/repository.ts';
import { pointText } from '../../../contracts/recovery/restore.ts';
import type { PointSource } from '../../../contracts/recovery/restore.ts';
import { sharedDisks } from '../../../contracts/runner.ts';
import { keyArguments, qcow2Encryption } from '../../../lib/image/encrypted.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { PointReader } from '../../../lib/repository/point-reader.ts';
import { pointSocket, readRestoreRecord } from '../../hypervisor/disk/restore-record.ts';
import { keyPathOf } from '../../hypervisor/encryption/vault.ts';
import { writeGenerationId } from '../../hypervisor/hardware/generation-id.ts';
import { restoreStateFiles } from '../../hypervisor/hardware/state-files.ts';
import { runProgram } from '../../hypervisor/run-program.ts';
import { diskPath } from '../../hypervisor/vm-directory.ts';
import { holdsNamesake, writeOrigin } from '../../hypervisor/disk/vm-origin.ts';
import type { HostContext } from '../host-context.ts';
import { readEntry } from '../migration/ledger-steps.ts';
import { followCards } from '../vm/vm-edits.ts';
import { accepted } from './replication/capture-session.ts';
import { imageFiles, sideFiles } from './replication/vm-files.ts';
import type { Restores } from './restore/restores.ts';
import type { VmMutex } from '../vm/vm-mutex.ts';
import type { VmOperations } from '../vm/vm-operations.ts';
import { CopyGuard } from './copy-guard.ts';
import { isReplaced } from './copy-record.ts';
import type { CopyRecord } from './copy-record.ts';
import { cede, handedOver, markReleased, recoveredElsewhere } from './release.ts';

export interface RecoveryParts {
  readonly context: HostContext;
  readonly turns: VmMutex;
  readonly vms: VmOperations;
  readonly restores: Restores;
}

export class HostRecovery {
  readonly guard: CopyGuard;
  readonly #parts: RecoveryParts;

  constructor(parts: RecoveryParts) {
    this.#parts = parts;
    this.guard = new CopyGuard(parts.context, parts.turns, (vm, copy) => this.#salvage(vm, copy));
  }

  steps(): Steps<RecoveryHostActivities> {
    const { turns } = this.#parts;
    return {
      reuseDisks: ({ vm, source }, { signal }) =>
        turns.take(vm, () => this.#reuse(vm, source, signal)),
      releaseVm: ({ vm }) => turns.take(vm, () => this.#release(vm)),
      withdrawRecovery: ({ vm }) => turns.take(vm, () => this.#withdraw(vm)),
      confirmWitnessEnding: ({ vm }, { signal }) => this.#confirmEnding(vm, signal),
    };
  }

  async #confirmEnding(vm: VmName, signal: AbortSignal): Promise<void> {
    const { context: { replication }, vms } = this.#parts;
    const entry = await vms.ownEntry(vm);
    // Until replication has the new policy, it could still repeat the promise.
    await pollUntil(() => this.guard.entryOf(vm)?.protection?.witnessEnding,
      { timeoutMs: Infinity, intervalMs: 50, signal });
    if (entry.ceded !== undefined) return;
    const outcome = await replication.confirm(entry).catch((error: unknown) => {
      const { code, detail } = codedErrorOf(error);
      throw new CodedError(code, 'ending witness fencing needs the repository; if it is gone for '
        + `good, use \`novacron unprotect ${vm} --force\`. ${detail}`, error);
    });
    if (outcome === 'accepted') return;
    await this.guard.recheck(vm);
    const isLost = (await this.guard.record(vm))?.state !== 'current';
    if (isLost) throw new CodedError('replication/sealed', vm);
  }

  async #release(vm: VmName): Promise<void> {
    const { context: { hypervisor, replication }, vms } = this.#parts;
    let entry = await vms.ownEntry(vm);
    const { protection, ceded } = entry;
    if (protection === undefined) throw new CodedError('replication/unprotected', vm);
    if (ceded !== undefined && ceded !== handedOver) throw recoveredElsewhere(vm);
    if ((await this.guard.record(vm))?.state === 'saved') return;
    const store = await replication.openRepository(protection.repository, protection.id);
    const branch = { vm: protection.id, branch: protection.branch };
    if (ceded === undefined) {
      const [newest] = await store.listPoints({ ...branch, countMax: 1 });
      const isClosed = newest?.consistency === 'stopped' && newest.epoch >= entry.lastStarted;
      if (!isClosed || entry.desired !== 'stopped' || await hypervisor.vmmPid(vm) !== null) {
        throw new CodedError('restore/running', `${vm} was started during its handover`);
      }
      requireAllDisks(vm, newest);
      entry = await cede(this.#parts.context, entry, handedOver);
    }
    const newest = await markReleased(this.#parts.context, entry, protection);
    const point = newest && pointText(newest);
    await this.guard.update(
      vm, () => ({ version: 1, epoch: entry.epoch, protection, state: 'saved', point }));
  }

  /** A VM that has not run has no writes to save, and may have no files. */
  async #withdraw(vm: VmName): Promise<void> {
    const { context: { hypervisor }, vms } = this.#parts;
    const entry = await vms.ownEntry(vm);
    const { protection, recovery, lastStarted } = entry;
    if (protection === undefined) throw new CodedError('replication/unprotected', vm);
    if (recovery === undefined || lastStarted > 0 || await hypervisor.vmmPid(vm) !== null) {
      throw new CodedError('recovery/started', vm);
    }
    const { context } = this.#parts;
    await markReleased(context, await cede(context, entry, handedOver), protection);
    await this.guard.update(vm, (record) =>
      (record?.protection.branch === protection.branch ? { ...record, state: 'saved' } : record));
  }

  /**
   * Stores what an old copy has beyond its branch's last point, on a branch of its own. That
   * includes excluded disks, because the copy is then removed or overwritten.
   */
  async #salvage(vm: VmName, { protection, epoch }: CopyRecord): Promise<void> {
    const { host, hypervisor, replication, log } = this.#parts.context;
    await hypervisor.keys.unlock(vm);
    const [paths, spec] = [hypervisor.paths(vm), await hypervisor.spec(vm)];
    const { uid, imageStamp } = await hypervisor.identity(vm);
    const isUnused = imageStamp === null && await readRestoreRecord(paths) !== null;
    // Shared volumes stay on their server.
    if (isUnused || sharedDisks(spec).length > 0) return;
    const writtenAtMs = Math.max(...await Promise.all(
      spec.disks.map(async ({ name }) => (await stat(diskPath(paths, name))).mtimeMs)));
    await this.#fillOffline(vm, uid);
    const store = await replication.openRepository(protection.repository, protection.id);
    const [last] = await store.listPoints(
      { vm: protection.id, branch: protection.branch, countMax: 1 });
    const { writer } = accepted(await store.openWriter({
      vm: protection.id, branch: branchName(epoch, `salvage-${host}`), epoch, salvage: true,
      parent: last === undefined ? null
        : { vm: last.vm, branch: last.branch, sequence: last.sequence },
      details: { host }, spoolDirectory: paths.directory,
    }));
    try {
      for (const [disk, source] of imageFiles(paths, spec, uid)) {
        await writer.capture({ disk, source, bitmap: null, upload: true });
      }
      const { point } = accepted(await writer.commit({
        capturedAtMs: Math.max(Math.round(writtenAtMs), last?.capturedAtMs ?? 0), spec,
        consistency: 'crash', details: { host }, files: await sideFiles(paths),
      }));
      log.warn({ vm, point: pointText(point), changedBytes: point.changedBytes },
        'the unreplicated writes of the old copy are saved');
    } finally {
      await writer.close();
    }
  }

  /** Completes disks that still depend on the point that they booted from. */
  async #fillOffline(vm: VmName, uid: number): Promise<void> {
    const { context: { hypervisor, config }, restores } = this.#parts;
    const paths = hypervisor.paths(vm);
    const restore = await readRestoreRecord(paths);
    if (restore === null) return;
    await restores.store.serve(paths, restore);
    const keyPath = keyPathOf(paths);
    const server = { type: 'unix', path: pointSocket(paths) };
    for (const { name } of (await hypervisor.spec(vm)).disks) {
      const image = {
        driver: 'qcow2', file: { driver: 'file', filename: diskPath(paths, name) },
        backing: { driver: 'nbd', export: name, server },
        ...keyPath !== undefined && qcow2Encryption,
      };
      const words = [...keyArguments(keyPath), '-b', '', `json:${JSON.stringify(image)}`];
      await runProgram([...config.qemuImg, 'rebase', ...words],
        { failure: 'host/files', environment: config.qemu.environment, timeoutMs: 0, uid });
    }
    await restores.store.detach(paths, restore);
  }

  async #reuse(vm: VmName, source: PointSource, signal: AbortSignal): Promise<ReusedDisks | null> {
    const { context: { host, hypervisor, replication, world }, vms, restores } = this.#parts;
    const [record, entry] = [await this.guard.record(vm), await readEntry(world, vm)];
    const isRecorded = entry?.owner === host && entry.lastStarted === 0
      && entry.ceded === undefined && entry.recovery !== undefined
      && pointText(entry.recovery.point) === pointText(source);
    const tryBoot = (reader: PointReader) => restores.trySideFiles(reader);
    if (record === null) {
      const isInTheWay = (await hypervisor.look(vm)).runState !== 'absent'
        || (entry?.owner === host && entry.ceded === undefined && entry.lastStarted > 0);
      if (isRecorded) return null;
      if (!isInTheWay) return restores.withPoint(source, signal, tryBoot).then(() => null);
      throw new CodedError('vm/exists', `${host} has a ${vm} of unknown history; delete it first`);
    }
    await hypervisor.keys.unlock(vm);
    const spec = await hypervisor.spec(vm);
    if (isRecorded && record.state === 'current' && !isReplaced(record, entry)) {
      // An earlier attempt has made these files.
      return record.point === null ? null : { spec, changedBytes: 0, downloadedBytes: 0 };
    }
    if (record.state !== 'saved') {
      await this.guard.recheck(vm);
      throw new CodedError('recovery/old-copy', `${vm} on ${host}`);
    }
    return restores.withPoint(source, signal, async (reader) => {
      const { disks } = reader.point;
      // A VM that the ledger has deleted is recovered under a new key.
      const hasOldKey = spec.encrypted
        && (entry === null || await holdsNamesake(hypervisor.paths(vm), entry));
      const isUsable = (entry?.owner ?? host) === host && sharedDisks(spec).length === 0
        && record.protection.id === source.vm && spec.encrypted === reader.point.spec.encrypted
        && !hasOldKey && await readRestoreRecord(hypervisor.paths(vm)) === null
        && spec.disks.length === Object.keys(disks).length
        && spec.disks.every(({ name, sizeBytes }) => disks[name] === sizeBytes);
      if (!isUsable) return tryBoot(reader).then(() => vms.remove(vm)).then(() => null);
      const changedBytes = record.point === pointText(source) ? 0
        : await replication.suspended(vm, () => this.#patch(vm, reader));
      if (isRecorded) await followCards(hypervisor, entry);
      if (isRecorded) await this.#adopt(entry, reader.point);
      return { spec, changedBytes, downloadedBytes: (await reader.traffic()).downloadedBytes };
    });
  }

  async #patch(vm: VmName, reader: PointReader): Promise<number> {
    const { hypervisor } = this.#parts.context;
    const [paths, spec] = [hypervisor.paths(vm), await hypervisor.spec(vm)];
    const { uid } = await hypervisor.identity(vm);
    await this.guard.update(vm, (record) => record && { ...record, point: null });
    let changedBytes = 0;
    for (const [disk, target] of imageFiles(paths, spec, uid)) {
      changedBytes += (await reader.patch({ disk, target })).changedBytes;
    }
    await restoreStateFiles(reader, { paths, uid });
    const point = pointText(reader.point);
    await this.guard.update(vm, (record) => record && { ...record, point });
    return changedBytes;
  }

  /** The kept disks join the branch that the recovery has opened. */
  async #adopt({ vm, epoch, protection, createdAtMs }: VmEntry, point: Point): Promise<void> {
    const { hypervisor, replication } = this.#parts.context;
    await writeOrigin(hypervisor.paths(vm), { createdAtMs });
    await writeGenerationId(await hypervisor.spec(vm), hypervisor.paths(vm));
    // A console check must not match what the old copy printed.
    await rm(hypervisor.paths(vm).serialLog, { force: true });
    await replication.expectDisks(vm, point);
    await this.guard.update(vm, (record) =>
      (record && protection ? { ...record, epoch, protection, state: 'current' } : null));
  }
}
