/** The host's part of `editVm` and `readVmLogs`. */
import { rm } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import type { Steps } from '../../../activities/host-activities.ts';
import { isQuarantined } from '../../../contracts/cloud/ownership.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { EditHostActivities } from '../../../contracts/guest/edit.ts';
import { withFirewallOf, withUserDataOf } from '../../../contracts/guest/spec-versions.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import { finishConversion, requireConvertible } from '../../hypervisor/encryption/conversion.ts';
import { applyLiveEdit, withLiveChanges } from '../../hypervisor/hardware/live-edit.ts';
import {
  applySpecEdit, dropDisksAside, onlyIn, writeDisksAside, writeSpec, type SpecEdit,
} from '../../hypervisor/hardware/spec-edit.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import { diskPath } from '../../hypervisor/vm-directory.ts';
import type { HostContext } from '../host-context.ts';
import { fetchImages } from '../images/image-transfer.ts';
import type { VmMutex } from './vm-mutex.ts';
import { readLogs } from './vm-console.ts';

async function editOf(hypervisor: Hypervisor, vm: VmName, after: VmSpec): Promise<SpecEdit> {
  await finishConversion(hypervisor.paths(vm));
  await hypervisor.keys.unlock(vm);
  const [before, { uid }] = await Promise.all([hypervisor.spec(vm), hypervisor.identity(vm)]);
  const [{ config }, paths] = [hypervisor, hypervisor.paths(vm)];
  return { config, paths, uid, before, after: withUserDataOf(after, before) };
}

/** Applies the ledger's edits to a VM that has no VMM. Every cold start does this first. */
export async function followEdits(
  { hypervisor, replication }: HostContext, entry: VmEntry,
): Promise<void> {
  if (entry.specVersion === undefined) return;
  const edit = await editOf(hypervisor, entry.vm, hypervisor.checkedSpec(entry.spec));
  if (isDeepStrictEqual(edit.before, edit.after)) return;
  await replication.suspended(entry.vm, async () => {
    const before = edit.after.encrypted && !edit.before.encrypted
      ? await hypervisor.conversions.run(edit, await hypervisor.keys.fetch(entry.vm)) : edit.before;
    await applySpecEdit({ ...edit, before });
  });
}

/** Does before the ledger's entry changes what may fail or take long. */
async function prepare(edit: SpecEdit): Promise<void> {
  const { before, after } = edit;
  if (before.encrypted === after.encrypted) return writeDisksAside(edit);
  if (after.encrypted && onlyIn(after, before).length > 0) {
    // It could be written only after the conversion, when a bad image would keep the VM down.
    throw new CodedError('input/invalid', `encrypt ${after.name} and add its disk in two edits`);
  }
  if (after.encrypted) return requireConvertible(edit);
  throw new CodedError('input/invalid', `${after.name} is encrypted, and stays so; for a copy that `
    + 'is not, use `novacron vm export` and `novacron vm import`');
}

/** Gives kept disks the addresses and the firewall that their recovery has recorded. */
export async function followCards(hypervisor: Hypervisor, { vm, spec }: VmEntry): Promise<void> {
  const edit = await editOf(hypervisor, vm, spec);
  const after = withFirewallOf({ ...edit.before, nics: spec.nics }, spec);
  if (!isDeepStrictEqual(edit.before, after)) await writeSpec({ ...edit, after });
}

const furtherAddresses = ({ nics }: VmSpec): string[] => nics.flatMap(
  ({ name, furtherMacAddresses = [] }) => furtherMacAddresses.map((one) => `${name} ${one}`));

