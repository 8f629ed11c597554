/**
 * Verification of local disks: compares the target's images block by block with the source's frozen
 * ones. A differing block that the guest has not written is corrupt, and is repaired while the VM
 * is paused. Blocks that the guest has written are never touched.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import type {
  DiskComparison, VerificationReport,
} from '../../../../contracts/migration/verification.ts';
import { CodedError } from '../../../../contracts/failures.ts';
import type { TargetSession } from '../../../data-plane/sessions.ts';
import type { CheckTimeout } from './check-timeout.ts';
import type { ArrivedDisks } from '../ports.ts';

/**
 * A write in flight is marked only when it ends, so the marks are read this often before pausing.
 */
const looksMax = 3;
const pollAgainMs = 100;

/**
 * Checks that the writes through the gate equal those that the source's mirrors sent. Failure:
 * migration/digest.
 */
export function requireEqualDisks(
  received: readonly string[], sent: readonly string[] | undefined,
): void {
  const wrong = sent?.findIndex((digest, disk) => digest !== received[disk]) ?? -1;
  if (wrong === -1) return;
  throw new CodedError('migration/digest', `disk ${wrong}: the mirror's writes add up to`
    + ` ${received[wrong]} here, to ${sent?.[wrong]} at the source`);
}

/** Before the start nobody has written: whatever differs is wrong. Failure: migration/digest. */
export async function requireEqualBlocks(
  session: Pick<TargetSession, 'comparedDisks'>,
): Promise<void> {
  const { differingBlockCount: count } = await session.comparedDisks();
  if (count === 0) return;
  throw new CodedError(
    'migration/digest', `${blocksText(count)} of the disks differ from the source's`);
}

const blocksText = (count: number): string => `${count} block${count === 1 ? '' : 's'}`;

type Finding = Pick<VerificationReport, 'kind' | 'detail'>;
const byWeight: readonly VerificationReport['kind'][] = [
  'off', 'exact', 'repaired', 'unverified', 'damaged'];

/** One report of memory and disks: the worse of both, and what there is to say of either. */
function withDisks(
  memory: VerificationReport, { kind, detail }: Finding, disks?: DiskComparison,
): VerificationReport {
  const isWorse = byWeight.indexOf(kind) > byWeight.indexOf(memory.kind);
  return {
    ...memory, kind: isWorse ? kind : memory.kind,
    detail: [memory.detail, detail].filter((text) => text !== '').join('; '),
    ...(disks === undefined ? {} : { disks }),
  };
}

/** What the check of the disks needs of that of the memory. */
interface DiskCheck {
  readonly session: Pick<
    TargetSession, 'comparedDisks' | 'wrongBlocks' | 'fetchBlocks' | 'blocksLeft'>;
  readonly log: Logger;
  readonly disks: ArrivedDisks;
  /** Resolves when they can be read. */
  readonly served: Promise<void>;
  readonly memory: VerificationReport;
  readonly timeout: CheckTimeout;
  /** Pauses the VM for a repair; it resumes unless damage remains. */
  readonly whilePaused: (
    assumed: VerificationReport, repair: () => Promise<VerificationReport>) =>
      Promise<VerificationReport>;
}

/** Adds the result of the disks to the memory's report. Never rejects. */
export async function checkDisks(check: DiskCheck): Promise<VerificationReport> {
  try {
    return await compareAndRepair(check);
  } catch (error) {
    const detail = error instanceof CodedError ? error.detail : String(error);
    return withDisks(check.memory, { kind: 'unverified', detail: `disks: ${detail}` });
  }
}

async function compareAndRepair(check: DiskCheck): Promise<VerificationReport> {
  const { session, disks, served, memory, timeout, whilePaused, log } = check;
  await served;
  const compared = await timeout.wait(session.comparedDisks());
  if (typeof compared === 'string') {
    return withDisks(memory, { kind: 'unverified', detail: `disks: ${compared}` });
  }
  const { differingBlockCount, ...figures } = compared;
  const report = (wrongBlockCount: number, finding: Finding): VerificationReport =>
    withDisks(memory, finding, {
      ...figures, wrongBlockCount, writtenBlockCount: differingBlockCount - wrongBlockCount });
  const suspected = differingBlockCount === 0 ? 0 : await countWrong(check);
  if (suspected === 0) return report(0, { kind: 'exact', detail: '' });
  log.error({ suspected }, 'wrong blocks of disks: pausing the VM for repair');
  const fetched = await timeout.wait(session.fetchBlocks(disks.store))
    .catch((error: unknown) => String(error));
  const damaged = (count: number, why: string): VerificationReport => report(count, {
    kind: 'damaged', detail: `${blocksText(count)} of the disks arrived wrong: ${why}` });
  return whilePaused(damaged(suspected, 'not repaired'), async () => {
    await disks.serveWritten();
    const wrong = await session.wrongBlocks();
    if (wrong === 0) return report(0, { kind: 'exact', detail: '' });
    if (typeof fetched === 'string') return damaged(wrong, fetched);
    await disks.write(await session.fetchBlocks(disks.store));
    const left = await session.blocksLeft();
    if (left > 0) return damaged(left, 'they could not be written');
    return report(wrong, {
      kind: 'repaired',
      detail: `${blocksText(wrong)} of the disks arrived wrong and were repaired in place; the`
        + ' guest may have read them before',
    });
  });
}

/** Blocks that differ and have no mark of the guest. */
async function countWrong(
  { disks, session }: Pick<DiskCheck, 'session' | 'disks'>,
): Promise<number> {
  for (let look = 1; ; look += 1) {
    await disks.serveWritten();
    const count = await session.wrongBlocks();
    if (count === 0 || look === looksMax) return count;
    await sleep(pollAgainMs);
  }
}
