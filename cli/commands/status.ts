/** `novacron status`: the cluster on one screen, also while parts of it are down. */
import { resolve } from 'node:path';
import type { ClusterStatus } from '../../client/diagnosis/cluster-status.ts';
import { silenceOf } from '../../client/diagnosis/explain.ts';
import {
  ageText, exclusionText, reportAgeText, rpoText, stateText,
} from '../../client/diagnosis/replication-text.ts';
import { vmState } from '../../client/diagnosis/vm-state.ts';
import { getStatus } from '../../client/operations/cluster.ts';
import { isAbsent } from '../../contracts/edge/host.ts';
import { tolerantCountMin } from '../../contracts/ledger/control-machines.ts';
import { replicatingHost } from '../../contracts/libvirt/residence.ts';
import { isSilent } from '../../contracts/limits.ts';
import { backupOverdueMs } from '../../contracts/status/cluster-backup.ts';
import type { BackupNote } from '../../contracts/status/cluster-backup.ts';
import { toleranceText, type ControlPlaneStatus } from '../../contracts/status/control-plane.ts';
import { authorityExpiryState, expiryState, expiryText } from '../../lib/pki/expiry.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { table, type CommandResult } from '../output.ts';
import { heldRow } from './held-vms.ts';
import { strandedLines } from './recovery/stranded.ts';
import { clustersResult } from './report/clusters.ts';

/** Rows of one table; `--json` has them all. */
const rowCountMax = 8;

const partNames = {
  temporal: 'Temporal', ledger: 'ledger', control: 'control worker', authority: 'authority',
} as const;

const authorityAdvice = {
  root: 'replace it with `novacron cert authority rotate` and `switch`',
  intermediate:
    'repeat `novacron cert authority request` and `certify`, and in a rotation `switch`',
} as const;

function section(head: readonly string[], rows: readonly string[][], command: string): string[] {
  if (rows.length === 0) return [];
  const more = rows.length - rowCountMax;
  return ['', ...table(head, rows.slice(0, rowCountMax)),
    ...(more > 0 ? [`and ${more} more: see \`novacron ${command}\``] : [])];
}

/** Sorts by name, with rows that need attention first so that they are never cut off. */
const troubleFirst = <Row extends { readonly state: string }>(
  rows: readonly Row[], name: (row: Row) => string, usual: readonly string[],
): Row[] => rows.toSorted((a, b) => Number(usual.includes(a.state))
  - Number(usual.includes(b.state)) || name(a).localeCompare(name(b)));

/** A cluster that has never had a copy elsewhere is `local`, which is no fault on one machine. */
function backupOf({ newest, newestOffMachine: off, warnings, host }: BackupNote, nowMs: number) {
  const isOverdue = nowMs - (off ?? newest).takenAtMs > backupOverdueMs;
  return {
    state: isOverdue ? 'overdue' : off === null ? 'local' : 'current', host, warnings,
    name: newest.name, ageMs: nowMs - newest.takenAtMs,
    offMachineAgeMs: off && nowMs - off.takenAtMs,
    copies: off?.copies.filter(({ isOffMachine }) => isOffMachine) ?? [],
  };
}

function backupLines(backup: ReturnType<typeof backupOf>): string[] {
  const { state, host, ageMs, offMachineAgeMs, copies, warnings } = backup;
  const age = (ms: number): string => (ms < 7_200_000
    ? `${Math.max(0, Math.floor(ms / 60_000))} min old` : `${Math.floor(ms / 3_600_000)} h old`);
  const places = copies.map(({ name }) => name).join(', ');
  const where = offMachineAgeMs === null ? `only on ${host}`
    : offMachineAgeMs === ageMs ? `copied to ${places}`
      : `only on ${host}; the copy on ${places} is ${age(offMachineAgeMs)}`;
  return [
    `backup: ${age(ageMs)}, ${where}; a restore needs your own copy of cluster.key`,
    ...warnings.slice(0, rowCountMax).map((warning) => `  ${warning}`),
    ...state === 'overdue' ? [`  OVERDUE: run \`novacron cluster backup\` on ${host}`] : [],
  ];
}

const lacksReserve = (plane: ControlPlaneStatus | null): boolean =>
  plane !== null && plane.machines.length >= tolerantCountMin && plane.unready.length > 0;

