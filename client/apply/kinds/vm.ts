/** `kind: VM`. Its host is never compared, because VMs migrate. */
import type { ObjectChange } from '../../../contracts/apply/report.ts';
import { isAbsent, isEdge } from '../../../contracts/edge/host.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { isVmName } from '../../../contracts/identity.ts';
import { diskNameAt } from '../../../contracts/input/vm-request.ts';
import type { HostView, VmEntry } from '../../../contracts/ownership.ts';
import { isLeftToPool } from '../../../contracts/pools/pool.ts';
import { hostLabels, labelOf } from '../../../contracts/placement/rules.ts';
import type { Cluster } from '../cluster.ts';
import { anyField, defineKind, held } from '../kind.ts';
import type { Found, Hold, Plan, Step, Wanted } from '../kind.ts';
import { plain, statedDifferences, without } from '../values.ts';
import { specFields, usedBySpec, withImagePaths } from './spec-fields.ts';
import {
  protectionText, specOf, storedProtection, vmDocument, type VmDocument,
} from './vm-document.ts';
import { diskText, planEdit, planLabels, wantedSpec } from './vm-edit.ts';
import { findOtherCopy, findRecovery, findTransfer, residenceOf } from './vm-residence.ts';

interface FoundVm extends Found {
  readonly entry: VmEntry;
}

const nothing: Plan = { differences: [], steps: [] };
/** A recovery plan may give a VM others. */
const addressKeys = ['address', 'segment', 'gateway', 'nameServers'];

/** Probes of rollouts, copies of drills, and members of pools. */
const isGenerated = (entry: VmEntry): boolean =>
  isLeftToPool(entry) || /^(nc-probe-|drill-[0-9a-f]{8}-)/.test(entry.vm);
const generated: Hold = { state: 'blocked', reason: 'NovaCron manages this VM itself' };

function foundOf(entry: VmEntry, { hosts }: Cluster): FoundVm {
  const { spec, owner, desired, protection, createdAtMs = 0 } = entry;
  const facts = hosts.get(owner ?? '')?.facts;
  const boot = spec.boot.kind === 'disk' && spec.boot.cloudInitUserData !== null
    ? { ...spec.boot, cloudInitNetwork: spec.boot.cloudInitNetwork === true } : spec.boot;
  return {
    entry, project: spec.project, identity: createdAtMs,
    hold: isGenerated(entry) ? generated : residenceOf(entry),
    fields: {
      ...facts && isEdge(facts) && { host: owner }, state: desired,
      ...specFields({ ...spec, boot }),
      ...protection && { protection: without(storedProtection(protection),
        ...spec.guestAgent ? [] : ['applicationConsistentEvery']) },
    },
  };
}

function planProtection(
  { name: vm, protection }: VmDocument, entry: VmEntry | undefined, host: HostView | undefined,
): Plan {
  if (protection === undefined) return nothing;
  const old = entry?.protection && storedProtection(entry.protection);
  const stated = protection === 'none' ? undefined : protectionText(protection);
  const differences = statedDifferences(
    { protection: old ?? 'none' }, { protection: stated ? { ...old, ...stated } : 'none' });
  if (differences.length === 0) return nothing;
  if (host !== undefined && isAbsent(host)) {
    return held('waiting',
      `apply again when ${host.facts.name} is back, to set its protection`, differences);
  }
  const step: Step = stated === undefined ? { operation: 'unprotectVm', input: { vm } }
    : { operation: 'protectVm', input: { vm, ...stated, wait: false } };
  return { differences, steps: [step] };
}

/** Also repeats a command that has failed on an edge host. */
function planState({ state }: VmDocument, entry: VmEntry, { role }: Cluster): Plan {
  const { vm, desired, pending } = entry;
  const [from, to] = [pending?.failure ? `${pending.command}-failed` : desired, state ?? desired];
  if (from === to || (to === 'running' && role === 'recovery')) return nothing;
  return {
    differences: [{ field: 'state', from, to }],
    steps: [{ operation: to === 'running' ? 'startVm' : 'stopVm', input: { vm } }],
  };
}

async function planCreation(value: VmDocument, cluster: Cluster): Promise<Plan> {
  const hold = await findOtherCopy(cluster, value);
  if (hold !== undefined) return { ...nothing, hold };
  const { host, recovery, state } = value;
  const view = cluster.hosts.get(host ?? '');
  if (host !== undefined && view === undefined) return held('blocked', `there is no host ${host}`);
  const protecting = planProtection(value, undefined, view);
  const input = plain({ spec: specOf(value), host, recovery, start: state !== 'stopped' });
  const absence = view && isAbsent(view) && held('waiting', `${host} creates it when it is back`);
  return {
    ...absence, ...protecting, steps: [{ operation: 'createVm', input }, ...protecting.steps],
  };
}

