/** VMs and their life cycle. */
import { z } from 'zod';
import * as json from '../../contracts/api/requests.ts';
import { hostKey } from '../../contracts/vm-index/query.ts';
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { CodedError } from '../../contracts/failures.ts';
import { specChanges, type SpecChanges } from '../../contracts/guest/edit.ts';
import { refreshedSpec } from '../../contracts/guest/refreshed-spec.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { parseVmRequest, vmRequest, type VmSpecInput } from '../../contracts/input/vm-request.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { guestAddresses, reportedAddresses } from '../../contracts/status/inventory.ts';
import type { VmLogs } from '../../contracts/vm-lifecycle.ts';
import { listOperation, longOperation, operation, startRunFor } from '../definition.ts';
import { why } from '../diagnosis/why.ts';
import { ofNewerLedger } from '../failure-of-error.ts';
import { readLogsDirectly } from '../host-status/direct-reads.ts';
import { readAddresses, readAllAddresses } from '../host-status/inventory.ts';
import { field, required, withDefault } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { completedStep, endOfStep } from '../lifecycle.ts';
import { listOf, readRequestId, readSiteName } from '../parse.ts';
import { lifecycleWorkflow } from '../temporal/lifecycle.ts';
import { readEntry, readOwnEntry, vmOf, type Vm } from '../vms.ts';

const { request, grace } = kinds;
const ownVm = { access: 'operate', resource: 'vm', inProjects: true } as const;
const result = results.lifecycleOutcome;

const summaryOf = ({ entry: { spec, protection, cloud, libvirt, createdAtMs }, ...vm }: Vm) => ({
  ...vm, project: spec.project, repository: protection?.repository, cloud: cloud?.cloud,
  // Always set, so that its absence means a server of release 0.2.0.
  labels: spec.labels, createdAtMs: createdAtMs ?? 0, libvirtDomain: libvirt?.domain,
  addresses: spec.nics.flatMap(({ address }) => address ?? []),
});

export const listVms = listOperation({
  route: 'GET /v1/vms', command: 'vm list', summary: 'List VMs with their host and state',
  access: 'read', resource: 'projects', inProjects: true,
  input: { host: kinds.host('only the VMs of this host') },
  perform: async (context, { host }): Promise<readonly Vm[]> => {
    const ledger = await context.backend.ledger();
    const query = host === undefined ? {} : { keys: [hostKey(host)] };
    const [entries, hosts] = await Promise.all([ledger.listVms(query), ledger.listHosts()]);
    return entries.filter(({ phase }) => phase !== 'absent')
      .toSorted((a, b) => a.vm.localeCompare(b.vm)).map((entry) => vmOf(context, entry, hosts))
      .filter((vm) => (host ?? vm.host) === vm.host);
  },
  present: (vms) => vms.map(summaryOf), item: resources.vm, key: ({ vm }) => vm,
});

export const getVm = operation({
  route: 'GET /v1/vms/{vm}', command: 'vm show <vm>', summary: 'Show a VM\'s host, state and spec',
  ...ownVm, access: 'read',
  perform: async (context, { vm }) =>
    vmOf(context, await readEntry(context, vm), await (await context.backend.ledger()).listHosts()),
  present: (vm) => {
    const { spec, protection } = vm.entry;
    const boot = { ...spec.boot, cloudInitUserData: undefined };
    return { ...summaryOf(vm), spec: { ...spec, boot } as VmSpec, protection };
  },
  output: resources.vm,
});

export const compareSpec = operation({
  route: 'POST /v1/vms/{vm}/compare', ...ownVm, access: 'read',
  summary: 'Return a spec as it was written, with the VM\'s values where they differ',
  input: { spec: required(kinds.passed<object>(json.anyObject)) },
  perform: async (context, { vm, spec }) =>
    refreshedSpec(spec, (await readEntry(context, vm)).spec),
  output: z.object({ spec: resources.details, otherDevices: z.array(z.string()) }),
});

export const getVmAddresses = operation({
  route: 'GET /v1/vms/{vm}/addresses', command: 'vm addresses [vm]', ...ownVm, access: 'read',
  summary: 'Show the IP addresses that a VM\'s guest agent reports',
  perform: (context, { vm }) => readAddresses(context, vm), output: guestAddresses,
});

export const listAddresses = listOperation({
  route: 'GET /v1/addresses', command: 'vm addresses',
  summary: 'List the IP addresses of all VMs whose guest agent answers',
  access: 'read', resource: 'projects', inProjects: true,
  perform: readAllAddresses, item: reportedAddresses, key: ({ vm }) => vm,
});

export const createVm = longOperation({
  route: 'POST /v1/vms', command: 'vm create [name]', access: 'operate', resource: 'spec',
  summary: 'Create a VM from a spec, whose images are on at least one host',
  input: {
    spec: required(field(vmRequest, (spec: VmSpecInput) => parseVmRequest(spec, 'the spec'))),
    host: kinds.host('host to create it on; default: the best one'),
    start: withDefault(kinds.toggle('leave it stopped'), true),
    recovery: kinds.names(readSiteName, 'sites', 'recovery sites that may take it over'), request,
  },
  workflow: lifecycleWorkflow('create'), result,
  prepare: (_, input) => ({ version: 1, ...input }),
});

