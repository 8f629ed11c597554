/** `novacron host …`: list, show, cordon, enrol and remove hosts. */
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import type { Host } from '../../client/hosts.ts';
import {
  cordonHost, getHost, getHostResources, listHosts, readmitHost, removeHost, uncordonHost,
} from '../../client/operations/hosts.ts';
import { isEdge } from '../../contracts/edge/host.ts';
import type { HostStatus } from '../../contracts/gossip-view.ts';
import type { HostResources } from '../../contracts/status/inventory.ts';
import { formatBytes, formatMillis, type Bytes } from '../../contracts/units.ts';
import { enrolHost } from '../../lib/pki/authority-client.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { unaudited } from '../offer.ts';
import { done, table, type CommandResult } from '../output.ts';
import { addEvacuateCommands } from './evacuation.ts';
import { addHostImageCommands } from './guest/image.ts';
import { addHostFailoverCommand } from './host-failover.ts';
import { addHostLabelCommand, labelsText } from './placement/labels.ts';

const stateOf = ({ facts, cordoned, silent, gossip }: Host): string => [
  cordoned ? 'cordoned' : 'open', ...(isEdge(facts) ? ['edge'] : []),
  ...(silent ? [isEdge(facts) ? 'absent' : 'silent'] : []),
  ...(gossip?.suspected === true ? ['suspected'] : []),
].join(', ');

/** Free memory and the age of that report, from gossip. */
const statusCells = (status: HostStatus | null): string[] => (
  status === null || status.room === null ? ['-', '-']
    : [formatBytes(status.room.memoryFreeBytes as Bytes), formatMillis(status.room.ageMs)]);
const statusLine = ({ suspected, room }: HostStatus): string => [
  suspected ? '  suspected: no other host reaches it' : '  reachable from other hosts',
  ...(room === null ? [] : [`${formatMillis(room.ageMs)} ago it had ${
    formatBytes(room.memoryFreeBytes as Bytes)} memory free, load ${room.load} on ${
    room.coreCount} cores`]),
].join('; ');
const statusFields = (status: HostStatus | null): Record<string, unknown> => ({
  suspected: status?.suspected ?? null, newsAgeMs: status?.room?.ageMs ?? null,
  memoryFreeBytes: status?.room?.memoryFreeBytes ?? null, load: status?.room?.load ?? null,
});

function list(hosts: readonly Host[]): CommandResult {
  const countOf = ({ vms, vmsStarting }: Host): string =>
    `${vms.length}${vmsStarting.length === 0 ? '' : ` (${vmsStarting.length} starting)`}`;
  return {
    exitCode: exitCodes.ok,
    fields: { hosts: hosts.map(({ facts, vms, gossip, silent: _silent, ...host }) => ({
      ...host, vmCount: vms.length, accelerator: facts.accelerator, qemuVersion: facts.qemuVersion,
      memoryBytes: facts.memoryBytes, ...statusFields(gossip) })) },
    lines: hosts.length === 0 ? ['no hosts; see `novacron join-token`'] : table(
      ['HOST', 'STATE', 'VMS', 'MEMORY', 'FREE', 'UPDATED', 'QEMU', 'ACCEL', 'KERNEL', 'ADDRESS'],
      hosts.map((host) => [host.facts.name, stateOf(host),
        countOf(host), formatBytes(host.facts.memoryBytes), ...statusCells(host.gossip),
        host.facts.qemuVersion, host.facts.accelerator, host.facts.kernelRelease,
        host.facts.migrationAddress])),
  };
}

