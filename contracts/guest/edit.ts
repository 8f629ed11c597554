/** Contract of `editVm`, `rebootVm` and `readVmLogs`, and the rules for changing a spec. Pure. */
import { z } from 'zod';
import { CodedError } from '../failures.ts';
import type { HostName, VmName } from '../identity.ts';
import { fromText } from '../input/fields.ts';
import type { HostDefaults } from '../input/vm-defaults.ts';
import { parseVmRequest, type VmRequest } from '../input/vm-request.ts';
import type { VmSpec } from '../runner.ts';
import { formatBytes, parseBytes } from '../units.ts';
import type { LifecycleCompleted, StopVmInput, VmStep } from '../vm-lifecycle.ts';
import { diskHardware, machineHardware } from './hardware.ts';
import type { SpecWithImages } from './images.ts';
import { addressable } from './spec-versions.ts';

export const editVmType = 'editVm';
export const rebootVmType = 'rebootVm';
export const readVmLogsType = 'readVmLogs';

/** New values by their paths, such as `memory` or `disks.root.size`. Null removes one. */
export const specChanges = z.record(z.string().max(100), z.json())
  .refine((changes) => Object.keys(changes).length > 0, 'at least one change, e.g. {memory: 4G}');
export type SpecChanges = Readonly<Record<string, unknown>>;

export interface EditVmInput extends StopVmInput {
  readonly changes: SpecChanges;
  /** Allows a running VM to be shut down and started again, if the changes need that. */
  readonly restart: boolean;
  /** The disks that the changes may remove, with their data. */
  readonly discardDisks?: readonly string[] | undefined;
}

export interface EditPlan {
  readonly host: HostName;
  readonly epoch: number;
  readonly isRunning: boolean;
  /** The spec and its version before the edit. */
  readonly spec: VmSpec;
  readonly specVersion: number;
  readonly request: VmRequest;
  readonly defaults: HostDefaults;
  /** As in `NewVmPlan`. */
  readonly imageHosts?: readonly HostName[];
}

/**
 * `live`: the VM keeps running. `restore`: its disks become those of a recovery point. `discard`:
 * the requester has confirmed the removal of disks.
 */
export const editModes = ['live', 'restore', 'discard'] as const;
export type EditMode = typeof editModes[number];

export interface EditControlActivities {
  /** Changes nothing. Failures: input/invalid, migration/open, preflight/*. */
  planEdit(input: { readonly vm: VmName; readonly changes: SpecChanges }): Promise<EditPlan>;
  /** Ledger event `edit-spec`. Idempotent. Failures: migration/open, ownership/refused. */
  commitEdit(
    input: VmStep & Pick<EditPlan, 'spec' | 'specVersion'> & { readonly mode?: EditMode },
  ): Promise<void>;
}

type HostState = Pick<LifecycleCompleted, 'runState' | 'incarnation'>;

export interface EditHostActivities {
  /**
   * Checks the spec and writes its new disks aside. A spec without `encrypted` ends a running
   * conversion. Failures: preflight/*, vm/image-refused.
   */
  prepareEdit(input: VmStep & SpecWithImages): Promise<void>;
  /** Makes the VM's files and VMM match the ledger, and drops what was written aside. */
  applyEdit(input: VmStep & Pick<EditVmInput, 'discardDisks'>): Promise<void>;
  readVmLogs(input: VmStep): Promise<HostState & Required<Pick<LifecycleCompleted, 'logs'>>>;
}

const editable = new RegExp(`^(${[
  'memory(Bytes)?', 'vcpuCount', 'cpuModel', 'machineType', 'guestAgent',
  ...Object.keys(machineHardware),
  'names', 'cpuTopology\\.\\w+', 'boot\\.(order|commandLine)', '(disks|nics)\\.\\w+(\\.\\w+){0,2}',
  '(health|firewall)(\\.\\w+)?',
].join('|')})$`);

export const isEditable = (path: string): boolean =>
  editable.test(path) && !/__|\.name$/.test(path);

const invalid = (path: string, why: string): CodedError =>
  new CodedError('input/invalid', `${path}: ${why}`);

type Group = Record<string, unknown>;

function setAt(root: Group, [key = '', ...rest]: readonly string[], value: unknown): void {
  if (rest.length > 0) {
    const inner = Object.hasOwn(root, key) ? root[key] : undefined;
    const group: Group = typeof inner === 'object' ? { ...inner } : {};
    setAt(group, rest, value);
    root[key] = group;
  } else if (value === null) delete root[key];
  else root[key] = value;
}

