/**
 * Adopts a target that a dead runner prepared: a waiting VMM with partial data, or one whose guest
 * already runs and still misses pages.
 */
import { CodedError } from '../../../contracts/failures.ts';
import type { HostName, MigrationId, VmName } from '../../../contracts/identity.ts';
import { identityUri } from '../../../contracts/identity.ts';
import type { HostActivities } from '../../../contracts/migration.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { bytes } from '../../../contracts/units.ts';
import { closeExports } from '../../hypervisor/disk/mirror.ts';
import type { HostContext } from '../host-context.ts';
import type { IncomingVmm } from './incoming-vmm.ts';
import { ResumedTarget } from '../migration/post-copy.ts';

/** Whether an earlier runner prepared this migration and its VMM still waits. */
export async function isLeft(
  { readNote, hypervisor }: Pick<HostContext, 'readNote' | 'hypervisor'>,
  { vm, migration, epoch, running, policy }: Parameters<HostActivities['prepareTarget']>[0],
): Promise<boolean> {
  // A VMM loads one stream in its life, and this one may have begun to.
  if (policy.engine === 'stream') return false;
  // The ways to shared volumes are a runner's own.
  if (running.disks.some(({ shared }) => shared !== undefined)) return false;
  const note = await readNote(vm);
  if (note?.side !== 'target' || note.stage !== 'open' || note.migration !== migration
    || note.epoch !== epoch) return false;
  return (await hypervisor.look(vm)).runState === 'incoming';
}

/** Adopts the VMM and closes its exports, which the caller must reopen. */
export async function adoptLeft(
  { hypervisor, log }: Pick<HostContext, 'hypervisor' | 'log'>, vm: VmName,
): Promise<IncomingVmm> {
  const [monitor, { incarnation }] = await Promise.all([
    hypervisor.monitor(vm), hypervisor.identity(vm),
  ]);
  if (incarnation === null) throw new CodedError('vm/not-running', `${vm} has no incarnation`);
  await closeExports(monitor.qmp);
  log.warn({ vm, incarnation }, 'the prepared VMM is adopted with what it has received');
  return { monitor, incarnation, isFilled: true, isArmed: true };
}

/** Opens a session that resumes the post-copy. Failure: vm/not-running. */
export async function resumeArrival(
  { hypervisor, lanes, log }: Pick<HostContext, 'hypervisor' | 'lanes' | 'log'>,
  { vm, migration, previous, ready, startedBy, epoch }: VmEntry,
): Promise<{
  readonly migration: MigrationId; readonly source: HostName; readonly epoch: number;
  readonly move: ResumedTarget;
}> {
  const [{ memoryPath }, vmmPid, spec] = await Promise.all([
    hypervisor.identity(vm), hypervisor.vmmPid(vm), hypervisor.spec(vm),
  ]);
  if (migration === null || previous === null || ready === null || memoryPath === null
    || vmmPid === null || startedBy === null) {
    throw new CodedError('vm/not-running', `the post-copy of ${vm} has no VMM here any more`);
  }
  const session = lanes.resume({
    migration, epoch: epoch - 1,
    sourceIdentity: identityUri({ role: 'host', name: previous }),
    memoryPath,
    memoryBytes: bytes(spec.memoryBytes),
    vmmPid,
    deviceStateSocket: hypervisor.paths(vm).incomingSocket,
    disks: [],
    postCopyAllowed: true,
    balloon: false,
    adopted: false, pageGroup: null, rdma: null,
    exactness: 'off',
    planted: null,
  });
  const move = new ResumedTarget({
    session, digest: ready.digest, epoch, log: log.child({ vm, migration }) });
  return { migration, source: previous, epoch: epoch - 1, move };
}
