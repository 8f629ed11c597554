/**
 * The target side of verification: waits for the comparisons of memory and disks, repairs corrupt
 * data while the VM is paused, and reports the result. Damage is recorded durably before the VM is
 * stopped, so that a restarted runner does not resume it by mistake.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { plainReport } from '../../../../contracts/migration/verification.ts';
import type {
  VerificationMode, VerificationReport,
} from '../../../../contracts/migration/verification.ts';
import { CodedError } from '../../../../contracts/failures.ts';
import type { CheckedMemory } from '../../../data-plane/comparisons.ts';
import type { TargetSession } from '../../../data-plane/sessions.ts';
import { CheckTimeout } from './check-timeout.ts';
import type { TimeoutOptions } from './check-timeout.ts';
import { checkDisks } from './disk-check.ts';
import type { ArrivedDisks, TargetVmm, VmGates } from '../ports.ts';

/** The inputs of one verification. */
export interface Verification extends TimeoutOptions {
  readonly mode: VerificationMode;
  /** Epoch under which the VM runs here. */
  readonly epoch: number;
  readonly session: Pick<TargetSession, 'beginCheck' | 'waitChecked' | 'repair' | 'endCheck'
    | 'comparedDisks' | 'wrongBlocks' | 'fetchBlocks' | 'blocksLeft'>;
  /** Null where none are compared. */
  readonly disks: ArrivedDisks | null;
  readonly vmm: Pick<TargetVmm, 'pause' | 'goOn'>;
  readonly gates: Pick<VmGates, 'bindLease'>;
  /** Durably records that this VM is paused with damage; null clears the record. */
  readonly noteDamage: (report: VerificationReport | null) => Promise<void>;
  readonly log: Logger;
  /** Before it begins: the guest warms up. */
  readonly afterMs?: number;
}

const pagesText = (count: number): string => `${count} page${count === 1 ? '' : 's'}`;

/**
 * Runs once the VM runs here with every page; the tracking of its writes is off when it resolves.
 * Never rejects: what kept the check from its end is part of the report.
 */
export async function verifyArrival(check: Verification): Promise<VerificationReport> {
  const { mode, session, disks, log, afterMs = 0 } = check;
  if (mode === 'off') return plainReport('off', '');
  let timeout: CheckTimeout | null = null;
  try {
    if (afterMs > 0) await sleep(afterMs);
    const served = mode === 'after-resume' && disks !== null ? disks.serve() : Promise.resolve();
    served.catch(() => undefined);
    session.beginCheck();
    timeout = new CheckTimeout(check);
    const memory = await checkMemory(check, timeout);
    const report = disks === null ? memory : await checkDisks({
      session, disks, served, memory, timeout, log,
      whilePaused: (assumed, repair) => whilePaused(check, assumed, repair),
    });
    log[report.kind === 'exact' ? 'info' : 'error']({ exactness: report }, 'images were compared');
    return report;
  } catch (error) {
    const detail = error instanceof CodedError ? error.detail : String(error);
    log.error({ error: String(error) }, 'the check of the images did not end');
    return plainReport('unverified', detail);
  } finally {
    timeout?.end();
    await session.endCheck().catch(() => undefined);
    await disks?.letGo().catch(() => undefined);
  }
}

async function checkMemory(
  check: Verification, timeout: CheckTimeout,
): Promise<VerificationReport> {
  const { session, log } = check;
  const checked = await timeout.wait(session.waitChecked());
  if (typeof checked === 'string') return plainReport('unverified', checked);
  if (checked.wrongPageCount === 0) return reportOf(checked, { repaired: 0, damaged: 0 });
  const { wrongPageCount } = checked;
  log.error({ wrongPageCount }, 'wrong pages: pausing the VM for repair');
  const assumed = reportOf(checked, { repaired: 0, damaged: wrongPageCount });
  return whilePaused(check, assumed, async () => {
    const { repairedPageCount: repaired, writtenPageCount: damaged } = await session.repair();
    return reportOf(checked, { repaired, damaged });
  });
}

/**
 * What was damaged before stays so: the report is of all. Once nothing is wrong any more that is
 * durable before the VM goes on: if this runner can't let it, the next one does, or the sweep.
 */
async function whilePaused(
  check: Verification, assumed: VerificationReport, repair: () => Promise<VerificationReport>,
): Promise<VerificationReport> {
  const { vmm, gates, epoch, noteDamage, log } = check;
  await noteDamage(assumed);
  let report = assumed;
  try {
    await vmm.pause();
    report = await repair();
    await noteDamage(report.kind === 'damaged' ? report : null);
    if (report.kind === 'damaged') return report;
    await gates.bindLease(epoch);
    await vmm.goOn();
  } catch (error) {
    log.error({ error: String(error) }, 'the repair failed, or the VM could not resume');
  }
  return report;
}

function reportOf(
  checked: CheckedMemory, { repaired, damaged }: { repaired: number; damaged: number },
): VerificationReport {
  const { source, target, writtenPageCount, wrongPageCount } = checked;
  const resent = wrongPageCount === 0 ? source.wrongPageCount : 0;
  const kind = damaged > 0 ? 'damaged' : repaired > 0 ? 'repaired' : 'exact';
  const detail = damaged > 0
    ? `${pagesText(damaged)} of memory arrived wrong and were written before that was found`
    : repaired > 0 ? `${pagesText(repaired)} arrived wrong and were repaired in place`
      : resent > 0 ? `${pagesText(resent)} that tracking missed were sent again before the start`
        : '';
  return {
    kind, detail, wrongPageCount, repairedPageCount: repaired, damagedPageCount: damaged,
    writtenPageCount, source, target,
  };
}
