/** `novacron vm reprotect`: sets a VM's recovery sites and reports whether each is ready. */
import type { InputOf } from '../../client/definition.ts';
import { reprotectVm } from '../../client/operations/sites.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { RecoveryRow } from '../../contracts/sites/reprotection.ts';
import type { Context } from '../context.ts';
import { exitCodeOfFailure, exitCodes } from '../exit-codes.ts';
import { failureLines, type CommandResult } from '../output.ts';

function rowText({ site, standby }: RecoveryRow, vm: string): string {
  switch (standby) {
    case 'ready': return `${site} can take it over`;
    case 'no-room': return `waits for ${site}: none of its hosts has room for it`;
    case 'no-segment': return `waits for ${site}: none of its hosts has the networks of its spec`;
    case 'no-host': return `waits for ${site}: it has no host that supports its machine type`;
    case null: return `waits for ${site}: it has no spec for it; after half a minute, run there: `
      + `novacron site expect SITE/${vm} --spec FILE`;
  }
}

async function reprotect(
  context: Context, { vm, recovery, wait }: InputOf<typeof reprotectVm>, alone?: boolean,
): Promise<CommandResult> {
  if (alone && recovery !== undefined) {
    throw new CodedError('input/invalid', 'either --recovery or --alone');
  }
  const run = await reprotectVm.run(context, { vm, wait, recovery: alone ? [] : recovery });
  const { rows, failure } = await run.wait();
  const isReady = rows.every(({ standby }) => standby === 'ready');
  return {
    exitCode: failure !== null ? exitCodeOfFailure(failure.code)
      : isReady ? exitCodes.ok : exitCodes.moveFailed,
    fields: { vm, rows, ...(failure === null ? {} : { failure }) },
    lines: [
      ...(failure === null ? [] : failureLines(failure)),
      ...(rows.length === 0 && failure === null ? [`only this site knows ${vm} now`] : []),
      ...rows.map((row) => rowText(row, vm)),
    ],
  };
}

export function addReprotectCommand(context: Context): void {
  context.offerWith(reprotectVm,
    (input, { alone }: { alone?: boolean }) => reprotect(context, input, alone))
    .option('--alone', 'no recovery sites: only this site manages the VM');
}
