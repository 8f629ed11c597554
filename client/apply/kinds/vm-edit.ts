/** The steps that give an existing VM the spec of its document. Pure. */
import { CodedError } from '../../../contracts/failures.ts';
import { editedRequest, editObstacle, isEditable } from '../../../contracts/guest/edit.ts';
import { restartReasons, specDifferences } from '../../../contracts/guest/spec-versions.ts';
import { diskNameAt, nicNameAt, parseVmRequest } from '../../../contracts/input/vm-request.ts';
import type { DiskSpec, VmSpec } from '../../../contracts/runner.ts';
import { sizeText } from '../../../contracts/units.ts';
import { held, type Plan, type Step, type Wanted } from '../kind.ts';
import { plain, type Difference, type Group } from '../values.ts';
import { specOf, type VmDocument } from './vm-document.ts';

/** They have had their effect once the VM exists. */
const creationKeys =
  ['image', 'sourceImage', 'format', 'sourceState', 'cloudInitUserData', 'cloudInitNetwork'];
/** Null leaves the choice to the cluster. */
const chosenKeys = ['name', 'machineType', 'cpuModel', 'macAddress', 'segment'];

export const diskText = ({ name, sizeBytes }: DiskSpec): string =>
  `${name} (${sizeText(sizeBytes)})`;

/** The spec with the fields that the document states. A new device lacks its defaults. */
export function wantedSpec(
  spec: VmSpec, { value, written }: Wanted<VmDocument>, ignored: readonly string[],
): VmSpec {
  const request = parseVmRequest(specOf(value), 'the spec');
  const overlay = (old: object, next: Group, stated: unknown): Group => ({
    ...old,
    ...Object.fromEntries(Object.keys({ ...stated as Group })
      .map((key) => key.replace(/^(memory|size)$/, '$&Bytes'))
      .filter((key) => !creationKeys.includes(key) && !ignored.includes(key)
        && (next[key] !== undefined || !chosenKeys.includes(key)))
      .map((key) => [key, next[key]])),
  });
  const devices = (list: 'disks' | 'nics', nameAt: (index: number) => string) =>
    (written[list] as Group[] | undefined)?.map((stated, at) => {
      const { name = nameAt(at), ...next } = request[list]![at]!;
      const old = spec[list].find((one) => one.name === name);
      return old === undefined ? { name, ...next } : overlay(old, next, stated);
    }) ?? spec[list];
  const { machineType = '', cpuTopology, vcpuCount } = request;
  const isOfFamily = !machineType.includes('.')
    && machineType.includes('q35') === spec.machineType.includes('q35');
  return plain({
    ...overlay(spec, request, specOf(written)),
    ...isOfFamily && { machineType: spec.machineType }, ...cpuTopology && { vcpuCount },
    disks: devices('disks', diskNameAt), nics: devices('nics', nicNameAt),
    boot: overlay(spec.boot, request.boot, written['boot']),
  }) as VmSpec;
}

const isOfLabels = ({ field }: Difference): boolean => /^(labels|placement)\b/.test(field);

/** The ledger does not tell an empty group from an absent one. */
const comparable = (spec: VmSpec): VmSpec =>
  ({ ...spec, labels: { ...spec.labels }, placement: { rules: [], ...spec.placement } });

export function planLabels(spec: VmSpec, next: VmSpec): Plan {
  const differences = specDifferences(comparable(spec), comparable(next)).filter(isOfLabels);
  const { labels: set = {}, placement = {} } = next;
  const remove = Object.keys(spec.labels ?? {}).filter((key) => !Object.hasOwn(set, key));
  const isPlaced = differences.some(({ field }) => field.startsWith('placement'));
  const input = { vm: spec.name, set, remove, ...isPlaced && { placement } };
  return { differences, steps: differences.length === 0 ? [] : [{ operation: 'labelVm', input }] };
}

function obstacleOf(spec: VmSpec, next: VmSpec, changes: Group, discarded: readonly string[]) {
  const fixed = Object.keys(changes).filter((field) => !isEditable(field));
  if (fixed.length > 0) return `${fixed.join(', ')} cannot change once the VM exists`;
  try {
    editedRequest(spec, changes);
  } catch (error) {
    if (error instanceof CodedError) return error.detail;
    throw error;
  }
  const disks = next.disks.map((disk): DiskSpec =>
    (next.encrypted ? { ...disk, format: 'qcow2' } : disk));
  return editObstacle(spec, { ...next, disks }, discarded);
}

export function planEdit(
  spec: VmSpec, next: VmSpec, { disks = [] }: VmDocument, isRunning: boolean,
): Plan {
  const differences = specDifferences(spec, next).filter((one) => !isOfLabels(one));
  if (differences.length === 0) return { differences, steps: [] };
  const changes = Object.fromEntries(differences.map(({ field, to }) => {
    const [top = ''] = field.split('.');
    return /^(disks|nics|boot)$/.test(top) ? [field, to] : [top, (next as Group)[top] ?? null];
  }));
  const removed = spec.disks
    .filter(({ name, cdrom }) => !cdrom && !next.disks.some((one) => one.name === name));
  const discardDisks = removed.map(({ name }) => name);
  // By position, taking out the second of three disks would delete the third.
  const obstacle = removed.length > 0 && disks.some(({ name }) => name === undefined)
    ? `name each disk that stays; the VM has ${spec.disks.map(diskText).join(', ')}`
    : obstacleOf(spec, next, changes, discardDisks);
  if (obstacle !== null) return held('blocked', obstacle, differences);
  const reasons = isRunning ? restartReasons(spec, next) : [];
  const restart = reasons.length > 0;
  const reason = `${reasons.join(', ').replace('memoryBytes', 'memory')} restarts it`;
  const step: Step = {
    operation: 'editVm', input: { vm: spec.name, changes, restart, discardDisks },
    deletedDisks: removed.map(diskText),
    needs: restart ? { consent: 'restart', reason } : undefined,
  };
  return { differences, steps: [step] };
}
