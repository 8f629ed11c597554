/** The control worker's steps of restores and drills: ledger reads only. */
import { isEdge } from '../contracts/edge/host.ts';
import { CodedError } from '../contracts/failures.ts';
import { hardwareNeeds } from '../contracts/guest/hardware.ts';
import type { HostName } from '../contracts/identity.ts';
import type { Ledger } from '../contracts/ownership.ts';
import type { PlacementHost } from '../contracts/placement.ts';
import { isIsolatedSegment, restoreFeature } from '../contracts/replication/restore.ts';
import type { RestoreControlActivities } from '../contracts/replication/restore.ts';
import { sharedDisks } from '../contracts/runner.ts';
import type { NicSpec, VmSpec } from '../contracts/runner.ts';
import { refusalOf } from '../placement/filters.ts';
import { hostWith, placementHosts } from '../placement/fleet.ts';
import { LedgerSteps } from './ledger-steps.ts';

/** Why the host cannot run all these VMs, or null. */
function obstacleOf(host: PlacementHost, specs: readonly VmSpec[]): string | null {
  if (host.silent) return 'its runner is silent';
  let rest = host;
  for (const spec of specs) {
    const { name, memoryBytes, machineType, nics } = spec;
    const segments = nics.map(({ segment }) => segment).filter((one) => !isIsolatedSegment(one));
    const vm = { vm: name, host: '' as HostName, memoryBytes, machineType, segments, diskBytes: 0 };
    const refusal = refusalOf({ ...vm, needs: hardwareNeeds(spec) }, { ...rest, tracks: true });
    if (refusal !== null) return `${refusal.detail} (${name})`;
    rest = hostWith(rest, vm);
  }
  return null;
}

const placeOf = ({ segment, address }: NicSpec): string[] =>
  (address === undefined ? [] : [`${address.split('/')[0]} on ${segment}`]);

export const restoreSteps = (ledger: Ledger): RestoreControlActivities => ({
  chooseRestoreHost: async ({ specs, host, planned = [] }) => {
    const [views, entries] = await Promise.all([ledger.listHosts(), ledger.listVms()]);
    // An edge host runs a restored VM only if it is named.
    const offered = views.filter(({ facts }) => host !== null || !isEdge(facts));
    const hosts = placementHosts(offered, entries.filter(({ vm }) => !specs.some(
      ({ name }) => name === vm))).filter((one) => one.host === (host ?? one.host))
      .map((one) => ({ ...one, memoryFreeBytes: planned.filter((vm) => vm.host === one.host)
        .reduce((free, { memoryBytes }) => free - memoryBytes, one.memoryFreeBytes) }));
    if (hosts.length === 0) throw new CodedError('host/unknown', host ?? 'no host has joined yet');
    const able = views.filter(({ facts }) => facts.features.includes(restoreFeature))
      .map(({ facts }) => facts.name);
    const judged = hosts.toSorted((a, b) => b.memoryFreeBytes - a.memoryFreeBytes).map((one) => ({
      host: one.host,
      obstacle: able.includes(one.host) ? obstacleOf(one, specs) : 'its runner is too old',
    }));
    const chosen = judged.find(({ obstacle }) => obstacle === null);
    if (chosen !== undefined) return chosen.host;
    // A runner that restarts is silent for a moment, so this failure is retried.
    throw new CodedError(hosts.every(({ silent }) => silent) ? 'host/unreachable'
      : 'evacuation/no-target', judged.map((one) => `${one.host}: ${one.obstacle}`).join('; '));
  },

  planCopy: async ({ vm, as, repository }) => {
    const [original, existing] = await Promise.all([ledger.readVm(vm), ledger.readVm(as)]);
    if (existing !== null && existing.phase !== 'absent') throw new CodedError('vm/exists', as);
    const name = repository ?? (original?.protection ?? original?.formerProtection)?.repository;
    if (name !== undefined) return { repository: name };
    throw new CodedError('input/invalid', `${vm} is not protected here; name the repository that `
      + 'has its points (--from)');
  },

  planRestoreInPlace: async ({ vm }) => {
    const steps = new LedgerSteps(ledger);
    const entry = await steps.entry(vm);
    const { host, epoch, desired, inMigration } = steps.location(entry);
    if (inMigration) throw new CodedError('migration/open', vm);
    if (desired !== 'stopped') throw new CodedError('restore/running', vm);
    const { protection, spec } = entry;
    if (protection !== undefined && sharedDisks(spec).length === 0) {
      return { host, epoch, spec, repository: protection.repository };
    }
    throw new CodedError('input/invalid', `${vm} ${protection === undefined
      ? 'is not protected, so its present disks cannot be saved first' : 'has shared volumes'}; `
      + 'restore a copy with --as NAME');
  },

  requireFreeAddresses: async ({ vm }) => {
    const own = (await new LedgerSteps(ledger).entry(vm)).spec.nics.flatMap(placeOf);
    for (const { vm: other, spec, phase, desired } of await ledger.listVms()) {
      const taken = spec.nics.flatMap(placeOf).find((place) => own.includes(place));
      if (other === vm || phase === 'absent' || desired !== 'running' || !taken) continue;
      throw new CodedError('preflight/address-taken', `the running VM ${other} has ${taken}; stop `
        + 'it, or change the address inside the copy and use --force');
    }
  },
});
