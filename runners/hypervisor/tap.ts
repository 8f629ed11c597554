/**
 * Taps of VMs in the host's network namespace: one per network card, owned by the VM's user and
 * attached to the bridge and VLAN of its segment. The NIC gate decides which frames pass.
 */
import { createHash, randomBytes } from 'node:crypto';
import { chmod, readFile, stat } from 'node:fs/promises';
import { CodedError } from '../../contracts/failures.ts';
import type { HostName, VmName } from '../../contracts/identity.ts';
import { runProgram } from './run-program.ts';

const programOptions = { failure: 'vm/start-failed', timeoutMs: 10_000, isUrgent: true } as const;
const ip = (...args: readonly string[]): Promise<string> =>
  runProgram(['ip', ...args], programOptions);

/** Prefix of all tap names; the NIC gate filters interfaces that have it. */
export const tapPrefix = 'nv';

/** Returns a tap's name: the same at every start, different per host, within 15 characters. */
export function tapName(of: {
  readonly host: HostName;
  readonly vm: VmName;
  readonly nic: string;
}): string {
  const digest = createHash('sha256').update(`${of.host}/${of.vm}/${of.nic}`).digest('hex');
  return `${tapPrefix}${digest.slice(0, 12)}`;
}

/**
 * Lets unprivileged VMMs open /dev/net/tun, as udev does on every distribution (0666). In
 * containers without udev only root can. Attaching still requires owning the tap.
 */
export async function openTunDevice(): Promise<void> {
  const { mode } = await stat('/dev/net/tun');
  if ((mode & 0o666) !== 0o666) await chmod('/dev/net/tun', 0o666);
}

/** Where the network cards of a segment are attached. */
export interface SegmentPort {
  readonly bridge: string;
  /** Makes each card an untagged port of this VLAN. */
  readonly vlan?: number | undefined;
}

/**
 * Returns the VLAN that new ports of a bridge join. Throws preflight/segment if the bridge does not
 * filter: it would accept the VLAN settings and still forward between all ports.
 */
async function defaultVlanOf({ bridge, vlan }: SegmentPort): Promise<number> {
  const shown = await ip('-details', 'link', 'show', 'dev', bridge);
  const [, pvid] = /\bvlan_filtering 1\b.*\bvlan_default_pvid (\d+)/s.exec(shown) ?? [];
  if (pvid !== undefined) return Number(pvid);
  throw new CodedError('preflight/segment', `VLAN ${vlan} needs VLAN filtering on ${bridge}: `
    + `run \`ip link set ${bridge} type bridge vlan_filtering 1\``);
}

/** Attaches an interface. It goes up last, so that no frame passes in the wrong VLAN. */
async function attach(name: string, port: SegmentPort): Promise<void> {
  const join = ['link', 'set', 'dev', name, 'master', port.bridge];
  if (port.vlan === undefined) return void await ip(...join, 'up');
  const defaultVlan = await defaultVlanOf(port);
  const vlan = (verb: string, id: number, ...flags: string[]): Promise<string> => runProgram(
    ['bridge', 'vlan', verb, 'dev', name, 'vid', String(id), ...flags], programOptions);
  await ip(...join);
  if (defaultVlan !== 0) await vlan('del', defaultVlan);
  await vlan('add', port.vlan, 'pvid', 'untagged');
  await ip('link', 'set', 'dev', name, 'up');
}

/** Attaches a tap again whose bridge was deleted or has released it. */
export async function reattachTap(name: string, port: SegmentPort): Promise<void> {
  const { bridge, vlan } = port;
  if (vlan === undefined) return void await ip('link', 'set', 'dev', name, 'master', bridge);
  // First, because a refusal must leave the tap as it is: only taps that are up are tried again.
  await defaultVlanOf(port);
  await ip('link', 'set', 'dev', name, 'down');
  await attach(name, port);
}

/** Creates a tap that is down and on no bridge, replacing one of that name. */
export async function makeLooseTap(name: string, uid: number): Promise<void> {
  await openTunDevice();
  await removeTap(name);
  await ip('tuntap', 'add', 'dev', name, 'mode', 'tap', 'user', String(uid));
}

const defaultMtu = 1500;

/** Failure: preflight/segment, if the bridge would drop the card's larger frames. */
async function raiseMtu(name: string, bridge: string, mtu: number): Promise<void> {
  const [, offered] = /\bmtu (\d+)/.exec(await ip('link', 'show', 'dev', bridge)) ?? [];
  if (Number(offered) >= mtu) return void await ip('link', 'set', 'dev', name, 'mtu', String(mtu));
  throw new CodedError('preflight/segment', `${bridge} has an MTU of ${offered}, and the VM needs `
    + `${mtu}: raise it on the bridge and its uplink`);
}

/** Creates a tap, replacing one of that name, and attaches it to its segment. */
export async function makeTap({ name, uid, mtu = defaultMtu, ...port }: SegmentPort & {
  readonly name: string; readonly uid: number; readonly mtu?: number | undefined;
}): Promise<void> {
  await makeLooseTap(name, uid);
  // A smaller MTU is only told to the guest: on the tap it would lower that of the bridge.
  if (mtu > defaultMtu) await raiseMtu(name, port.bridge, mtu);
  await attach(name, port);
}

/** Calls `use` with an interface on the segment: the bridge, or a temporary port of its VLAN. */
export async function withInterfaceOn<T>(
  port: SegmentPort, use: (name: string) => Promise<T>,
): Promise<T> {
  if (port.vlan === undefined) return use(port.bridge);
  const name = `ncp${randomBytes(5).toString('hex')}`;
  await ip('link', 'add', name, 'type', 'veth', 'peer', 'name', `${name}b`);
  try {
    // Without an IPv6 link-local address the guests cannot reach the host through it.
    await ip('link', 'set', 'dev', name, 'addrgenmode', 'none').catch(() => undefined);
    await attach(`${name}b`, port);
    await ip('link', 'set', 'dev', name, 'up');
    return await use(name);
  } finally {
    await removeTap(name);
  }
}

/** Starting `ip` blocks the runner for over 10 ms. Unlike /sys, this file follows the namespace. */
const hasInterface = async (name: string): Promise<boolean> =>
  (await readFile('/proc/net/dev', 'latin1')).split(/[\s:]+/).includes(name);

/** Failure: preflight/segment, if the bridge of a card does not exist now. */
export async function requireBridges(
  ports: Readonly<Record<string, SegmentPort>>, nics: readonly { readonly segment: string }[],
): Promise<void> {
  for (const { segment } of nics) {
    const bridge = ports[segment]?.bridge;
    if (bridge === undefined || await hasInterface(bridge)) continue;
    throw new CodedError('preflight/segment', `bridge ${bridge} of segment ${segment} is missing`);
  }
}

/** Removes a tap; nothing happens when there is none. */
export async function removeTap(name: string): Promise<void> {
  if (!await hasInterface(name)) return;
  try {
    await ip('link', 'del', 'dev', name);
  } catch (error) {
    if (!(error instanceof CodedError && error.detail.includes('Cannot find device'))) throw error;
  }
}
