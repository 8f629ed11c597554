/** `novacron host …`: list, show, cordon and enrol hosts. */
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { hostStatusOf } from '../../contracts/gossip-view.ts';
import type { HostStatus } from '../../contracts/gossip-view.ts';
import { timing } from '../../contracts/limits.ts';
import type { HostView, VmEntry } from '../../contracts/ownership.ts';
import { formatBytes, formatMillis } from '../../contracts/units.ts';
import type { Bytes } from '../../contracts/units.ts';
import { enrolHost } from '../../lib/pki/enrolment.ts';
import { readHostName } from '../context.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { hearHosts } from '../gossip-view.ts';
import { table } from '../output.ts';
import type { CommandResult } from '../output.ts';
import { proposeOne } from '../propose-one.ts';
import { addEvacuateCommands } from './evacuation.ts';
import { addHostFailoverCommand } from './host-failover.ts';
import { waitingVms } from '../../client/vm-state.ts';

const isSilent = ({ silentForMs }: HostView): boolean => silentForMs > timing.hostSilentMsMax;
const stateOf = (host: HostView, status: HostStatus | null): string => [
  host.cordoned ? 'cordoned' : 'open', ...(isSilent(host) ? ['silent'] : []),
  ...(status?.suspected === true ? ['suspected'] : []),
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

async function list(context: Context): Promise<CommandResult> {
  const ledger = await context.backend.ledger();
  const [found, vms] = await Promise.all([ledger.listHosts(), ledger.listVms()]);
  const gossip = await hearHosts(context, found);
  // The ledger lists hosts in join order.
  const hosts = found.toSorted((a, b) => (a.facts.name < b.facts.name ? -1 : 1))
    .map((host) => ({ ...host, status: hostStatusOf(gossip, host.facts.name) }));
  const vmsOf = (host: string): readonly VmEntry[] => vms.filter(({ owner }) => owner === host);
  const startingOf = (host: string): readonly string[] =>
    waitingVms(vmsOf(host)).map(({ vm }) => vm);
  const countOf = (host: string): string => {
    const starting = startingOf(host).length;
    return `${vmsOf(host).length}${starting === 0 ? '' : ` (${starting} starting)`}`;
  };
  return {
    exitCode: exitCodes.ok,
    fields: { hosts: hosts.map(({ facts, cordoned, joinedAtMs, silentForMs, status }) => ({
      host: facts.name, cordoned, joinedAtMs, silentForMs, vmCount: vmsOf(facts.name).length,
      vmsStarting: startingOf(facts.name),
      accelerator: facts.accelerator, qemuVersion: facts.qemuVersion,
      memoryBytes: facts.memoryBytes, ...statusFields(status) })) },
    lines: hosts.length === 0 ? ['no hosts; see `novacron cert join-token`'] : table(
      ['HOST', 'STATE', 'VMS', 'MEMORY', 'FREE', 'UPDATED', 'QEMU', 'ACCEL', 'KERNEL', 'ADDRESS'],
      hosts.map((host) => [host.facts.name, stateOf(host, host.status),
        countOf(host.facts.name), formatBytes(host.facts.memoryBytes), ...statusCells(host.status),
        host.facts.qemuVersion, host.facts.accelerator, host.facts.kernelRelease,
        host.facts.migrationAddress])),
  };
}

async function findHost(
  context: Context, text: string,
): Promise<{ readonly host: HostView; readonly hosts: readonly HostView[] }> {
  const name = readHostName(text);
  const hosts = await (await context.backend.ledger()).listHosts();
  const host = hosts.find(({ facts }) => facts.name === name);
  if (host === undefined) throw new CodedError('host/unknown', name);
  return { host, hosts };
}

async function show(context: Context, text: string): Promise<CommandResult> {
  const { host, hosts } = await findHost(context, text);
  const { facts, cordoned, joinedAtMs, silentForMs } = host;
  const status = hostStatusOf(await hearHosts(context, hosts), facts.name);
  const vms = (await (await context.backend.ledger()).listVms())
    .filter(({ owner }) => owner === facts.name);
  const starting = waitingVms(vms);
  const named = vms.map((entry) =>
    (starting.includes(entry) ? `${entry.vm} (starting)` : entry.vm));
  return {
    exitCode: exitCodes.ok,
    fields: { host: facts.name, cordoned, joinedAtMs, silentForMs, facts,
      vms: vms.map(({ vm }) => vm), vmsStarting: starting.map(({ vm }) => vm),
      ...statusFields(status) },
    lines: [
      `${facts.name}: ${cordoned ? 'cordoned (takes no new VMs)' : 'open'}, `
        + `joined ${new Date(joinedAtMs).toISOString()}`,
      ...(isSilent(host)
        ? [`  its runner has not been heard from for ${formatMillis(silentForMs)}; its VMs wait `
          + 'for it: their disks are there. On the host: systemctl status novacron-runner'] : []),
      ...(status === null ? [] : [statusLine(status)]),
      `  ${formatBytes(facts.memoryBytes)} memory, ${formatBytes(facts.diskFreeBytes)} disk free, `
        + `QEMU ${facts.qemuVersion}, ${facts.accelerator}, Linux ${facts.kernelRelease}`,
      `  migrations at ${facts.migrationAddress}: control ${facts.peerPort}, `
        + `lanes ${facts.lanePort}`,
      `  segments: ${facts.segments.join(', ') || 'none'}`,
      `  features: ${facts.features.join(', ') || 'none'}`,
      `  VMs: ${named.join(', ') || 'none'}`,
    ],
  };
}

async function cordon(
  { context, text, cordoned }: { context: Context; text: string; cordoned: boolean },
): Promise<CommandResult> {
  const { host: { facts } } = await findHost(context, text);
  const host = readHostName(facts.name);
  const changed = await proposeOne(context, { kind: 'cordon-host', host, cordoned });
  return {
    exitCode: exitCodes.ok,
    fields: { host, cordoned, changed },
    lines: [`${host} ${cordoned ? 'takes no new VMs' : 'takes VMs again'}`],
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
      `  see docs/operations/install.md, then \`novacron host show ${host}\``,
    ],
  };
}

export function addHostCommands(program: Command, context: Context): void {
  const { act } = context;
  const host = program.command('host').description('list, cordon, drain and join hosts');
  act(host.command('list').description('list all hosts'), () => list(context));
  act(host.command('show <host>').description('show a host\'s resources and VMs'),
    (name: string) => show(context, name));
  act(host.command('cordon <host>').description('place no new VMs on a host; its VMs stay'),
    (name: string) => cordon({ context, text: name, cordoned: true }));
  act(host.command('uncordon <host>').description('let a host accept VMs again'),
    (name: string) => cordon({ context, text: name, cordoned: false }));
  addEvacuateCommands(host, context);
  addHostFailoverCommand(host, context);
  act(host.command('join').description('on a new machine: get its certificate with a join token')
    .requiredOption('--token <token>',
      'from `novacron cert join-token`; - reads it from stdin, unseen by ps')
    .option('--out <dir>', 'folder for the certificate files', join('/etc', 'novacron', 'tls')),
  (options: { token: string; out: string }) => joinHost(context, options));
}