function imageWarnings({ image, disks = [] }: VmDocument, { spec }: VmEntry): string[] {
  const stated = new Map(image === undefined
    ? disks.map(({ name, sourceImage }, at) => [name ?? diskNameAt(at), sourceImage])
    : [[spec.disks[0]?.name, image]]);
  return spec.disks
    .filter(({ name, sourceImage }) =>
      sourceImage && (stated.get(name) ?? sourceImage) !== sourceImage)
    .map(({ name, sourceImage }) =>
      `${name} was made from ${sourceImage}; only a new disk gets another image`);
}

async function planChange(wanted: Wanted<VmDocument>, entry: VmEntry, cluster: Cluster) {
  const [{ value }, { spec, owner, pending }] = [wanted, entry];
  if (pending?.command === 'delete') return held('blocked', `${owner} has yet to delete it`);
  const host = cluster.hosts.get(owner ?? '');
  const isRecovered = entry.recovery !== undefined && cluster.role !== 'primary';
  const next = wantedSpec(spec, wanted, isRecovered ? addressKeys : []);
  const stops = value.state === 'stopped';
  let edit = planEdit(spec, next, value, entry.desired === 'running' && !stops);
  if (edit.steps.length > 0 && (entry.site !== undefined || (host && isEdge(host.facts)))) {
    edit = held('blocked', 'a VM on an edge host or with recovery sites cannot be edited; '
      + 'give it a new name to replace it', edit.differences);
  }
  const power = planState(value, entry, cluster);
  const parts = [planLabels(spec, next), ...stops ? [power, edit] : [edit, power],
    planProtection(value, entry, host)];
  const steps = parts.flatMap((part) => part.steps);
  const mayRun = steps.some(({ operation }) => operation !== 'labelVm' && operation !== 'stopVm');
  const boots = steps.some(({ operation, needs }) => operation === 'startVm' || needs);
  const waiting: Hold | undefined = pending && !pending.failure
    ? { state: 'waiting', reason: `${owner} has yet to ${pending.command} it` } : undefined;
  return {
    differences: parts.flatMap((part) => part.differences), steps,
    hold: (mayRun ? await findRecovery(cluster, entry) : undefined)
      ?? (boots ? await findTransfer(cluster, entry) : undefined)
      ?? parts.find((part) => part.hold)?.hold ?? waiting,
    warnings: imageWarnings(value, entry),
  };
}

/** A VM that was renamed in the files stays until the one that may replace it exists. */
async function findMissingSuccessor(
  { owner }: VmEntry, cluster: Cluster, changes: readonly ObjectChange[],
): Promise<Hold | undefined> {
  const entries = await cluster.once('entries', async () => new Map<string, VmEntry>(
    (await (await cluster.backend.ledger()).listVms()).map((entry) => [entry.vm, entry])));
  const next = changes.find(({ kind, name, state }) => {
    const entry = entries.get(name);
    return kind === 'VM' && (entry ? entry.owner === owner && entry.pending?.command === 'create'
      : state === 'elsewhere' && cluster.role !== 'recovery' && !cluster.applied.has(`VM/${name}`));
  });
  return next && { state: 'blocked',
    reason: `${next.name} may replace it and does not exist here yet; prune again once it does` };
}

export const vmKind = defineKind<VmDocument, FoundVm>({
  kind: 'VM', schema: vmDocument, rights: { read: 'getVm', write: 'editVm' }, createsVms: true,
  changedBy: {
    editVm: /^(?!labels|placement|protection|state|exists)/, labelVm: /^(labels|placement)/,
    protectVm: /^protection/, unprotectVm: /^protection=none/, startVm: /^state=running/,
    stopVm: /^state=stopped/, deleteVm: anyField, abandonVm: anyField,
  },
  observe: async (cluster) => new Map((await (await cluster.backend.ledger()).listVms())
    .filter(({ phase }) => phase !== 'absent').map((entry) => [entry.vm, foundOf(entry, cluster)])),
  expand: async (value, { hosts }) => {
    if (value.forEachHost === undefined) return [value];
    const [key = '', label] = value.forEachHost.split('=');
    return [...hosts.values()]
      .filter(({ facts, settings }) =>
        isEdge(facts) && labelOf(hostLabels(settings), key) === label)
      .map(({ facts: { name: host } }) => {
        const name = `${value.name}-${host}`;
        if (isVmName(name)) return { ...value, name, host };
        throw new CodedError('input/invalid', `name: ${name} has more than 40 characters`);
      });
  },
  uses: (value) => [...usedBySpec(value), ...value.project ? [`Project/${value.project}`] : []],
  plan: async (wanted, found, cluster) => {
    const value = await withImagePaths(wanted.value, found?.entry.spec, cluster);
    return found === undefined
      ? planCreation(value, cluster) : planChange({ ...wanted, value }, found.entry, cluster);
  },
  keep: async ({ entry }, cluster, changes) => await findRecovery(cluster, entry)
    ?? await findTransfer(cluster, entry) ?? await findMissingSuccessor(entry, cluster, changes),
  remove: (vm, { entry: { spec } }) => [{
    operation: 'deleteVm', input: { vm },
    deletedDisks: spec.disks.filter(({ volume }) => volume === 'local').map(diskText),
  }],
});