const controlLines = (plane: ControlPlaneStatus): string[] => [
  `control machines: ${plane.machines.join(', ')}; ${toleranceText(plane.toleratedLossCount)}`,
  ...lacksReserve(plane)
    ? [`  NOT READY: ${plane.unready.join(', ')}; see \`novacron control list\``] : [],
];

function fieldsOf(status: ClusterStatus, nowMs: number) {
  const { parts, hosts, vms, migrations } = status;
  return {
    parts, migrations, held: status.held ?? [], controlPlane: status.controlPlane ?? null,
    scheduleProblems: status.scheduleProblems ?? null, stranded: status.stranded ?? [],
    incidents: (status.incidents ?? []).map(({ id, subject, cause, state, reason }) =>
      ({ id, subject, cause, state, reason })),
    poolProblems: (status.pools ?? [])
      .flatMap(({ name, problems }) => problems.map((problem) => ({ name, problem }))),
    backup: status.backup ? backupOf(status.backup, nowMs) : null,
    problems: (hosts ?? []).flatMap(({ facts, problems = [] }) =>
      problems.map((one) => ({ host: facts.name, ...one }))),
    replication: (status.replication ?? []).toSorted((a, b) =>
      Number(a.missed === null) - Number(b.missed === null)
        || Number(!a.recoveryRisk) - Number(!b.recoveryRisk) || a.vm.localeCompare(b.vm)),
    hosts: hosts && troubleFirst(hosts.map(({ facts, cordoned, silentForMs }) => ({
      host: facts.name, address: facts.migrationAddress, accelerator: facts.accelerator,
      state: isAbsent({ facts, silentForMs }) ? 'absent'
        : isSilent({ silentForMs }) ? 'silent' : cordoned ? 'cordoned' : 'open',
      vmCount: vms?.filter(({ owner }) => owner === facts.name).length ?? 0,
    })), ({ host }) => host, ['open']),
    vms: vms && troubleFirst(vms.map((entry) => {
      const host = replicatingHost(entry);
      const state = vmState(entry, silenceOf({ hosts: hosts ?? [], host, nowMs }));
      return { vm: entry.vm, host, state };
    }), ({ vm }) => vm, ['running', 'stopped', 'libvirt-running', 'libvirt-stopped']),
    certificates: status.certificates.map((one) => ({
      identity: `${one.identity.role}/${one.identity.name}`, serial: one.serial,
      notAfterMs: one.notAfterMs, state: expiryState(one, nowMs),
    })),
    authorityExpiries: (status.authorityExpiries ?? [])
      .map((one) => ({ ...one, state: authorityExpiryState(one.notAfterMs, nowMs) })),
  };
}

/**
 * Formats a status. Exit code 6: a part or a host is down; else 7: a certificate is overdue; else
 * 9: something else needs attention.
 */
