/** VMs: their state in the ledger, and their life cycle. */
import { CodedError } from '../contracts/failures.ts';
import { specChanges, type SpecChanges } from '../contracts/guest/edit.ts';
import type { SpecVersion } from '../contracts/guest/spec-versions.ts';
import { failoverRequest } from '../contracts/identity.ts';
import { checkInput } from '../contracts/input/problems.ts';
import { parseVmRequest } from '../contracts/input/vm-request.ts';
import type { VmSpecInput } from '../contracts/input/vm-request.ts';
import type { DamageChoice } from '../contracts/migration/verification.ts';
import type { HostView, VmEntry } from '../contracts/ownership.ts';
import { outlivesItsHost } from '../contracts/runner.ts';
import type {
  CreateProgress, LifecycleCompleted, LifecycleOutcome, StopVmInput, VmInput, VmLogs,
} from '../contracts/vm-lifecycle.ts';
import type { ClientContext } from './context.ts';
import { silenceOf } from './diagnosis/explain.ts';
import { OutcomeError } from './outcome-error.ts';
import {
  durationText, readChoice, readDurationMs, readHostName, readRequestId, readSiteName, readVmName,
  refuseUnknownOptions,
} from './parse.ts';
import type { Duration } from './parse.ts';
import type { LifecycleRequest } from './temporal/lifecycle.ts';
import { vmState } from './diagnosis/vm-state.ts';
import { readLogsDirectly } from './host-status/direct-reads.ts';

export interface Vm {
  /** The VM's name. */
  readonly vm: string;
  /** As in `novacron vm list`, such as `running` or `stopped`. */
  readonly state: string;
  /** The owning host; null if another site has the VM. */
  readonly host: string | null;
  /** Target of the running or latest migration. */
  readonly target: string | null;
  readonly epoch: number;
  /** Id of the running or latest migration. */
  readonly migration: string | null;
  readonly vcpuCount: number;
  readonly memoryBytes: number;
  /** Time of the host's last heartbeat, if it has gone silent. */
  readonly hostSilentSinceMs: number | null;
  /** The whole ledger entry, with the spec. */
  readonly entry: VmEntry;
}

/** The outcome of a life-cycle request, with its workflow. */
export type VmResult = LifecycleOutcome & {
  readonly step: LifecycleRequest['step'];
  readonly workflowId: string;
  readonly workflowUrl: string | null;
};

export interface VmRequestOptions {
  /** Request id. Repeating it starts nothing new. Default: a new one. */
  readonly request?: string | undefined;
  /** Called once the request is valid and Temporal is connected. */
  readonly onWaiting?: ((step: string) => void) | undefined;
  /** Called about once a second while a creation copies or converts a source image. */
  readonly onProgress?: ((progress: CreateProgress) => void) | undefined;
}
export interface CreateVmOptions extends VmRequestOptions {
  /** Default: the best host that has the images or can fetch them. */
  readonly host?: string | undefined;
  /** Default: true. */
  readonly start?: boolean | undefined;
  /** Sites that may take the VM over. */
  readonly recovery?: readonly string[] | undefined;
}
export interface StopVmOptions extends VmRequestOptions {
  /** Time for the guest to shut down; 0 powers it off. Default: 60 s. */
  readonly grace?: Duration | undefined;
}
export interface EditVmOptions extends StopVmOptions {
  /** Allows a running VM to be shut down and started again, if the changes need that. */
  readonly restart?: boolean | undefined;
}
export interface DeleteVmOptions extends VmRequestOptions {
  /** Its edge host is destroyed or wiped: forget the VM without waiting for that host. */
  readonly destroyed?: boolean | undefined;
}
export interface FailoverVmOptions extends Pick<VmRequestOptions, 'onWaiting'> {
  /** New host. Default: the least loaded one that fits. */
  readonly to?: string | undefined;
  /** How the old host was fenced. Default: wait for the lease to expire. */
  readonly fence?: string | undefined;
}

/** Each life-cycle method waits for its end, and throws an OutcomeError unless it completed. */
export interface Vms {
  /** All VMs, sorted by name. */
  list(): Promise<readonly Vm[]>;
  get(vm: string): Promise<Vm>;
  create(spec: VmSpecInput, options?: CreateVmOptions): Promise<VmResult>;
  start(vm: string, options?: VmRequestOptions): Promise<VmResult>;
  stop(vm: string, options?: StopVmOptions): Promise<VmResult>;
  /** Shuts a VM down and boots it again; with `grace: 0` this is a reset. */
  reboot(vm: string, options?: StopVmOptions): Promise<VmResult>;
  /** Changes its spec, e.g. `{ memory: '4G', 'disks.root.size': '40G' }`. Null removes a field. */
  edit(vm: string, changes: SpecChanges, options?: EditVmOptions): Promise<VmResult>;
  /** The latest versions of its spec after the first, newest first. */
  history(vm: string): Promise<readonly SpecVersion[]>;
  /** The ends of its serial console and of QEMU's log. */
  logs(vm: string): Promise<VmLogs>;
  /** Deletes a VM and its disks. */
  delete(vm: string, options?: DeleteVmOptions): Promise<VmResult>;
  /** Resolves a VM that a migration left damaged: resume it (`accept`) or boot it (`cold`). */
  resolve(vm: string, options: VmRequestOptions & { choice: DamageChoice }): Promise<VmResult>;
  /** Restarts a VM with shared volumes on another host after its host has failed. */
  failover(vm: string, options?: FailoverVmOptions): Promise<VmResult>;
}

export type { VmSpecInput };