export const startVm = longOperation({
  route: 'POST /v1/vms/{vm}/start', command: 'vm start <vm>', summary: 'Boot a VM on its host',
  ...ownVm, input: { request }, workflow: lifecycleWorkflow('start'), result,
  prepare: (_, input) => ({ version: 1, ...input }),
});

export const stopVm = longOperation({
  route: 'POST /v1/vms/{vm}/stop', command: 'vm stop <vm>', summary: 'Shut a VM down',
  ...ownVm, input: { grace, request }, workflow: lifecycleWorkflow('stop'), result,
  prepare: (_, { grace: graceMs, ...input }) => ({ version: 1, ...input, graceMs }),
});

export const rebootVm = longOperation({
  route: 'POST /v1/vms/{vm}/reboot', command: 'vm reboot <vm>',
  summary: 'Shut a VM down and boot it again',
  ...ownVm, input: { grace, request }, workflow: lifecycleWorkflow('reboot'), result,
  prepare: (_, { grace: graceMs, ...input }) => ({ version: 1, ...input, graceMs }),
});

export const editVm = longOperation({
  route: 'PATCH /v1/vms/{vm}', command: 'vm edit <vm> <field=value...:words>', ...ownVm,
  summary: 'Change the spec of a VM (docs/guides/change-vms.md)',
  input: {
    changes: required(field(json.anyObject.describe('Such as `{"memory": "4G"}`'),
      (value: SpecChanges) => checkInput({ schema: specChanges, value, source: 'the changes' }))),
    restart: withDefault(kinds.toggle('restart a running VM if the change needs it'), false),
    discardDisks: kinds.checked(json.names,
      { argument: 'disks', help: 'confirm that these removed disks are deleted', parse: listOf }),
    grace, request,
  },
  workflow: lifecycleWorkflow('edit'), result,
  prepare: (_, { grace: graceMs, ...input }) => ({ version: 1, ...input, graceMs }),
});

export const deleteVm = longOperation({
  route: 'DELETE /v1/vms/{vm}', command: 'vm delete <vm>', summary: 'Delete a VM and its disks',
  ...ownVm, input: { request }, workflow: lifecycleWorkflow('delete'), result,
  prepare: (_, input) => ({ version: 1, ...input }),
});

export const abandonVm = longOperation({
  route: 'POST /v1/vms/{vm}/abandon', access: 'administer', resource: 'vm',
  summary: 'Delete a VM whose edge host is destroyed, without waiting for that host',
  input: { request }, workflow: lifecycleWorkflow('delete'), result,
  prepare: (_, input) => ({ version: 1, ...input, destroyed: true }),
});

export const resolveVm = longOperation({
  route: 'POST /v1/vms/{vm}/resolve', command: 'vm resolve <vm>', ...ownVm,
  summary: 'Resume or reboot a VM that a migration left damaged, and delete its source image',
  input: { choice: required(kinds.choice(['accept', 'cold'])), request },
  workflow: lifecycleWorkflow('resolve'), result,
  prepare: (_, input) => ({ version: 1, ...input }),
});

export const listSpecVersions = listOperation({
  route: 'GET /v1/vms/{vm}/history', command: 'vm history <vm>', ...ownVm, access: 'read',
  summary: 'List the latest edits of a VM, newest first',
  perform: async (context, { vm }) =>
    (await readEntry(context, vm)).specVersions?.toReversed() ?? [],
  item: resources.specVersion, key: ({ version }) => String(version), history: true,
});

export const getVmLogs = operation({
  route: 'GET /v1/vms/{vm}/logs', command: 'vm logs <vm>', ...ownVm,
  summary: 'Get the end of a VM\'s serial console, or of QEMU\'s log',
  perform: async (context, { vm }): Promise<VmLogs> => {
    const { backend, world } = context;
    const logs = await readLogsDirectly(backend, await readOwnEntry(context, vm));
    if (logs !== null) return logs;
    const input = { version: 1, vm, request: readRequestId({ text: undefined, world }) } as const;
    const run = await startRunFor(context, lifecycleWorkflow('logs'), input);
    return completedStep(await endOfStep(run)).logs!;
  },
  output: z.object({ console: z.string(), qemu: z.string() }),
});

export const getOwner = operation({
  route: 'GET /v1/vms/{vm}/owner', command: 'owner <vm>', access: 'read', resource: 'vm',
  summary: 'Show which host owns a VM, since when, and the proof',
  perform: async (context, { vm }) => {
    await readEntry(context, vm);
    const proof = await ofNewerLedger((await context.backend.ledger()).proveOwner(vm));
    if (proof === null) throw new CodedError('vm/unknown', vm);
    return proof;
  },
  present: ({ entry: { vm, owner, epoch }, ...proof }) => ({ vm, owner, epoch, ...proof }),
  output: resources.details, result: results.ownerProof,
});

export const explainVm = operation({
  route: 'GET /v1/vms/{vm}/why', command: 'why <vm-or-migration:vm>', ...ownVm, access: 'read',
  summary: 'Explain what a VM or its migration is waiting for, and what to do next',
  input: { vm: required(kinds.passed<string>(null)) },
  perform: (context, { vm }) => why(context, vm),
  present: ({ explanation }) => explanation, output: resources.details, result: results.explanation,
});
