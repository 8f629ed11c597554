/**
 * The last pass, sent while the VM is paused: remaining memory, device state and final disk writes.
 * It produces a signed record, which binds no host until it is in the ledger.
 */
import type { TransferRecord } from '../../../../contracts/ownership.ts';
import type { ConvergenceDecision, SourceSession } from '../../../data-plane/sessions.ts';
import type { FrozenDisks, PeerConversation, SourceOptions } from '../ports.ts';

export interface LastPass {
  readonly record: TransferRecord;
  /** Device state may still be on its way when the record is complete. */
  readonly device: Promise<void>;
}

/** Memory, device state and disks at the same time. Failures: link/*, disk/mirror, engine/*. */
export async function sendLastPass(
  options: SourceOptions, decision: ConvergenceDecision, link: PeerConversation | null,
): Promise<LastPass> {
  const { world, vmm, migration, epoch, session, disks, deviceStateSocket } = options;
  const mode = decision.decision === 'post-copy' ? 'post-copy' as const : 'pre-copy' as const;
  const hasMirrors = disks.progress().mode !== 'none';
  const frozen = options.policy.exactness === 'before-resume' && link?.knows('disk-blocks') === true
    ? options.frozenDisks : null;
  const drained = hasMirrors
    ? disks.drained().then(() => compareBlocks(frozen, session)) : Promise.resolve();
  // Without mirrors at once, before the lanes wake up and take the CPUs.
  const send = (): Promise<void> => vmm.sendDeviceState(deviceStateSocket);
  const device = hasMirrors ? drained.then(send) : send();
  device.catch(() => undefined);
  const memory = session.finishMemory({ mode });
  const told = drained.then(() => link?.send({
    version: 1, kind: 'disks-drained', diskDigests: [...session.snapshot().diskDigests] }));
  const [finished] = await Promise.all([memory, told]);
  const record = world.sign({
    version: 1, migration, epoch,
    digest: finished.digest,
    missingDigest: finished.missingPageCount === 0 ? '' : finished.missingDigest,
    missingPageCount: finished.missingPageCount,
    ioSequence: session.snapshot().ioSequence,
  });
  return { record, device };
}

/** Before the device state leaves: QEMU gives its images up with that. */
async function compareBlocks(
  frozen: FrozenDisks | null, session: Pick<SourceSession, 'checkDisks'>,
): Promise<void> {
  if (frozen === null) return;
  try {
    await frozen.serve();
    await session.checkDisks(frozen.exports);
  } finally {
    await frozen.letGo();
  }
}
