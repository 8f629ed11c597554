/** The differences between versions of a spec, and which of them a running VM can take. Pure. */
import type { DiskSpec, VmSpec } from '../runner.ts';

/** One field, named as in `vm edit`. Null stands for an absent field or device. */
export interface SpecChange {
  readonly field: string;
  readonly from: unknown;
  readonly to: unknown;
}

/** A version of a spec, as its differences from the one before. */
export interface SpecVersion {
  readonly version: number;
  readonly atMs: number;
  readonly changes: readonly SpecChange[];
}

/** Every change of a VM's entry logs these again, so older ones are dropped. */
export const specVersionCountMax = 20;

type Group = Readonly<Record<string, unknown>>;

export const isGroup = (value: unknown): value is Group =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

export function differences(field: string, from: unknown = null, to: unknown = null): SpecChange[] {
  if (!isGroup(from) || !isGroup(to)) {
    return JSON.stringify(from) === JSON.stringify(to) ? [] : [{ field, from, to }];
  }
  return Object.keys({ ...from, ...to }).sort()
    .flatMap((key) => differences(field === '' ? key : `${field}.${key}`, from[key], to[key]));
}

const byName = (list: readonly { readonly name: string }[]): Group =>
  Object.fromEntries(list.map(({ name, ...device }) => [name, device]));

/** The spec with its disks and cards under their names. */
export const addressable = (spec: VmSpec): Group =>
  ({ ...spec, disks: byName(spec.disks), nics: byName(spec.nics) });

export const specDifferences = (before: VmSpec, after: VmSpec): SpecChange[] =>
  differences('', addressable(before), addressable(after));

/** The root bus of q35 has no hot-plug slots. */
export const hasHotPlug = ({ machineType }: VmSpec): boolean => !machineType.includes('q35');
/** Only these controllers tell a running guest of a new disk or a new size. */
export const isVirtio = ({ bus }: DiskSpec): boolean => bus === undefined || bus === 'scsi';

const liveFields = ['names', 'health', 'firewall', 'cpuLimit', 'cpuWeight'];

function restartReason(after: VmSpec, { field, to }: SpecChange): string | null {
  const [list, name, key] = field.split('.');
  const disk = after.disks.find((one) => list === 'disks' && one.name === name);
  if (liveFields.includes(list ?? '')) return null;
  if (list !== 'disks' && list !== 'nics') return `changing ${field}`;
  if (key === undefined) {
    if (to === null) return `removing ${field}`;
    if (!hasHotPlug(after)) return `adding ${field} on q35`;
    return disk === undefined || isVirtio(disk) ? null : `adding ${field} on ${disk.bus}`;
  }
  if (key === 'sizeBytes' && disk !== undefined) {
    return isVirtio(disk) ? null : `growing ${list}.${name} on ${disk.bus}`;
  }
  return key === 'limits' || key === 'furtherMacAddresses' ? null : `changing ${field}`;
}

/** The parts of an edit that need a restart, such as "changing memoryBytes". */
export const restartReasons = (before: VmSpec, after: VmSpec): string[] =>
  specDifferences(before, after).flatMap((change) => restartReason(after, change) ?? []);

const layoutOf = ({ disks }: VmSpec): string =>
  disks.map(({ name, sizeBytes }) => `${name} ${sizeBytes}`).join();

/** The spec with the disks of an earlier one, or null if it has these already. */
export function withDisksOf(spec: VmSpec, earlier: VmSpec): VmSpec | null {
  if (layoutOf(spec) === layoutOf(earlier)) return null;
  const disks = earlier.disks.map((disk): DiskSpec => ({
    ...spec.disks.find(({ name }) => name === disk.name) ?? { ...disk, volume: 'local' },
    sizeBytes: disk.sizeBytes,
  }));
  if (spec.boot.kind !== 'disk') return { ...spec, disks };
  const { order: _order, ...boot } = spec.boot;
  const order = earlier.boot.kind === 'disk' && earlier.boot.order;
  return { ...spec, disks, boot: { ...boot, ...(order && { order }) } };
}

/** Fields that only the ledger keeps current: a host's copy of a spec loses them in a migration. */
const ledgerFields: readonly string[] = ['labels', 'placement', 'project', 'names', 'health'];

/** The spec with those of them that `vm edit` changes, as `from` has them. */
export const withNamesAndHealth = (
  { names: _names, health: _health, ...spec }: VmSpec, { names, health }: VmSpec,
): VmSpec => ({ ...spec, ...(names?.length ? { names } : {}), ...(health && { health }) });

/** The spec with the firewall of `from`. */
export const withFirewallOf = ({ firewall: _old, ...spec }: VmSpec, { firewall }: VmSpec): VmSpec =>
  ({ ...spec, ...(firewall && { firewall }) });

/** A host without an encrypted VM's key has its cloud-init data as an empty text. */
export function withUserDataOf(spec: VmSpec, { boot: known }: VmSpec): VmSpec {
  const { boot, encrypted } = spec;
  const isWithheld = encrypted && boot.kind === 'disk' && boot.cloudInitUserData === '';
  return isWithheld && known.kind === 'disk' && known.cloudInitUserData
    ? { ...spec, boot: { ...boot, cloudInitUserData: known.cloudInitUserData } } : spec;
}

/** The spec with those fields as the ledger has them. */
export const withLedgerFields = (spec: VmSpec, ofLedger: VmSpec): VmSpec => Object.fromEntries([
  ...Object.entries(spec).filter(([key]) => !ledgerFields.includes(key)),
  ...Object.entries(ofLedger).filter(([key]) => ledgerFields.includes(key)),
]) as VmSpec;
