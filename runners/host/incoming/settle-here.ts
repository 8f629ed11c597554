/**
 * Settle proposed by the target: control may be down, and it never settles a migration from another
 * site.
 */
import { timing } from '../../../contracts/limits.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { HostContext } from '../host-context.ts';
import { proposeUntilAnswered } from '../migration/ledger-steps.ts';
import type { TargetMigration } from '../migration/target/target-migration.ts';
import { damageOf } from './since-start.ts';

/** Settles the migration of a VM that runs here with every page. Idempotent. */
export async function settleHere(
  { world, points }: Pick<HostContext, 'world' | 'points'>,
  { vm, migration, epoch }: Pick<VmEntry, 'vm' | 'migration' | 'epoch'>,
): Promise<void> {
  if (migration === null) return;
  await points.of(vm)('target/settle', () => proposeUntilAnswered(
    world, [{ kind: 'settle', vm, migration, epoch, missingPageCount: 0 }]));
}

/** An incoming migration. */
export interface Arrival {
  readonly migration: string;
  /** Before its Commit. */
  readonly epoch: number;
  readonly move: Pick<TargetMigration, 'session' | 'isChecked'>;
  /** When a sweep first found that only the settle is left. */
  wholeSinceMs?: number;
}

/** Like `settleHere`, for repeated calls: waits until the ledger would accept it from a target. */
export async function settleAlone(
  context: HostContext, entry: VmEntry, arrival: Arrival,
): Promise<void> {
  const { migration, epoch, move } = arrival;
  if (entry.migration !== migration || entry.epoch !== epoch + 1) return;
  if (move.session.snapshot().state !== 'whole' || !move.isChecked) return;
  if (await damageOf(context, entry.vm) !== null) return;
  const nowMs = context.world.nowMs();
  arrival.wholeSinceMs ??= nowMs;
  const delayMs = entry.previous === null ? 0 : timing.settleSelfDecisionMs;
  if (nowMs - arrival.wholeSinceMs >= delayMs) await settleHere(context, entry);
}