/** Returns a VM's ledger entry. Throws `vm/unknown`. */
export async function readEntry({ backend }: ClientContext, text: string): Promise<VmEntry> {
  const vm = readVmName(text);
  const entry = await (await backend.ledger()).readVm(vm);
  if (entry === null || entry.phase === 'absent') throw new CodedError('vm/unknown', vm);
  return entry;
}

function vmOf({ world }: ClientContext, entry: VmEntry, hosts: readonly HostView[]): Vm {
  const { vm, owner: host, target, epoch, migration, spec: { vcpuCount, memoryBytes } } = entry;
  const silence = silenceOf({ hosts, host, nowMs: world.now() });
  return {
    vm, state: vmState(entry, silence), host, target, epoch, migration, vcpuCount, memoryBytes,
    hostSilentSinceMs: silence?.sinceMs ?? null, entry,
  };
}

async function run(
  { backend }: ClientContext, { onWaiting, onProgress }: VmRequestOptions,
  request: LifecycleRequest,
): Promise<VmResult> {
  const { step } = request;
  const workflows = await backend.workflows();
  onWaiting?.(step);
  const { workflowId, outcome } = await workflows.runLifecycle(request, onProgress);
  const workflowUrl = workflows.workflowUrl({ workflowId, runId: null });
  const result = { workflowId, workflowUrl, step, ...outcome };
  if (outcome.kind === 'completed') return result;
  throw new OutcomeError(outcome.kind === 'failed' ? outcome.failure
    : { code: 'migration/cancelled', detail: `${step} of ${outcome.vm}` }, result);
}

function inputOf(
  { world }: ClientContext, vm: string, options: VmRequestOptions, ...otherOptions: string[]
): VmInput {
  refuseUnknownOptions(options, ['request', 'onWaiting', 'onProgress', ...otherOptions]);
  const request = readRequestId({ text: options.request, world });
  return { version: 1, vm: readVmName(vm), request };
}

const stopInputOf = (
  context: ClientContext, vm: string, options: StopVmOptions, ...otherOptions: string[]
): StopVmInput => ({
  ...inputOf(context, vm, options, 'grace', ...otherOptions),
  graceMs: readDurationMs({ text: durationText(options.grace ?? '60s'),
    option: context.optionName('grace'), bareUnit: 's' }),
});

async function create(
  context: ClientContext, given: VmSpecInput, options: CreateVmOptions,
): Promise<VmResult> {
  const spec = parseVmRequest(given, 'the spec');
  const { request } = inputOf(context, spec.name, options, 'host', 'start', 'recovery');
  const { host, start = true, recovery } = options;
  return run(context, options, { step: 'create', input: {
    version: 1, spec, request, start,
    ...(host === undefined ? {} : { host: readHostName(host) }),
    ...(recovery === undefined ? {} : { recovery: recovery.map(readSiteName) }),
  } });
}

async function failover(
  context: ClientContext, name: string, options: FailoverVmOptions,
): Promise<VmResult> {
  refuseUnknownOptions(options, ['to', 'fence', 'onWaiting', 'onProgress']);
  const { vm, epoch, spec, diskHolder } = await readEntry(context, name);
  // Checked here too, so that the refusal needs no worker.
  if (!outlivesItsHost(spec)) {
    throw new CodedError('preflight/local-disk', `${vm} waits for ${diskHolder} to come back`);
  }
  return run(context, options, { step: 'failover', input: {
    version: 1, vm, epoch, request: failoverRequest(epoch),
    to: options.to === undefined ? null : readHostName(options.to),
    fenceProof: options.fence ?? null,
  } });
}

export const vmsOf = (context: ClientContext): Vms => ({
  list: async () => {
    const ledger = await context.backend.ledger();
    const [entries, hosts] = await Promise.all([ledger.listVms(), ledger.listHosts()]);
    return entries.filter(({ phase }) => phase !== 'absent')
      .toSorted((a, b) => a.vm.localeCompare(b.vm)).map((entry) => vmOf(context, entry, hosts));
  },
  get: async (vm) => vmOf(
    context, await readEntry(context, vm), await (await context.backend.ledger()).listHosts()),
  create: (spec, options = {}) => create(context, spec, options),
  start: async (vm, options = {}) =>
    run(context, options, { step: 'start', input: inputOf(context, vm, options) }),
  stop: async (vm, options = {}) =>
    run(context, options, { step: 'stop', input: stopInputOf(context, vm, options) }),
  reboot: async (vm, options = {}) =>
    run(context, options, { step: 'reboot', input: stopInputOf(context, vm, options) }),
  edit: async (vm, changes, options = {}) => run(context, options, { step: 'edit', input: {
    ...stopInputOf(context, vm, options, 'restart'), restart: options.restart === true,
    changes: checkInput({ schema: specChanges, value: changes, source: 'the changes' }),
  } }),
  history: async (vm) => (await readEntry(context, vm)).specVersions?.toReversed() ?? [],
  logs: async (vm) => {
    const logs = await readLogsDirectly(context.backend, await readEntry(context, vm));
    if (logs !== null) return logs;
    const result = await run(context, {}, { step: 'logs', input: inputOf(context, vm, {}) });
    return (result as Required<LifecycleCompleted>).logs;
  },
  delete: async (vm, options = {}) => run(context, options, { step: 'delete', input: {
    ...inputOf(context, vm, options, 'destroyed'), ...(options.destroyed && { destroyed: true }),
  } }),
  resolve: async (vm, options) => run(context, options, { step: 'resolve', input: {
    ...inputOf(context, vm, options, 'choice'),
    choice: readChoice({ text: options.choice, option: 'choice', choices: ['accept', 'cold'] }),
  } }),
  failover: (vm, options = {}) => failover(context, vm, options),
});
