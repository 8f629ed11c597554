/** The control worker's part of cloud moves and cloud commands: only the ledger. */
import { captureRunOf, cloudRunWorkflowId } from '../contracts/cloud/activities.ts';
import type { CloudControlActivities } from '../contracts/cloud/activities.ts';
import type { PreparedVm } from '../contracts/cloud/adapter.ts';
import { CodedError } from '../contracts/failures.ts';
import type { HostName } from '../contracts/identity.ts';
import {
  completeSpec, defaultCpuModel, defaultMachineType,
} from '../contracts/input/vm-defaults.ts';
import type { VmRequest } from '../contracts/input/vm-request.ts';
import { rethrowOutdatedLedger } from '../contracts/outdated-ledger.ts';
import type { Ledger, VmEntry } from '../contracts/ownership.ts';
import { mib } from '../contracts/units.ts';
import { hasAbandonedMove, LedgerSteps, refusalError } from './ledger-steps.ts';
import { randomMac } from './new-vm.ts';

interface Dependencies {
  readonly ledger: Ledger;
  readonly isWorkflowRunning: (workflowId: string) => Promise<boolean>;
}

const ifAdopted = ({ vm, cloud }: VmEntry) =>
  (cloud?.run === null ? [{ vm, cloud: cloud.cloud, instance: cloud.instance }] : []);

export function cloudControlSteps(
  { ledger, isWorkflowRunning }: Dependencies,
): CloudControlActivities {
  const steps = new LedgerSteps(ledger);
  return {
    readCloudVm: async ({ vm }) => {
      const entry = await steps.entry(vm);
      const repositories = (await ledger.listRepositories()).map(({ name }) => name);
      return { entry, repositories, isAbandoned: await hasAbandonedMove(entry, isWorkflowRunning) };
    },
    recordCloudEvent: async (event) => {
      const verdict = await steps.decideOne(event).catch(rethrowOutdatedLedger('clouds'));
      if (verdict.accepted) return verdict.entry;
      if (event.kind === 'cloud-release' && verdict.code === 'vm/unknown') return null;
      throw refusalError(verdict);
    },
    specifyAdoptedVm: async ({ vm, needs, diskBytes, segment }) => {
      const cluster = (await ledger.listHosts()).map(({ facts }) => facts);
      const [host] = cluster;
      if (host === undefined) throw new CodedError('host/unknown', 'the cluster has no host yet');
      const request = {
        version: 1, name: vm, vcpuCount: needs.vcpus, failover: 'none',
        memoryBytes: Math.ceil(needs.memoryBytes / mib) * mib,
        disks: diskBytes.map((sizeBytes) =>
          ({ format: 'qcow2', sizeBytes, sourceImage: null, volume: 'local' })),
        ...(segment !== undefined && { nics: [{ segment }] }),
        boot: { kind: 'disk', firmware: needs.firmware, cloudInitUserData: null },
      } satisfies VmRequest;
      return completeSpec(request, {
        host: host.name as HostName, machineType: defaultMachineType(undefined, host, cluster),
        cpuModel: defaultCpuModel(cluster), segments: host.segments, macAddresses: [randomMac()],
        cloudInitNetwork: false,
      }, []);
    },
    findRunUsers: async ({ runs }) => {
      const users = new Map<string, string>();
      for (const run of runs) {
        const id = cloudRunWorkflowId(run);
        if (await isWorkflowRunning(id)) users.set(run, `the workflow ${id}`);
      }
      const entries = await ledger.listVms({ keys: ['cloud'] });
      for (const { vm, cloud, cloudMove: move } of entries) {
        if (typeof cloud?.run === 'string') users.set(cloud.run, `the VM ${vm}`);
        if (cloud?.launch !== undefined) {
          const { disks } = JSON.parse(cloud.launch) as PreparedVm;
          for (const { run } of disks) users.set(run, `the VM ${vm}`);
        }
        if (move === undefined) continue;
        users.set(move.run, move.migration).set(captureRunOf(move.run), move.migration);
      }
      const abandoned = await Promise.all(entries.map(async (entry) =>
        (await hasAbandonedMove(entry, isWorkflowRunning) ? [entry.vm] : [])));
      return {
        users: Object.fromEntries([...users].filter(([run]) => runs.includes(run))),
        abandoned: abandoned.flat(),
        settled: entries.flatMap(({ cloud, cloudMove }) =>
          (cloudMove === undefined && cloud?.launch === undefined ? cloud?.run ?? [] : []))
          .filter((run) => runs.includes(run)),
        adopted: entries.flatMap(ifAdopted),
      };
    },
  };
}
