/**
 * Brings a spec as its author wrote it up to date with the VM, for tools that compare text, such
 * as OpenTofu. A value that still holds keeps its spelling, and what is not stated stays out. Pure.
 */
import { diskNameAt, nicNameAt, parseVmRequest } from '../input/vm-request.ts';
import type { VmSpec } from '../runner.ts';
import { sizeText } from '../units.ts';
import { isEditable } from './edit.ts';
import { differences } from './spec-versions.ts';

type Group = Readonly<Record<string, unknown>>;

/** One part of a spec: as written, as parsed, and as the VM has it. */
interface Versions<Value = Group> {
  readonly written: Value;
  readonly parsed: Value;
  readonly live: Value | undefined;
}

export interface RefreshedSpec {
  readonly spec: Group;
  /** The VM's disks and cards that the spec does not have, such as `disks.data`. */
  readonly otherDevices: readonly string[];
}

const defaultNames = { disks: diskNameAt, nics: nicNameAt };
/** No edit changes them. A restore or encryption may, and nothing could change them back. */
const storageField = /^disks\.\w+\.(format|sourceImage|volume)$/;
const sizeField = /^(memory|disks\.\w+\.size)$/;

/** An empty list or placement is stored as an absent key; an empty firewall blocks traffic. */
const stored = (path: string, value: unknown): unknown =>
  (path !== 'firewall' && ['[]', '{}'].includes(JSON.stringify(value)) ? undefined : value);

function holds(path: string, { parsed, live }: Versions<unknown>): boolean {
  if (path === 'machineType' && !/\.\d$/.test(String(parsed))) {
    return String(parsed).includes('q35') === String(live).includes('q35');
  }
  return differences(path, stored(path, parsed), stored(path, live)).length === 0;
}

function refreshDevices(list: 'disks' | 'nics', versions: Versions<readonly Group[]>): Group[] {
  const devices: Group[] = [];
  for (const [index, written] of versions.written.entries()) {
    const name = written['name'] ?? defaultNames[list](index);
    const live = versions.live?.find((one) => one['name'] === name);
    if (live === undefined) continue;
    const device = refresh(`${list}.${name}.`, { written, parsed: versions.parsed[index]!, live });
    // A device without a name has that of its position.
    devices.push(devices.length === index ? device : { ...device, name });
  }
  return devices;
}

function refreshValue(path: string, versions: Versions<unknown>): unknown {
  const { written, live } = versions;
  if (written === null) return written;
  if (path === 'disks' || path === 'nics') return refreshDevices(path, versions as Versions<[]>);
  if (path === 'boot' || path === 'labels') return refresh(`${path}.`, versions as Versions);
  const canChange = /^(labels\.|placement$)/.test(path)
    || (isEditable(path) && !storageField.test(path));
  if (!canChange || holds(path, versions)) return written;
  return sizeField.test(path) ? sizeText(live as number) : live;
}

function refresh(prefix: string, { written, parsed, live }: Versions): Group {
  return Object.fromEntries(Object.entries(written).flatMap(([key, value]) => {
    const storedKey = sizeField.test(prefix + key) ? `${key}Bytes` : key;
    const now = refreshValue(prefix + key,
      { written: value, parsed: parsed[storedKey], live: live?.[storedKey] });
    return now === undefined ? [] : [[key, now]];
  }));
}

/** Failure: input/invalid. */
export function refreshedSpec(written: object, live: VmSpec): RefreshedSpec {
  const parsed = parseVmRequest({ ...written, name: live.name }, 'the spec');
  const otherDevices = (['disks', 'nics'] as const).flatMap((list) => {
    const names = parsed[list]?.map(({ name }, index) => name ?? defaultNames[list](index))
      ?? [nicNameAt(0)];
    return live[list].flatMap(({ name }) => (names.includes(name) ? [] : `${list}.${name}`));
  });
  return { spec: refresh('', { written: { ...written }, parsed, live }), otherDevices };
}
