/**
 * Power and cables of a host of the lab. Off means: no frame leaves it any more, every process in
 * its namespace is dead and none was left to say how it ended, its memory is gone, and nobody can
 * read its directory until it is on again.
 */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pollUntil } from '../../../lib/poll.ts';
import { runCommand } from '../../command.ts';
import { hostStateDirectory } from '../../compose.ts';
import { labPorts } from '../../ports.ts';
import type { Lab } from '../../lab.ts';
import { processesIn } from '../../network/network.ts';
import type { LabHost } from '../../network/plan.ts';
import { markOf, startTicksOf } from '../../state.ts';
import { sendSignal } from '../../processes.ts';
import type { CutLink } from '../cells.ts';

/** The host's ports at the switch: management, VM segment, migration. */
const portsOf = ({ number }: LabHost): string[] =>
  ['m', 'v', 'g'].map((network) => `h${number}-${network}`);

async function setPorts(
  lab: Lab, ports: readonly string[], state: 'up' | 'down',
): Promise<void> {
  await runCommand(['ip', '-n', lab.plan.switchNamespace, '-batch', '-'], {
    input: ports.map((port) => `link set ${port} ${state}\n`).join(''),
  });
}

/** Stops all first, so that none sees another one end. */
async function killEverything(namespace: string): Promise<void> {
  await pollUntil(async () => {
    const marks = (await processesIn(namespace))
      .filter((pid) => startTicksOf(pid) !== null).map((pid) => markOf('inside', pid));
    for (const mark of marks) sendSignal(mark, 'SIGSTOP');
    for (const mark of marks) sendSignal(mark, 'SIGKILL');
    return marks.length === 0;
  }, { timeoutMs: 10_000, intervalMs: 20 });
}

/** Cards of VMs and rules of gates are the kernel's memory: they go with the power. */
async function forgetKernelState(host: LabHost): Promise<void> {
  const links = await runCommand(['ip', '-n', host.namespace, '-j', 'tuntap', 'show'])
    .catch(() => '[]');
  for (const { ifname } of JSON.parse(links === '' ? '[]' : links) as { ifname: string }[]) {
    await runCommand(['ip', '-n', host.namespace, 'link', 'del', ifname]).catch(() => undefined);
  }
  await runCommand(['ip', 'netns', 'exec', host.namespace, 'nft', 'flush', 'ruleset']);
}

/** Puts an empty file system over a folder: nobody sees what is in it, and root is nobody, too. */
export const hide = (folder: string): Promise<string> => runCommand(
  ['mount', '-t', 'tmpfs', '-o', 'ro,mode=000,size=4k', 'novacron-off', folder]);
/** Undoes `hide`, whoever is just looking. */
export const reveal = (folder: string): Promise<string> => runCommand(['umount', '-l', folder]);

/** Cuts the power of a host. */
export async function powerOff(lab: Lab, host: LabHost): Promise<void> {
  await setPorts(lab, portsOf(host), 'down');
  await loseVolatileState(lab, host);
  await hide(hostStateDirectory(lab, host));
}

/** Ends a host's processes, and removes what it keeps in memory. */
export async function loseVolatileState(lab: Lab, host: LabHost): Promise<void> {
  await killEverything(host.namespace);
  const memory = join(lab.directories.memory, host.name);
  if (existsSync(memory)) {
    for (const name of readdirSync(memory)) rmSync(join(memory, name), { recursive: true });
  }
  rmSync(join(lab.directories.runtime, host.name), { recursive: true, force: true });
  await forgetKernelState(host);
}

/** Switches it on again; its runner starts as its system would start it. */
export async function powerOn(lab: Lab, host: LabHost): Promise<void> {
  await reveal(hostStateDirectory(lab, host));
  await setPorts(lab, portsOf(host), 'up');
  await lab.start(lab.started(`host-${host.name}`).spec);
}

/**
 * Cuts the power of the machine with Temporal, ledger and control worker, whose disk stays. The
 * answer switches it on again.
 */
export async function powerOffControl(lab: Lab): Promise<() => Promise<void>> {
  const { controlNamespace } = lab.plan;
  const specs = lab.running().map(({ spec }) => spec)
    .filter(({ namespace }) => namespace === controlNamespace);
  await setPorts(lab, ['ctl-m'], 'down');
  await killEverything(controlNamespace);
  return async () => {
    await setPorts(lab, ['ctl-m'], 'up');
    await Promise.all(specs.map((spec) => lab.start(spec)));
  };
}

/**
 * Cuts the power of a whole lab: hosts, and the machine with all else. The answer switches it on
 * again; `whenLedger` resolves once its ledger answers, for hosts begin with what it says.
 */
export async function powerOffAll(lab: Lab): Promise<
  (whenLedger: () => Promise<unknown>) => Promise<void>
> {
  const { hosts } = lab.plan;
  const [on] = await Promise.all([
    powerOffControl(lab), ...hosts.map((host) => powerOff(lab, host))]);
  return async (whenLedger) => {
    await Promise.all([on(), whenLedger()]);
    await Promise.all(hosts.map((host) => powerOn(lab, host)));
  };
}

const cutTable = 'novacron_cut';

/** Rules that swallow a link's frames at the switch: nobody is told, as with a real cut. Pure. */
export function cutRules(host: Pick<LabHost, 'number'>, link: CutLink): string {
  const port = `h${host.number}-${link === 'data' ? 'g' : 'm'}`;
  // All members of the ledger.
  const service = link === 'ledger' ? `${labPorts.ledger}-${labPorts.ledgerMembers - 1}`
    : labPorts.temporalFront;
  const rules = link === 'data'
    ? [`iifname "${port}" drop`, `oifname "${port}" drop`]
    : [`iifname "${port}" tcp dport ${service} drop`,
      `oifname "${port}" tcp sport ${service} drop`];
  return [
    `table bridge ${cutTable} {`, ' chain cut {', '  type filter hook forward priority 0;',
    ...rules.map((rule) => `  ${rule}`), ' }', '}', '',
  ].join('\n');
}

/** Cuts one link of a host; the answer mends it. */
export async function cutLink(
  lab: Lab, host: LabHost, link: CutLink,
): Promise<() => Promise<void>> {
  const nft = ['ip', 'netns', 'exec', lab.plan.switchNamespace, 'nft'];
  await runCommand([...nft, '-f', '-'], { input: cutRules(host, link) });
  return async () => {
    await runCommand([...nft, 'delete', 'table', 'bridge', cutTable]);
  };
}
