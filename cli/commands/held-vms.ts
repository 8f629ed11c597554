/** Prints what a restored ledger still waits for. */
import type { HeldVm, RestoreView } from '../../contracts/ledger/restore.ts';
import { formatMillis } from '../../contracts/units.ts';
import { exitCodes } from '../exit-codes.ts';
import { table, type CommandResult } from '../output.ts';

function causeText(restore: NonNullable<RestoreView['restore']>, nowMs: number): string {
  const ago = `${formatMillis(Math.max(0, nowMs - restore.sinceMs))} ago`;
  return {
    backup: `The ledger was restored from a backup ${ago}.`,
    empty: `The ledger began without a backup ${ago}.`,
    noticed: `The ledger went back in time: ${restore.noticedBy} showed a later entry ${ago}.`,
  }[restore.cause];
}

export const heldRow = ({ vm, waitsFor, conflict }: HeldVm): string[] =>
  [vm, conflict === null ? waitsFor.join(', ') : `you: ${conflict}`];

/** Exit code 9 while a VM is held. */
export function reconcileResult(view: RestoreView, nowMs: number): CommandResult {
  const { restore, awaitedHosts, held } = view;
  const needed = [...new Set(held.flatMap(({ waitsFor }) => waitsFor))].sort();
  const disputed = held.find(({ conflict }) => conflict !== null)?.vm;
  const lines = restore === null ? ['The ledger was never restored, and holds no VM.'] : [
    causeText(restore, nowMs),
    ...held.length === 0 ? ['It holds no VM.']
      : ['', ...table(['HELD VM', 'WAITS FOR'], held.map(heldRow)), ''],
    ...awaitedHosts.length === 0 ? []
      : [`These hosts have not reported: ${awaitedHosts.join(', ')}.`],
    ...needed.length === 0 ? [] : ['Start their runners. If a host is off for good, run '
      + `\`novacron group reconcile --without ${needed[0]}\`.`],
    ...disputed === undefined ? [] : ['Choose a copy with `novacron group reconcile --keep '
      + `${disputed}=HOST\`, or give the VM up with \`--forget ${disputed}\`. No disk is deleted.`],
  ];
  const exitCode = held.length === 0 ? exitCodes.ok : exitCodes.degraded;
  return { exitCode, fields: { ...view }, lines };
}