/** Reads "+10G". Other tools disagree on a bare number, so the spec's schema refuses that. */
const grownSize = (spec: VmSpec, disk: string, growth: unknown): unknown => fromText((text) => {
  const { sizeBytes = 0 } = spec.disks.find(({ name }) => name === disk) ?? {};
  return String(sizeBytes + parseBytes(text.slice(1)));
})(growth);

/** Applies the changes. Disks and cards are addressed by name; an unknown name adds one. */
export function editedRequest(spec: VmSpec, changes: SpecChanges): VmRequest {
  const draft: Group = { ...addressable(spec) };
  const touches = (key: string): boolean => Object.keys(changes).some((one) => one.startsWith(key));
  for (const [given, value] of Object.entries(changes)) {
    const path = given.replace(/^memoryBytes$/, 'memory');
    if (!isEditable(path)) {
      throw invalid(given, 'not a field that can be edited (docs/guides/change-vms.md)');
    }
    const keys = path.replace(/^memory$|\.size$/, '$&Bytes').split('.');
    const [list = '', name = ''] = keys;
    const isUnknown = /^(disks|nics)$/.test(list) && !Object.hasOwn(draft[list] as Group, name);
    const isGrowth = keys[2] === 'sizeBytes' && typeof value === 'string' && /^\+.*\D$/.test(value);
    if ((value === null || isGrowth) && isUnknown) {
      throw invalid(given, `${spec.name} has no such device`);
    }
    setAt(draft, keys, isGrowth ? grownSize(spec, name, value) : value);
  }
  if (touches('cpuTopology') && !touches('vcpuCount') && draft['cpuTopology']) {
    delete draft['vcpuCount'];
  } else if (touches('vcpuCount') && !touches('cpuTopology') && spec.cpuTopology
    && Number(draft['vcpuCount']) !== spec.vcpuCount) {
    draft['cpuTopology'] = { cores: draft['vcpuCount'] };
  }
  const asList = (group: unknown): Group[] =>
    Object.entries(group as Record<string, Group>).map(([name, one]) => ({ ...one, name }));
  const disks = asList(draft['disks']);
  // A CD-ROM that is taken out leaves the boot order, too.
  const order = spec.boot.kind === 'disk' && !touches('boot.order')
    && spec.boot.order?.filter((name) => disks.some((disk) => disk['name'] === name));
  if (order) setAt(draft, ['boot', 'order'], order.length > 0 ? order : null);
  return parseVmRequest({ ...draft, disks, nics: asList(draft['nics']) }, 'the edited spec');
}

/** What is left of an edit whose encryption has failed or was cancelled. */
export function withoutConversion({ encrypted: _, ...after }: VmSpec, before: VmSpec): VmSpec {
  return { ...after, disks: after.disks.map((disk) =>
    ({ ...disk, format: (before.disks.find(({ name }) => name === disk.name) ?? disk).format })) };
}

/** Returns why the change would lose data, or null. The ledger checks this too. */
export function editObstacle(
  before: VmSpec, after: VmSpec, discardDisks: readonly string[] = [],
): string | null {
  const storage = (disk: object): string => JSON.stringify(Object.entries(disk)
    .filter(([key]) => key !== 'sizeBytes' && !Object.hasOwn(diskHardware, key)).sort(
      ([a], [b]) => a.localeCompare(b)));
  if (before.tpm && !after.tpm) return 'removing the TPM would lose the secrets in it';
  for (const disk of before.disks) {
    const next = after.disks.find(({ name }) => name === disk.name);
    if (next === undefined) {
      if (disk.volume !== 'local') return `the shared volume ${disk.name} cannot be removed`;
      if (disk.cdrom || discardDisks.includes(disk.name)) continue;
      return `removing disk ${disk.name} would lose its data; confirm with --discard-disks ${
        disk.name}`;
    }
    if (next.sizeBytes < disk.sizeBytes) {
      return `disk ${disk.name} would shrink from ${formatBytes(disk.sizeBytes)}`;
    }
    // A conversion changes the format, and one that has failed changes it back.
    const format = after.encrypted ? 'qcow2' : (before.encrypted ? next : disk).format;
    const converted = { ...disk, format };
    if (storage(next) !== storage(converted) || next.cdrom !== disk.cdrom
      || (disk.volume !== 'local' && next.sizeBytes > disk.sizeBytes)) {
      return `disk ${disk.name} keeps its image, format and volume; only a local disk can grow`;
    }
  }
  const added = after.disks.filter(({ name }) => !before.disks.some((one) => one.name === name));
  if (added.some(({ volume }) => volume !== 'local')) return 'only local disks can be added';
  return added.length > 0 && before.failover === 'automatic'
    ? 'a local disk would end its automatic failover' : null;
}
