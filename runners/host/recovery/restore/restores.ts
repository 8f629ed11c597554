/** Instant boot: creates VMs over recovery points, and fills their disks while they run. */
import { rm, stat, statfs } from 'node:fs/promises';
import { CodedError, readFailure } from '../../../../contracts/failures.ts';
import type { VmName } from '../../../../contracts/identity.ts';
import { limits } from '../../../../contracts/limits.ts';
import { requireAllDisks } from '../../../../contracts/recovery/excluded-disks.ts';
import { isIsolatedSegment } from '../../../../contracts/recovery/restore.ts';
import type { PointSource, RestoreFilesInput } from '../../../../contracts/recovery/restore.ts';
import type { VmSpec } from '../../../../contracts/runner.ts';
import { formatBytes } from '../../../../contracts/units.ts';
import { pollUntil } from '../../../../lib/poll.ts';
import type { PointReader } from '../../../../lib/repository/point-reader.ts';
import { trySideFiles } from '../../../../lib/repository/try-point.ts';
import { advanceFill } from '../../../hypervisor/disk/fill.ts';
import {
  disconnectedPath, readRestoreRecord, restoreRecordPath, type RestoreRecord,
} from '../../../hypervisor/disk/restore-record.ts';
import { flushDirectory, writeDurably } from '../../../hypervisor/durable-file.ts';
import { diskPath } from '../../../hypervisor/vm-directory.ts';
import type { HostContext } from '../../host-context.ts';
import type { VmMutex } from '../../vm/vm-mutex.ts';
import type { VmOperations } from '../../vm/vm-operations.ts';
import { HostPointStore } from './point-store.ts';
import { allEnded, requireFit, writeRestoredFiles } from './restored-files.ts';

const pinRenewalMs = 3_600_000;
const retryMs = 15_000;
const qcow2ClusterBytes = 65_536;

/** What this runner knows about a VM that needs its point. QEMU and the record have the rest. */
interface Fill {
  percent: number;
  hasRoom: boolean;
  pinnedAtMs: number;
  storeProblem?: string | undefined;
  failure: { readonly error: unknown; readonly atMs: number } | null;
}

const newFill = (pinnedAtMs: number): Fill =>
  ({ percent: 0, hasRoom: false, pinnedAtMs, failure: null });

export class Restores {
  readonly store: HostPointStore;
  readonly #context: HostContext;
  readonly #turns: VmMutex;
  readonly #vms: VmOperations;
  readonly #fills = new Map<VmName, Fill>();
  readonly #tending = new Map<VmName, Promise<void>>();

  constructor(context: HostContext, turns: VmMutex, vms: VmOperations) {
    this.#context = context;
    this.#turns = turns;
    this.#vms = vms;
    this.store = new HostPointStore(context);
    context.hypervisor.usePointStore(this.store);
  }

  async withPoint<T>(
    { repository, ...point }: PointSource, signal: AbortSignal,
    use: (reader: PointReader) => Promise<T>,
  ): Promise<T> {
    const reader = await (await this.store.open(repository, point.vm, signal)).openPoint(point);
    const cancel = (): void => void reader.close();
    signal.addEventListener('abort', cancel);
    return use(reader).finally(() => {
      signal.removeEventListener('abort', cancel);
      return reader.close();
    });
  }

  /** Those of an encrypted VM must not pass through the disk. */
  trySideFiles(reader: PointReader, spec: VmSpec = reader.point.spec): Promise<void> {
    const { memoryDir, stateDir } = this.#context.config;
    return trySideFiles(reader, spec.encrypted ? memoryDir : stateDir);
  }

