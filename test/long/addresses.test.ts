/**
 * The commands of docs/operations/networking.md, as they stand there: hosts that share no Ethernet with
 * the client's segment, and a guest that goes there and back with its connections.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { runCommand } from '../../lab/command.ts';
import { labSegment } from '../../lab/compose.ts';
import type { Lab } from '../../lab/lab.ts';
import type { LabHost } from '../../lab/network/plan.ts';
import { installationRoot } from '../../lib/installation.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';

const guide = readFileSync(join(installationRoot, 'docs/operations/networking.md'), 'utf8');
const [vxlan = '', gateway = '', bird = ''] =
  [...guide.matchAll(/```sh\n([^`]+)```/g)].map(([, commands]) => commands);
const router = '198.18.3.2';
const addressOf = ({ number }: LabHost): string => `198.18.3.${10 + number}`;

const shell = (namespace: string, input: string, environment: Record<string, string> = {}) =>
  runCommand(['ip', 'netns', 'exec', namespace, 'sh', '-e'], { input, environment });

/** The cables of the lab's VM segment become an IP network of hosts and the client's machine. */
async function unplug({ plan }: Lab): Promise<void> {
  await shell(plan.clientNamespace, `ip address flush vm0; ip address add ${router}/24 dev vm0`);
  for (const host of plan.hosts) {
    await shell(host.namespace, `ip link set up0 nomaster
      ip address add ${addressOf(host)}/24 dev up0; ip route add 198.18.1.0/24 via ${router}`);
  }
}

async function tunnel(lab: Lab): Promise<void> {
  const { clientNamespace, hosts } = lab.plan;
  await unplug(lab);
  await shell(clientNamespace,
    'ip link add br-vm up type bridge; ip address add 198.18.1.2/24 dev br-vm');
  const ends = new Map(hosts.map((host) => [host.namespace, addressOf(host)]))
    .set(clientNamespace, router);
  for (const [namespace, LOCAL] of ends) {
    const PEERS = [...ends.values()].filter((address) => address !== LOCAL).join(' ');
    await shell(namespace, vxlan, { LOCAL, PEERS });
  }
}

async function route(lab: Lab): Promise<void> {
  const { clientNamespace, hosts } = lab.plan;
  const configOf = (namespace: string): string => join(lab.directories.data, `${namespace}.bird`);
  await unplug(lab);
  await shell(clientNamespace, `ip address add 198.18.1.2/32 dev lo
    ip route add 198.18.1.0/24 dev vm0 src 198.18.1.2`);
  writeFileSync(configOf(clientNamespace), `router id ${router}; protocol device {}
    protocol kernel { ipv4 { export filter { krt_prefsrc = 198.18.1.2; accept; }; }; }
    protocol bgp { local as 64600; neighbor range 198.18.3.0/24 as 64601;
      ipv4 { import all; export none; }; }`);
  for (const host of hosts) {
    await shell(host.namespace, gateway + bird, {
      LOCAL: addressOf(host), ROUTER: router, NETWORK: '198.18.1.0/24', GATEWAY: '198.18.1.1',
      BIRD_CONFIG: configOf(host.namespace) });
  }
  for (const namespace of [clientNamespace, ...hosts.map((host) => host.namespace)]) {
    const config = configOf(namespace);
    await lab.start({ name: `bird-${namespace}`, namespace, ready: 'none',
      command: ['bird', '-f', '-c', config, '-s', `${config}.sock`] });
  }
}

describeInLab('the address of a VM follows it', () => {
  let stage: MoveStage;
  afterEach(() => stage.lower(), stageMsMax);

  it('through VXLAN', async () => {
    stage = await MoveStage.raise({ hostCount: 2, prepare: tunnel });
    const guest = await stage.guest({ name: 'tunnelled', octet: 130 });
    await guest.moveAndExpect();
    await guest.moveAndExpect();
  });

  it('by a route, which only its host has, also after that one\'s runner was killed', async () => {
    const routed = { segment: labSegment, bridge: 'br-routed', table: 70 };
    stage = await MoveStage.raise({
      hostCount: 2, prepare: route, hostSettings: { vmBridge: null, segments: [], routed } });
    const guest = await stage.guest({ name: 'routed', octet: 131 });
    const hasRoute = () => Promise.all(stage.lab.plan.hosts.map(async ({ namespace }) =>
      (await shell(namespace, 'ip route show table all')).includes(guest.address)));
    await guest.moveAndExpect();
    expect(await hasRoute()).toEqual([false, true]);
    await stage.killAndRestart('host-h2');
    await guest.moveAndExpect();
    expect(await hasRoute()).toEqual([true, false]);
    await guest.discard();
    expect(await hasRoute()).toEqual([false, false]);
  });
});
