/** Settle by the target, in the ledger: control may be away, and ends no move from another site. */
import { timing } from '../../../contracts/limits.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { HostContext } from '../host-context.ts';
import { proposeUntilAnswered } from '../migration/ledger-steps.ts';
import type { TargetMigration } from '../migration/target/target-migration.ts';
import { damageOf } from './since-start.ts';

/** Ends the move of a VM that runs here with every page; without effect if that was done. */
export async function settleHere(
  { world, points }: Pick<HostContext, 'world' | 'points'>,
  { vm, migration, epoch }: Pick<VmEntry, 'vm' | 'migration' | 'epoch'>,
): Promise<void> {
  if (migration === null) return;
  await points.of(vm)('target/settle', () => proposeUntilAnswered(
    world, [{ kind: 'settle', vm, migration, epoch, missingPageCount: 0 }]));
}

/** A move to here. */
export interface Arrival {
  readonly migration: string;
  /** Before its Commit. */
  readonly epoch: number;
  readonly move: Pick<TargetMigration, 'session' | 'isChecked'>;
  /** When a look first found nothing left to do but to settle it. */
  wholeSinceMs?: number;
}

/** The same for who looks again and again: not before the ledger would take it from a target. */
export async function settleAlone(
  context: HostContext, entry: VmEntry, arrival: Arrival,
): Promise<void> {
  const { migration, epoch, move } = arrival;
  if (entry.migration !== migration || entry.epoch !== epoch + 1) return;
  if (move.session.snapshot().state !== 'whole' || !move.isChecked) return;
  if (await damageOf(context, entry.vm) !== null) return;
  const nowMs = context.world.nowMs();
  arrival.wholeSinceMs ??= nowMs;
  const patienceMs = entry.previous === null ? 0 : timing.settleSelfDecisionMs;
  if (nowMs - arrival.wholeSinceMs >= patienceMs) await settleHere(context, entry);
}
