/** `novacron vm edit`, `resize`, `history`, `reboot`, `reset` and `logs`. */
import { stripVTControlCharacters } from 'node:util';
import { stringify } from 'yaml';
import type { InputOf } from '../../../client/definition.ts';
import { specRules, valueWarnings } from '../../../client/input/value-warnings.ts';
import { editVm, getVmLogs, listSpecVersions, rebootVm } from '../../../client/operations/vms.ts';
import { readEntry } from '../../../client/vms.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { SpecVersion } from '../../../contracts/guest/spec-versions.ts';
import { formatBytes } from '../../../contracts/units.ts';
import type { VmLogs } from '../../../contracts/vm-lifecycle.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { withField } from '../../offer.ts';
import { table, type CommandResult } from '../../output.ts';
import { changeOf } from './change-text.ts';
import { followStep } from './lifecycle.ts';

function logs(found: VmLogs, vm: string, isQemu: boolean): CommandResult {
  const text = stripVTControlCharacters(isQemu ? found.qemu : found.console);
  return { exitCode: exitCodes.ok, fields: { vm, ...found },
    lines: text === '' ? [] : text.replaceAll('\r', '').trimEnd().split('\n') };
}

function history(versions: readonly SpecVersion[], { vm }: { readonly vm: string }): CommandResult {
  const shown = (field: string, value: unknown): string => (value === null ? '-'
    : typeof value === 'number' && field.endsWith('Bytes') ? formatBytes(value)
      : stringify(value, { collectionStyle: 'flow', lineWidth: 0 }).trim());
  return { exitCode: exitCodes.ok, fields: { vm, versions }, lines: versions.length === 0
    ? [`${vm} has the spec that it was created with`]
    : table(['VERSION', 'TIME', 'FIELD', 'FROM', 'TO'], versions.flatMap(
      ({ version, atMs, changes }) => changes.map(({ field, from, to }) => [String(version),
        new Date(atMs).toISOString(), field, shown(field, from), shown(field, to)]))) };
}

export function addEditCommands(context: Context): void {
  const { offer, offerWith } = context;
  const edit = async (input: InputOf<typeof editVm>): Promise<CommandResult> =>
    followStep(context, await editVm.run(context, input));
  offerWith(editVm, (input, { words }: { words: string[] }) => {
    const changes = Object.fromEntries(words.map((word) => changeOf(word, context.warn)));
    context.warn?.(valueWarnings(changes, specRules));
    return edit({ ...input, changes });
  }).description('change its spec, e.g. memory=4G (docs/guides/change-vms.md)');
  const resize = { ...withField(editVm, 'discardDisks', { flag: undefined }),
    command: 'vm resize <vm> <disk> <size>', summary: 'Grow a local disk to a size, or by +SIZE' };
  offerWith(resize,
    async (input, { disk, size }: { disk: string; size: string }) => {
      const disks = (await readEntry(context, input.vm)).spec.disks.map(({ name }) => name);
      const changes = { [`disks.${disk}.size`]: size };
      if (disks.includes(disk)) return edit({ ...input, changes });
      throw new CodedError('input/invalid',
        `${input.vm} has no disk ${disk}, only ${disks.join(', ') || 'none'}`);
    });
  offer(listSpecVersions, history);
  offer(rebootVm, (run) => followStep(context, run));
  offerWith({
    ...withField(rebootVm, 'grace', { flag: undefined }),
    command: 'vm reset <vm>', summary: 'Power a VM off at once and boot it again',
  }, async (input) => followStep(context, await rebootVm.run(context, { ...input, grace: 0 })));
  offer(getVmLogs, (found, { vm }, { qemu = false }: { qemu?: boolean }) => logs(found, vm, qemu))
    .option('--qemu', "print QEMU's log instead of the console");
}