function show({ gossip: status, silent, ...host }: Host): CommandResult {
  const { facts, cordoned, joinedAtMs, silentForMs, vms, vmsStarting } = host;
  const named = vms.map((vm) => (vmsStarting.includes(vm) ? `${vm} (starting)` : vm));
  return {
    exitCode: exitCodes.ok,
    fields: { ...host, ...statusFields(status) },
    lines: [
      `${facts.name}: ${cordoned ? 'cordoned (takes no new VMs)' : 'open'}, `
        + `joined ${new Date(joinedAtMs).toISOString()}`,
      ...(silent
        ? [`  its runner has not been heard from for ${formatMillis(silentForMs)}; its VMs wait `
          + 'for it: their disks are there. On the host: systemctl status novacron-runner'] : []),
      ...host.problems.map(({ check, problem }) => `  check ${check} FAILS: ${problem}`),
      ...(status === null ? [] : [statusLine(status)]),
      `  ${formatBytes(facts.memoryBytes)} memory, ${formatBytes(facts.diskFreeBytes)} disk free, `
        + `QEMU ${facts.qemuVersion}, ${facts.accelerator}, Linux ${facts.kernelRelease}`,
      `  migrations at ${facts.migrationAddress}: control ${facts.peerPort}, `
        + `lanes ${facts.lanePort}`,
      `  segments: ${facts.segments.join(', ') || 'none'}`,
      `  labels: ${labelsText(host.labels)}`,
      `  features: ${facts.features.join(', ') || 'none'}`,
      `  VMs: ${named.join(', ') || 'none'}`,
    ],
  };
}

async function joinHost(
  context: Context, options: { readonly token: string; readonly out: string },
): Promise<CommandResult> {
  const outDir = resolve(context.world.workingDirectory, options.out);
  const token = options.token === '-'
    ? (await context.world.readTextFile('/dev/stdin')).trim() : options.token;
  const files = await enrolHost({ token, outDir });
  const { certPath, keyPath, caPath, revokedPath, host, serial, notAfterMs } = files;
  return {
    exitCode: exitCodes.ok,
    fields: { host, serial, notAfterMs, tls: { certPath, keyPath, caPath }, revokedPath },
    lines: [
      `${host} has its certificate (serial ${serial}, until ${new Date(notAfterMs).toISOString()})`,
      `  ${certPath}`, `  ${keyPath}`, `  ${caPath}`, `  ${revokedPath}`,
      '  name them in the configuration of its runner and start it; it joins the ledger by itself:',
      `  see docs/operations/production.md, then \`novacron host show ${host}\``,
    ],
  };
}

function resources({ storage, networks }: HostResources): CommandResult {
  const size = (value: number | null): string => (value === null ? '-' : formatBytes(value));
  return { exitCode: exitCodes.ok, fields: { storage, networks }, lines: [
    ...table(['STORAGE', 'FREE', 'SIZE', 'PATH'],
      storage.map((one) => [one.use, size(one.freeBytes), size(one.totalBytes), one.path])),
    '',
    ...table(['SEGMENT', 'BRIDGE', 'VLAN', 'LINK'],
      networks.map(({ segment, bridge, vlan = '-', link }) => [segment, bridge, `${vlan}`, link])),
  ] };
}

export function addHostCommands(program: Command, context: Context): void {
  const { act, offer } = context;
  const group = program.command('host').description('list, cordon, drain, join and remove hosts');
  offer(listHosts, list);
  offer(getHost, show);
  offer(getHostResources, resources);
  addHostImageCommands(context);
  offer(cordonHost, ({ changed }, { host }) =>
    done({ host, cordoned: true, changed }, `${host} takes no new VMs`));
  offer(uncordonHost, ({ changed }, { host }) =>
    done({ host, cordoned: false, changed }, `${host} takes VMs again`));
  addHostLabelCommand(context);
  addEvacuateCommands(context);
  addHostFailoverCommand(context);
  offer(removeHost, ({ changed }, { host }) => done({ host, removed: true, changed },
    `${host} ${changed ? 'is removed' : 'was removed already'}; its runner cannot join again`,
    '  on the host: disable the runner and erase its stateDir, which may hold old guest data',
    `  its certificate is valid until you run: novacron cert revoke host/${host}`));
  offer(readmitHost, ({ changed }, { host }) => done({ host, removed: false, changed }, changed
    ? `${host} may join again; start its runner, then run: novacron host uncordon ${host}`
    : `${host} is not removed`));
  act(unaudited(group.command('join'))
    .description('on a new machine: get its certificate with a join token')
    .requiredOption('--token <token>',
      'from `novacron cert join-token`; - reads it from stdin, unseen by ps')
    .option('--out <dir>', 'folder for the certificate files', join('/etc', 'novacron', 'tls')),
  (options: { token: string; out: string }) => joinHost(context, options));
}