/** Applies those of the ledger's edits that need no restart to the VM's VMM. */
async function followLiveEdits(context: HostContext, entry: VmEntry): Promise<void> {
  const { hypervisor, replication } = context;
  const { vm, phase, spec } = entry;
  const whole = await editOf(hypervisor, vm, hypervisor.checkedSpec(spec));
  const [before, after] = [whole.before, withLiveChanges(whole.before, whole.after)];
  const isChanged = !isDeepStrictEqual(before, after);
  const isServing = phase === 'owned' && entry.lastStarted === entry.epoch
    && (await hypervisor.look(vm)).runState === 'running';
  if (!isServing) {
    if (!isChanged) return;
    throw new CodedError('input/invalid', `the ledger has the edit, but ${vm} is migrating or `
      + 'paused: repeat the command afterwards, or the next start applies it');
  }
  // An earlier attempt may have failed between the spec and the rules.
  if (!isChanged) return (await context.gatesOf(vm)).prepareNics();
  // Gates keep the cards of the spec that they were made from.
  const [gates, { qmp }] = await Promise.all([context.gatesOf(vm), hypervisor.monitor(vm)]);
  await replication.aroundLiveEdit(vm, after, () => applyLiveEdit(qmp, { ...whole, after }));
  if (isDeepStrictEqual(before.nics, after.nics) || isQuarantined(entry)) {
    return gates.prepareNics();
  }
  const kept = furtherAddresses(after);
  if (furtherAddresses(before).some((one) => !kept.includes(one))) await gates.closeNics();
  await (await context.gatesOf(vm)).openNics();
}

/** Refuses a spec with which the VM would not start here. */
function requireFit({ facts, offer, host }: HostContext, spec: VmSpec): void {
  const segment = spec.nics.find((nic) => !facts.segments.includes(nic.segment))?.segment;
  if (segment !== undefined) {
    throw new CodedError('preflight/segment', `${host} does not carry ${segment}`);
  }
  if (!facts.machineTypes.includes(spec.machineType)) {
    throw new CodedError('preflight/machine', `${host} has no ${spec.machineType}`);
  }
  if (!offer.cpu.models.includes(spec.cpuModel)) {
    throw new CodedError('preflight/cpu', `${host} has no CPU model ${spec.cpuModel}`);
  }
  if (spec.memoryBytes > facts.memoryBytes) {
    throw new CodedError('preflight/memory', `${host} has too little memory for it`);
  }
}

async function apply(
  context: HostContext, entry: VmEntry, discardDisks: readonly string[],
): Promise<void> {
  const [{ hypervisor }, { vm }] = [context, entry];
  if (await hypervisor.vmmPid(vm) === null) {
    if (entry.phase === 'owned') await followEdits(context, entry);
  } else if (entry.desired === 'running') await followLiveEdits(context, entry);
  await dropDisksAside(hypervisor.paths(vm));
  // Only on request: the spec of a restored ledger can lack a disk, too.
  for (const name of discardDisks.filter((one) => !one.includes('/'))) {
    const kept = [...entry.spec.disks, ...(await hypervisor.spec(vm)).disks];
    if (kept.some((disk) => disk.name === name)) continue;
    await rm(diskPath(hypervisor.paths(vm), name), { force: true });
  }
}

export function editSteps(
  context: HostContext, turns: VmMutex, ownEntry: (vm: VmName) => Promise<VmEntry>,
): Steps<EditHostActivities> {
  const { hypervisor } = context;
  return {
    prepareEdit: async ({ vm, spec, imageSources }, { signal }) => {
      requireFit(context, spec);
      await fetchImages(context, { vm, imageSources, signal });
      const prepared = turns.take(vm, async () => {
        await ownEntry(vm);
        await prepare(await editOf(hypervisor, vm, hypervisor.checkedSpec(spec)));
      });
      await (spec.encrypted ? prepared : hypervisor.conversions.cancelUntil(vm, prepared));
    },
    applyEdit: ({ vm, discardDisks = [] }, { signal, reportProgress }) => {
      reportProgress?.(() => hypervisor.conversions.progress(vm));
      return turns.take(vm, async () => {
        // An attempt that has waited behind a cancelled conversion must not begin it again.
        signal.throwIfAborted();
        await apply(context, await ownEntry(vm), discardDisks);
      });
    },
    readVmLogs: async ({ vm }) => {
      const { runState, incarnation } = await hypervisor.look(vm);
      return { runState, incarnation, logs: await readLogs(context, vm) };
    },
  };
}
