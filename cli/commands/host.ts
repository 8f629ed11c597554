/** `novacron host …`: hosts as the ledger has them, cordons, and the joining of a new machine. */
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
const stateOf = (host: HostView, news: HostStatus | null): string => [
  host.cordoned ? 'cordoned' : 'open', ...(isSilent(host) ? ['silent'] : []),
  ...(news?.suspected === true ? ['suspected'] : []),
].join(', ');

/** What the hosts themselves say, where they hear of each other. */
const statusCells = (news: HostStatus | null): string[] => (news === null || news.room === null
  ? ['-', '-'] : [formatBytes(news.room.memoryFreeBytes as Bytes), formatMillis(news.room.ageMs)]);
const statusLine = ({ suspected, room }: HostStatus): string => [
  suspected ? '  suspected: no other host hears it' : '  heard by other hosts',
  ...(room === null ? [] : [`${formatMillis(room.ageMs)} ago it had ${
    formatBytes(room.memoryFreeBytes as Bytes)} memory free, load ${room.load} on ${
    room.coreCount} cores`]),
].join('; ');
const statusFields = (news: HostStatus | null): Record<string, unknown> => ({
  suspected: news?.suspected ?? null, newsAgeMs: news?.room?.ageMs ?? null,
  memoryFreeBytes: news?.room?.memoryFreeBytes ?? null, load: news?.room?.load ?? null,
});

async function list(context: Context): Promise<CommandResult> {
  const ledger = await context.backend.ledger();
  const [found, vms] = await Promise.all([ledger.listHosts(), ledger.listVms()]);
  const hearsay = await hearHosts(context, found);
  // The ledger has them in the order in which they joined, which says nothing.
  const hosts = found.toSorted((a, b) => (a.facts.name < b.facts.name ? -1 : 1))
    .map((host) => ({ ...host, news: hostStatusOf(hearsay, host.facts.name) }));
  const vmsOf = (host: string): readonly VmEntry[] => vms.filter(({ owner }) => owner === host);
  const startingOf = (host: string): readonly string[] =>
    waitingVms(vmsOf(host)).map(({ vm }) => vm);
  const countOf = (host: string): string => {
    const starting = startingOf(host).length;
    return `${vmsOf(host).length}${starting === 0 ? '' : ` (${starting} starting)`}`;
  };
  return {
    exitCode: exitCodes.ok,
    fields: { hosts: hosts.map(({ facts, cordoned, joinedAtMs, silentForMs, news }) => ({
      host: facts.name, cordoned, joinedAtMs, silentForMs, vmCount: vmsOf(facts.name).length,
      vmsStarting: startingOf(facts.name),
      accelerator: facts.accelerator, qemuVersion: facts.qemuVersion,
      memoryBytes: facts.memoryBytes, ...statusFields(news) })) },
    lines: hosts.length === 0 ? ['no hosts; see `novacron cert join-token`'] : table(
      ['HOST', 'STATE', 'VMS', 'MEMORY', 'FREE', 'NEWS', 'QEMU', 'ACCEL', 'KERNEL', 'ADDRESS'],
      hosts.map((host) => [host.facts.name, stateOf(host, host.news),
        countOf(host.facts.name), formatBytes(host.facts.memoryBytes), ...statusCells(host.news),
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
  const news = hostStatusOf(await hearHosts(context, hosts), facts.name);
  const vms = (await (await context.backend.ledger()).listVms())
    .filter(({ owner }) => owner === facts.name);
  const starting = waitingVms(vms);
  const named = vms.map((entry) =>
    (starting.includes(entry) ? `${entry.vm} (starting)` : entry.vm));
  return {
    exitCode: exitCodes.ok,
    fields: { host: facts.name, cordoned, joinedAtMs, silentForMs, facts,
      vms: vms.map(({ vm }) => vm), vmsStarting: starting.map(({ vm }) => vm),
      ...statusFields(news) },
    lines: [
      `${facts.name}: ${cordoned ? 'cordoned (takes no new VMs)' : 'open'}, `
        + `joined ${new Date(joinedAtMs).toISOString()}`,
      ...(isSilent(host)
        ? [`  its runner has not been heard from for ${formatMillis(silentForMs)}; its VMs wait `
          + 'for it: their disks are there. On the host: systemctl status novacron-runner'] : []),
      ...(news === null ? [] : [statusLine(news)]),
      `  ${formatBytes(facts.memoryBytes)} memory, ${formatBytes(facts.diskFreeBytes)} disk free, `
        + `QEMU ${facts.qemuVersion}, ${facts.accelerator}, Linux ${facts.kernelRelease}`,
      `  moves at ${facts.migrationAddress}: control ${facts.peerPort}, lanes ${facts.lanePort}`,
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
  const host = program.command('host').description('hosts: list, cordon, drain, join');
  act(host.command('list').description('all hosts'), () => list(context));
  act(host.command('show <host>').description('one host: what it has and what it runs'),
    (name: string) => show(context, name));
  act(host.command('cordon <host>').description('let it take no new VMs; what runs there stays'),
    (name: string) => cordon({ context, text: name, cordoned: true }));
  act(host.command('uncordon <host>').description('let it take VMs again'),
    (name: string) => cordon({ context, text: name, cordoned: false }));
  addEvacuateCommands(host, context);
  addHostFailoverCommand(host, context);
  act(host.command('join').description('on a new machine: get its certificate with a join token')
    .requiredOption('--token <token>',
      'from `novacron cert join-token`; - reads it from stdin, unseen by ps')
    .option('--out <dir>', 'where the files go', join('/etc', 'novacron', 'tls')),
  (options: { token: string; out: string }) => joinHost(context, options));
}
