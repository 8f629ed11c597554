/** Scripted answers to the activities of a drill or recovery in a cloud. */
import { vmName } from '../../contracts/identity.ts';
import { spec } from '../support/ledger-fixtures.ts';

export const [cloud, repository] = ['aws:eu-west-1', 'offsite'];

export const planOf = (vms: readonly string[]) => ({
  name: 'shop', repository, clouds: [cloud],
  vms: vms.map((name) => ({
    name, order: 1, timeout: 60_000, checks: [{ console: 'login:' }], ...(name === 'unprepared' && { guest: 'prepare' }),
  })),
});

/** The VM that an activity's input is about, if it names one. */
export const subjectOf = (input: any): unknown =>
  input.vm ?? input.instance ?? (input.point ?? input.survey)?.vm ?? (input.prepared ?? input).key?.name;

const policyOf = (id: string) => ({ repository, id, branch: 'e2', rpoMs: null, fencing: 'manual' });
const pointOf = (vm: string) => ({
  source: { repository, vm, branch: 'e1', sequence: 7 }, takenAtMs: 1,
  spec: spec({ name: vmName(vm), boot: { kind: 'disk', firmware: 'bios', cloudInitUserData: null } }),
});

const drivers = ['nvme', 'ena'];
const guest = {
  kernel: '6.1', drivers, bootDrivers: drivers, devicePaths: [], hasSerialConsole: true,
  hasFallbackLoader: true, hasDhcp: true, keepsIdentity: true, hasHealthUnit: false,
};

/** Another recovery launches the VM `overtaken` as soon as it is recorded. */
export function cloudAnswers(): Record<string, (input: any) => unknown> {
  const entries = new Map<string, object>();
  return {
    ...Object.fromEntries(['isolateNetwork', 'connectInstance', 'sweepRun', 'releasePoints', 'recordRun', 'forgetRun']
      .map((name) => [name, () => null])),
    checkAccount: () => ({ findings: [], prices: null }),
    inspectCopy: () => guest,
    prepareCopy: ({ point }) => ({ guest, point: { ...point, branch: 'prepared' } }),
    findNewest: ({ vm }) => pointOf(vm),
    surveyRecovery: ({ vm }) => ({
      vm, point: pointOf(vm), protection: policyOf(vm), pointAgeMs: 0, isNewest: true, writer: null,
      silentForMs: 3_600_000, state: 'released', local: null,
    }),
    sealBranch: ({ survey: { vm } }) => ({ vm }),
    surveyCloud: () => ({ instanceType: 't3.small', findings: [], prices: null, hourlyUsd: null }),
    uploadDisks: ({ run, point }) => ({ isDone: true, cursor: { disks: [{ id: point.vm, run }] } }),
    prepareInstance: (request) => request,
    launchInstance: ({ prepared }) => ({ id: prepared.key.name }),
    awaitConsole: () => ({ passed: true, seen: '' }),
    readCloudVm: ({ vm }) => ({ entry: entries.get(vm) ?? { vm } }),
    recordCloudEvent: ({ kind, vm, cloud: residence }) => {
      if (kind !== 'cloud-recover') return;
      const launched = vm === 'overtaken' && { instance: vm, launch: undefined };
      entries.set(vm, { vm, spec: { name: vm }, formerProtection: { repository }, cloud: { ...residence, ...launched } });
    },
  };
}
