/** Which listeners of a lab machine accept a plain connection from a VM's user on that machine. */
import { expect } from 'vitest';
import type { Machine } from '../../lab/machines/machine.ts';

/** Prints the arguments that accept a connection. A dropped packet gets no answer, hence the limit. */
const connectScript = `
  for (const place of process.argv.slice(1)) {
    const [host, port] = place.split(':');
    require('net').connect(port === undefined ? { path: place } : { host, port })
      .on('connect', () => console.log(place)).on('error', () => {});
  }
  setTimeout(() => setImmediate(process.exit), 2000);`;

const wordsOf = (text: string): string[] => text.split(/\s+/).filter((word) => word !== '').toSorted();

export const asUser = (uid: number): string => `setpriv --reuid ${uid} --regid ${uid} --clear-groups`;

/** `prefix` is the shell text before the program that connects. */
export const reached = async (machine: Machine, prefix: string, places: readonly string[]): Promise<string[]> =>
  wordsOf(await machine.run(`${prefix} /opt/novacron/node_modules/.bin/node -e "${connectScript}" ${places.join(' ')}`));

/** Only NovaCron and its Temporal listen on TCP in a lab machine. */
export const tcpListeners = async (machine: Machine): Promise<string[]> =>
  wordsOf(await machine.run("ss -Hltn | awk '{ print $4 }' | sed 's/^[*]:/127.0.0.1:/'"));

/** The sockets of NovaCron's services and VMs. */
export const unixListeners = async (machine: Machine): Promise<string[]> =>
  wordsOf(await machine.run("ss -Hlx | awk '$5 ~ /novacron/ { print $5 }'"));

export const uidOf = async (machine: Machine, vm: string): Promise<number> =>
  Number(await machine.run(`stat -c %g /var/lib/novacron/vms/${vm}`));

/** Another user reaches every port, which shows that the attempt itself works. */
export async function expectNoPortForUid(machine: Machine, vm: string): Promise<void> {
  const ports = await tcpListeners(machine);
  expect(ports).toContain('127.0.0.1:7233');
  expect(await reached(machine, asUser(1000), ports)).toEqual(ports);
  expect(await reached(machine, asUser(await uidOf(machine, vm)), ports)).toEqual([]);
}

/** Flushes the firewall while no runner can restore it, and connects from where QEMU is. */
export async function expectNoPortForScope(machine: Machine, vm: string): Promise<void> {
  await machine.run('systemctl stop novacron-runner; nft flush ruleset');
  try {
    const ports = await tcpListeners(machine);
    const user = asUser(await uidOf(machine, vm));
    const enter = `echo $$ > /sys/fs/cgroup/machine.slice/novacron-vm-${vm}-*.scope/cgroup.procs &&`;
    expect(await reached(machine, user, ports)).toContain('127.0.0.1:7233');
    expect(await reached(machine, `${enter} ${user}`, ports)).toEqual([]);
  } finally {
    await machine.run('novacron services start');
  }
}
