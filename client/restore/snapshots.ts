/** Snapshots of a protected VM: recovery points that are kept under a name. */
import { revertVmType, snapshotVmType, type Snapshot } from '../../contracts/guest/snapshot.ts';
import { parseRevertVmInput, parseSnapshotVmInput } from '../../contracts/workflow-input.ts';
import { dropSnapshot, listSnapshots, noSnapshot } from '../../lib/repository/snapshots.ts';
import type { ClientContext } from '../context.ts';
import {
  durationText, readDurationMs, readVmName, refuseUnknownOptions, type Duration,
} from '../parse.ts';
import { runRestore, waitKeys, type RestoreResult, type RestoreWait } from './restores.ts';

export interface RevertOptions extends RestoreWait {
  /** Time for the guest to shut down; 0 powers it off. Default: 60 s. */
  readonly grace?: Duration | undefined;
}

export interface SnapshotSource {
  /** Default: the repository that protects the VM, or else all. */
  readonly from?: string | undefined;
}

/** `create` and `revert` throw an OutcomeError unless they completed. */
export interface Snapshots {
  create(vm: string, name: string, options?: Omit<RestoreWait, 'wait'>): Promise<RestoreResult>;
  /** Oldest first. It needs no such VM in the cluster. */
  list(vm: string, options?: SnapshotSource): Promise<readonly Snapshot[]>;
  /** Shuts the VM down, saves its disks as a point for 7 days, and boots it from the snapshot. */
  revert(vm: string, name: string, options?: RevertOptions): Promise<RestoreResult>;
  delete(vm: string, name: string, options?: SnapshotSource): Promise<Snapshot>;
}

const repositories = () => import('../replication/repositories.ts');

async function list(
  context: ClientContext, name: string, options: SnapshotSource = {},
): Promise<Snapshot[]> {
  refuseUnknownOptions(options, ['from']);
  const [vm, ledger] = [readVmName(name), await context.backend.ledger()];
  const { protection } = await ledger.readVm(vm) ?? {};
  const from = options.from ?? protection?.repository;
  const { open } = await repositories();
  const found: Snapshot[] = [];
  for (const { name: repository } of from ? [{ name: from }] : await ledger.listRepositories()) {
    const snapshots = await listSnapshots(await open(context, repository), vm);
    found.push(...snapshots.map((one) => ({ ...one, repository })));
  }
  return found;
}

export const snapshotsOf = (context: ClientContext): Snapshots => ({
  create: async (vm, snapshot, options = {}) => {
    refuseUnknownOptions(options, ['request', 'onProgress', 'signal']);
    return runRestore(context, ['snapshot', snapshotVmType, parseSnapshotVmInput],
      { ...options, vm, snapshot });
  },
  list: (vm, options) => list(context, vm, options),
  revert: async (vm, snapshot, { grace = '60s', ...options } = {}) => {
    refuseUnknownOptions(options, waitKeys);
    const graceMs = readDurationMs(
      { text: durationText(grace), option: context.optionName('grace'), bareUnit: 's' });
    return runRestore(context, ['revert', revertVmType, parseRevertVmInput],
      { ...options, vm, snapshot, graceMs });
  },
  delete: async (vm, name, options) => {
    const found = (await list(context, vm, options)).find((one) => one.name === name);
    if (found === undefined) throw noSnapshot(vm, name);
    await dropSnapshot(await (await repositories()).open(context, found.repository), found);
    return found;
  },
});