  /** See `RestoreHostActivities.restoreVmFiles`. */
  create(input: RestoreFilesInput, signal: AbortSignal): Promise<void> {
    const { hypervisor, world } = this.#context;
    const { vm, epoch, source, replaceKey } = input;
    const spec = hypervisor.checkedSpec(input.spec);
    const isDrill = input.isDrill === true;
    const record = { version: 1, source, key: `${epoch}/${replaceKey ?? ''}`, isDrill } as const;
    return this.#turns.take(vm, async () => {
      const { entry } = await this.#vms.claimName(vm);
      const { runState } = await hypervisor.look(vm);
      if (runState !== 'absent') {
        if ((await readRestoreRecord(hypervisor.paths(vm)))?.key === record.key) return;
        if (replaceKey === undefined) throw new CodedError('vm/exists', `${vm} has files here`);
        requireAllDisks(vm, entry.protection);
      }
      if (entry.phase !== 'owned') throw new CodedError('migration/open', vm);
      // A new epoch means that the VM has run since the caller took its last point.
      if (entry.epoch !== epoch || (runState !== 'absent' && runState !== 'stopped')) {
        throw new CodedError('restore/running', `${vm} was started meanwhile`);
      }
      await this.withPoint(source, signal, async (reader) => {
        requireFit(spec, reader.point);
        if (runState !== 'absent') await this.trySideFiles(reader, spec);
        await this.#vms.removeReplaced(vm);
        await hypervisor.createVm(spec, { origin: entry, fill: async ({ paths, uid }) => {
          await writeDurably(restoreRecordPath(paths), `${JSON.stringify(record)}\n`);
          if (input.disconnected === true) await writeDurably(disconnectedPath(paths), '');
          await allEnded([
            this.store.pin(paths, record),
            writeRestoredFiles(hypervisor.config, { reader, spec, paths, uid, isDrill }),
          ]);
        } }).catch(async (error: unknown) => {
          await this.store.release(hypervisor.paths(vm), record);
          throw error;
        });
        this.#fills.set(vm, newFill(world.nowMs()));
        // A recovery's branch starts from this point, so replication needs no comparison.
        const isRecovery = entry.recovery?.epoch === epoch && replaceKey === undefined;
        if (isRecovery) await this.#context.replication.expectDisks(vm, reader.point);
      });
    });
  }

  forget(vm: VmName): void {
    this.#fills.delete(vm);
  }

  percentOf(vm: VmName): number {
    return this.#fills.get(vm)?.percent ?? 0;
  }

  /** Why the repository keeps the fill from starting or going on. It stays during a retry. */
  storeProblemOf(vm: VmName): string | undefined {
    return this.#fills.get(vm)?.storeProblem;
  }

  async awaitFilled(vm: VmName, signal: AbortSignal): Promise<void> {
    const { hypervisor } = this.#context;
    await pollUntil(async () => {
      await this.tend(vm);
      if (await hypervisor.vmmPid(vm) === null) {
        throw new CodedError('vm/not-running', `${vm}: its disks fill only while it runs`);
      }
      if (await readRestoreRecord(hypervisor.paths(vm)) === null) return true;
      const { failure = null } = this.#fills.get(vm) ?? {};
      if (failure !== null) throw failure.error;
      return false;
    }, { timeoutMs: Infinity, intervalMs: 300, signal });
  }

  connect(vm: VmName): Promise<void> {
    const { hypervisor } = this.#context;
    return this.#turns.take(vm, async () => {
      const { spec, phase } = await this.#vms.ownEntry(vm);
      if (phase !== 'owned') throw new CodedError('migration/open', vm);
      if (spec.nics.some(({ segment }) => isIsolatedSegment(segment))) {
        throw new CodedError('input/invalid', `${vm} is a drill's copy and stays isolated`);
      }
      const paths = hypervisor.paths(vm);
      await rm(disconnectedPath(paths), { force: true });
      await flushDirectory(paths.directory);
      if ((await hypervisor.look(vm)).runState !== 'running') return;
      await (await this.#context.gatesOf(vm)).openNics();
      await (await hypervisor.monitor(vm)).announceSelf();
    });
  }

  /** One round of the background work for a VM. Concurrent calls share it. Never throws. */
  tend(vm: VmName): Promise<void> {
    const round = this.#tending.get(vm) ?? this.#tend(vm).finally(() => this.#tending.delete(vm));
    this.#tending.set(vm, round);
    return round;
  }

  async #tend(vm: VmName): Promise<void> {
    const { hypervisor, world, log } = this.#context;
    const fill = this.#fills.get(vm) ?? newFill(-Infinity);
    if (world.nowMs() < (fill.failure?.atMs ?? -Infinity) + retryMs) return;
    try {
      const record = await readRestoreRecord(hypervisor.paths(vm));
      if (record === null) return void this.#fills.delete(vm);
      this.#fills.set(vm, fill);
      fill.failure = null;
      // `create` may have replaced the state while this round waited for its turn.
      await this.#turns.take(vm, () => this.#advance(vm, this.#fills.get(vm) ?? fill));
      if (fill.hasRoom || record.isDrill) return;
      await this.#requireRoom(vm, record);
      fill.hasRoom = true;
    } catch (error) {
      fill.failure = { error, atMs: world.nowMs() };
      log.error({ vm, error: String(error) }, 'a restore is held up and will be retried');
    } finally {
      const failure = readFailure(fill.failure?.error);
      fill.storeProblem = failure?.code.startsWith('repository/') ? failure.detail : undefined;
    }
  }

  async #advance(vm: VmName, fill: Fill): Promise<void> {
    const { hypervisor, ledger, host, world, log } = this.#context;
    const paths = hypervisor.paths(vm);
    const record = await readRestoreRecord(paths);
    if (record === null) return;
    const isRunning = await hypervisor.vmmPid(vm) !== null;
    if (isRunning) await this.store.serve(paths, record);
    // A drill gives up on a host that is cut off, and deletes only the ledger's entry.
    if (record.isDrill && (await ledger.readVm(vm))?.owner !== host) return this.#vms.remove(vm);
    if (world.nowMs() > fill.pinnedAtMs + pinRenewalMs) {
      await this.store.pin(paths, record);
      fill.pinnedAtMs = world.nowMs();
    }
    if (!isRunning || !fill.hasRoom) return;
    const disks = (await hypervisor.spec(vm)).disks.map(({ name }) => name);
    fill.percent = await advanceFill((await hypervisor.monitor(vm)).qmp, paths, disks);
    if (fill.percent < 100) return;
    await this.store.detach(paths, record);
    log.info({ vm }, 'the restored disks are filled');
  }

  /** A full file system would pause every VM on it, so the VM rather stays on its point. */
  async #requireRoom(vm: VmName, { source }: RestoreRecord): Promise<void> {
    const { hypervisor, baselines, config: { stateDir } } = this.#context;
    let diskBytes = limits.diskReserveBytes;
    await this.withPoint(source, AbortSignal.timeout(pinRenewalMs), async (reader) => {
      for (const { name: disk } of (await hypervisor.spec(vm)).disks) {
        for await (const { length } of reader.extents({ disk, alignBytes: qcow2ClusterBytes })) {
          diskBytes += length;
        }
        diskBytes -= (await stat(diskPath(hypervisor.paths(vm), disk))).blocks * 512;
      }
    });
    await baselines.makeRoom(vm, { memoryBytes: 0, diskBytes });
    const { bavail, bsize } = await statfs(stateDir);
    if (diskBytes <= bavail * bsize) return;
    throw new CodedError('disk/full', `${formatBytes(diskBytes)} needed to fill the disks of `
      + `${vm}, ${formatBytes(bavail * bsize)} free in ${stateDir}`);
  }
}