export function statusResult(status: ClusterStatus, nowMs: number): CommandResult {
  const fields = fieldsOf(status, nowMs);
  const { parts, hosts, vms, migrations, certificates, replication, problems, backup } = fields;
  const overdue = certificates.filter(({ state }) => state !== 'valid');
  const ending = fields.authorityExpiries.filter(({ state }) => state !== 'valid');
  const isDown = parts.some(({ problem }) => problem !== null)
    || hosts?.some(({ state }) => state === 'silent') === true;
  const missed = replication.filter((one) => one.missed !== null);
  const schedules = fields.scheduleProblems ?? [];
  const [first] = certificates;
  const lines = [
    ...table(['PART', 'STATE', 'DETAIL'], parts.map(({ name, address, problem }) =>
      [partNames[name], problem === null ? 'up' : 'DOWN', problem ?? address ?? ''])),
    ...section(['HOST', 'STATE', 'VMS', 'ACCEL', 'ADDRESS'], (hosts ?? []).map((one) =>
      [one.host, one.state, String(one.vmCount), one.accelerator, one.address]), 'host list'),
    ...section(['HOST', 'FAILING', 'PROBLEM'],
      problems.map(({ host, check, problem }) => [host, check, problem]), 'status --json'),
    ...section(['VM', 'STATE', 'HOST'],
      (vms ?? []).map(({ vm, state, host }) => [vm, state, host ?? '-']), 'vm list'),
    ...section(['HELD VM', 'WAITS FOR'], fields.held.map(heldRow), 'group reconcile'),
    ...fields.held.length === 0 ? []
      : ['The ledger was restored and holds these VMs: see `novacron group reconcile`'],
    ...section(['MIGRATING', 'FROM', 'TO', 'PHASE', 'DONE'], (migrations ?? []).map((one) => [
      one.vm, one.source ?? '-', one.target ?? '-', one.phase ?? 'unknown',
      one.percent === null ? '-' : `${Math.floor(one.percent)} %`]), 'migration list'),
    ...section(['PROTECTED', 'REPOSITORY', 'RPO', 'NEWEST POINT', 'STATE'], replication.map(
      (one) => [one.vm, one.repository, rpoText(one.rpoMs), ageText(one),
        (one.missed === null ? stateText(one) : `RPO MISSED: ${one.missed.reason}`)
          + exclusionText(one) + reportAgeText(one)]),
    'status --json'),
    ...missed[0] === undefined ? [] : [`${missed.length === 1 ? `${missed[0].vm} misses its`
      : `${missed.length} VMs miss their`} RPO: see \`novacron why ${missed[0].vm}\``],
    ...section(['INCIDENT OF', 'STATE', 'DETAIL'],
      fields.incidents.map(({ subject, state, reason }) => [subject, state, reason]),
      'incident list'),
    ...strandedLines(fields.stranded),
    ...section(['STUCK POOL', 'PROBLEM'],
      fields.poolProblems.map(({ name, problem }) => [name, problem]), 'pool list'),
    ...section(['SCHEDULE', 'PROBLEM'],
      schedules.map(({ name, problem }) => [name, problem]), 'status --json'),
    ...section(['CERTIFICATE', 'WARNING'],
      overdue.map((one) => [one.identity, expiryText(one, nowMs)]), 'cert list'),
    ...overdue.length === 0 ? [] : ['Check the renewal service of its machine, or revoke it if it '
      + 'is no longer used.'],
    '',
    hosts === null ? 'Hosts and VMs are unknown without the ledger; `novacron-host list` shows a '
      + "host's own." : `hosts: ${hosts.length}, VMs: ${vms?.length}, running migrations: ${
      migrations?.length}`,
    ...first === undefined ? [] : [`certificates: ${certificates.length}; the first (${
      first.identity}) ${expiryText(first, nowMs)}`],
    ...ending.map((one) => `WARNING: the authority's ${one.certificate} certificate ${
      expiryText(one, nowMs)}; ${authorityAdvice[one.certificate]}`),
    ...status.scheduleProblems === null && !isDown ? ['The schedules could not be read.'] : [],
    ...fields.controlPlane === null ? [] : controlLines(fields.controlPlane),
    ...backup === null ? [] : backupLines(backup),
  ];
  const exitCode = isDown ? exitCodes.unreachable
    : overdue.length + ending.length > 0 ? exitCodes.notAllowed
      : missed.length + problems.length + fields.held.length > 0 || backup?.state === 'overdue'
        || fields.incidents.length + fields.poolProblems.length > 0
        || replication.some(({ recoveryRisk }) => recoveryRisk !== undefined)
        // Maintenance counts as a recovery risk, once it has failed for a day.
        || schedules.some(({ action }) => action !== 'maintain')
        || lacksReserve(fields.controlPlane) ? exitCodes.degraded : exitCodes.ok;
  return { exitCode, fields, lines };
}

export function addStatusCommand(context: Context): void {
  const { offerWith, world } = context;
  offerWith(getStatus, async (_, { clusters }: { clusters?: string }) => {
    if (clusters === undefined) return statusResult(await getStatus.run(context, {}), world.now());
    const { readClusters } = await import('../../client/diagnosis/clusters.ts');
    return clustersResult(await readClusters(resolve(world.workingDirectory, clusters)));
  }).option('--clusters <file>', 'show the clusters in this file, through their API servers')
    .description('show the cluster on one screen; exit code 6 if a part or host is down, 7 if a '
      + 'certificate is near expiry, 9 if anything else needs attention');
}
