/** Activities of protection: the policy on the control queue, and points on a host's queue. */
import { CodedError } from '../contracts/failures.ts';
import { rethrowOutdatedLedger } from '../contracts/outdated-ledger.ts';
import type { HostView, Ledger, VmEntry } from '../contracts/ownership.ts';
import {
  excludedDisksFeature, excluding, exclusionObstacle,
} from '../contracts/recovery/excluded-disks.ts';
import {
  defaultApplicationConsistentEveryMs, defaultRpoMs, replicationFeature, protectedVms,
} from '../contracts/recovery/protection.ts';
import type {
  GroupStep, PointOrder, Protection, ProtectionCheck, ProtectionControlActivities,
  ProtectionSettings, ReplicationHostActivities, ReplicationStatus, TakenPoint,
} from '../contracts/recovery/protection.ts';
import { branchName } from '../contracts/recovery/repository.ts';
import { groupKey } from '../contracts/vm-index/query.ts';
import type { Steps } from './host-activities.ts';
import { LedgerSteps } from './ledger-steps.ts';

/** The policy after a change of settings. The same repository continues the VM's history. Pure. */
export function nextProtection(
  { vm, epoch, spec, protection, formerProtection, libvirt }: VmEntry,
  settings: Partial<ProtectionSettings>, unique: string,
): Protection {
  const refuse = (why: string): never => { throw new CodedError('input/invalid', why); };
  const last = protection ?? formerProtection;
  const repository = settings.repository ?? last?.repository
    ?? refuse(`name a repository for ${vm}, e.g. --to offsite`);
  const { witnessEnding: _ending, excludedDisks, ...chosen } = { ...protection, ...settings };
  const next: Protection = {
    rpoMs: defaultRpoMs, fencing: 'manual', group: null,
    applicationConsistentEveryMs: defaultApplicationConsistentEveryMs,
    ...chosen, ...excluding(excludedDisks), repository,
    ...last?.repository === repository
      ? { id: last.id, branch: last.branch } : { id: vm, branch: branchName(epoch, unique) },
  };
  if (spec.disks.length === 0) throw new CodedError('replication/unsupported', `${vm} has no disk`);
  if (libvirt !== undefined && (next.fencing === 'witness' || next.group !== null)) {
    refuse(`witness fencing and groups act on a VM's network, which libvirt manages for ${vm}`);
  }
  if (next.fencing === 'witness' && spec.failover !== 'automatic') {
    refuse(`witness fencing pauses a VM through its lease: ${vm} needs failover: automatic`);
  }
  if (typeof settings.applicationConsistentEveryMs === 'number' && spec.guestAgent !== true) {
    refuse(`application-consistent points need guestAgent: true in the spec of ${vm}`);
  }
  const obstacle = exclusionObstacle(spec, next);
  return obstacle === null ? next : refuse(obstacle);
}

/** An older runner would silently end the VM's replication, or lack its agent's device. */
export function requireReplication(
  { vm, protection, spec }: VmEntry, host: HostView | undefined,
): void {
  if (host === undefined || (protection === undefined && spec.guestAgent !== true)) return;
  const { name, features } = host.facts;
  if (protection?.excludedDisks !== undefined && !features.includes(excludedDisksFeature)) {
    throw new CodedError('host/outdated', `${name} cannot exclude disks from the points of ${vm}`);
  }
  if (features.includes(replicationFeature)) return;
  throw new CodedError('host/outdated',
    `${name} supports neither replication nor a guest agent, which ${vm} needs`);
}

export function protectionSteps(ledger: Ledger): ProtectionControlActivities {
  const steps = new LedgerSteps(ledger);
  return {
    planProtection: async ({ vm, unique, ...settings }) => {
      const entry = await steps.entry(vm);
      const host = entry.libvirt?.host ?? steps.owner(entry);
      const protection = nextProtection(entry, settings, unique);
      const keys = protection.group === null ? [] : [groupKey(protection.group)];
      const [hosts, entries, repositories] = await Promise.all([
        ledger.listHosts(), ledger.listVms({ keys, form: 'summary' }), ledger.listRepositories()]);
      if (!repositories.some(({ name }) => name === protection.repository)) {
        throw new CodedError('repository/unknown', protection.repository);
      }
      requireReplication({ ...entry, protection }, hosts.find(({ facts }) => facts.name === host));
      const apart = protectedVms(entries).find((other) => other.vm !== vm
        && protection.group !== null && other.protection.group === protection.group
        && other.protection.repository !== protection.repository);
      if (apart === undefined) return { host, protection };
      throw new CodedError('input/invalid', `the members of group ${protection.group} need one `
        + `repository, and ${apart.vm} uses ${apart.protection.repository}`);
    },
    recordProtection: async ({ vm, protection }) => {
      const { epoch, libvirt } = await steps.entry(vm);
      await steps.accepted(vm, { kind: 'protect', vm, epoch, protection })
        .catch(rethrowOutdatedLedger(
          protection?.excludedDisks === undefined ? 'protecting VMs' : 'excluded disks'));
      return libvirt && { libvirtHost: libvirt.host };
    },
    listLabelled: async ({ label }) =>
      (await ledger.listVms({ keys: [`label:${label}`], form: 'summary' }))
        .filter(({ ceded, owner, protection }) => !ceded && (owner ?? protection) !== undefined)
        .map(({ vm }) => vm).sort(),
    listProtected: async ({ vm, group }) => protectedVms(
      vm !== undefined ? [await steps.entry(vm)] : await ledger.listVms(
        { keys: [group === undefined ? 'protected' : groupKey(group)], form: 'summary' }),
    ).filter(({ protection }) => group === undefined || protection.group === group),
  };
}

/** What runners/host/recovery provides. */
export interface ReplicationOperations {
  check(input: ProtectionCheck, signal: AbortSignal): Promise<{ branch: string }>;
  renewBranch(input: Required<ProtectionCheck>, signal: AbortSignal): Promise<{ branch: string }>;
  takeCheckedPoint(order: PointOrder, signal: AbortSignal): Promise<TakenPoint>;
  stepGroupPoint(step: GroupStep): Promise<TakenPoint | null>;
  status(): Promise<readonly ReplicationStatus[]>;
}

export const replicationSteps = (
  operations: ReplicationOperations,
): Steps<ReplicationHostActivities> => ({
  checkProtection: (input, { signal }) => operations.check(input, signal),
  renewBranch: (input, { signal }) => operations.renewBranch(input, signal),
  takePoint: (order, call) => {
    let status: ReplicationStatus | null = null;
    call.reportProgress?.(() => {
      void operations.status().then((all) => {
        status = all.find((one) => one.vm === order.vm) ?? null;
      }, () => { status = null; });
      return status;
    });
    return operations.takeCheckedPoint(order, call.signal);
  },
  stepGroupPoint: (step) => operations.stepGroupPoint(step),
  replicationStatus: () => operations.status(),
});
