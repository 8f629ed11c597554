/** `novacron vm reprotect`: sets a VM's recovery sites and reports whether each is ready. */
import type { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { RecoveryRow } from '../../contracts/sites/reprotection.ts';
import { listOf, readDurationMs, readSiteName, readVmName } from '../context.ts';
import type { Context } from '../context.ts';
import { exitCodeOfFailure, exitCodes } from '../exit-codes.ts';
import { failureLines } from '../output.ts';
import type { CommandResult } from '../output.ts';

interface Options {
  readonly recovery?: string;
  readonly alone?: boolean;
  readonly wait: string;
}

function rowText({ site, standby }: RecoveryRow, vm: VmName): string {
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
  { backend }: Context, text: string, { recovery, alone = false, wait }: Options,
): Promise<CommandResult> {
  const vm = readVmName(text);
  if (alone && recovery !== undefined) {
    throw new CodedError('input/invalid', 'either --recovery or --alone');
  }
  const workflows = await backend.workflows();
  const { rows, failure } = await workflows.runReprotection({
    version: 1, vm, waitMs: readDurationMs({ text: wait, option: '--wait', bareUnit: 's' }),
    recovery: alone ? [] : recovery === undefined ? null : listOf(recovery).map(readSiteName),
  });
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

export function addReprotectCommand(vm: Command, context: Context): void {
  context.act(vm.command('reprotect <vm>')
    .description('set the recovery sites that may take a VM over, also while it runs')
    .option('--recovery <sites>', 'comma-separated sites; default: capable ones, by trust')
    .option('--alone', 'no recovery sites: only this site manages the VM')
    .option('--wait <time>', 'how long to wait until the sites are ready', '60s'),
  (name: string, options: Options) => reprotect(context, name, options));
}
