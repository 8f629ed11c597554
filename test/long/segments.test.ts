/** Guests on two segments, and hosts that are called at another address than they listen on. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { hostName, vmName } from '../../contracts/identity.ts';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import { runCommand } from '../../lab/command.ts';
import { labSegment } from '../../lab/compose.ts';
import type { Lab } from '../../lab/lab.ts';
import { vmBridge } from '../../lab/network/plan.ts';
import type { LabHost } from '../../lab/network/plan.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax, until } from '../support/move-stage.ts';

const shell = (namespace: string, input: string) =>
  runCommand(['ip', 'netns', 'exec', namespace, 'sh', '-e'], { input });

/** A second bridge on each host, with a cable between them. */
async function addDmz(lab: Lab): Promise<void> {
  const [first, second] = [lab.host(1).namespace, lab.host(2).namespace];
  await shell(first, `ip link add dmz0 type veth peer name dmz0 netns ${second}`);
  for (const namespace of [first, second]) {
    await shell(namespace, 'ip link add br-dmz up type bridge; ip link set dmz0 master br-dmz up');
  }
}

describeInLab('the networks of two hosts', () => {
  let stage: MoveStage;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, prepare: addDmz, hostSettings: { vmBridge: null,
      segments: [{ name: labSegment, bridge: vmBridge }, { name: 'dmz', bridge: 'br-dmz' }] } });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  /** Restarts a runner with this listen address and with a hosts file of its own that names h2. */
  async function restartWith(host: LabHost, address: string, more: object = {}): Promise<void> {
    const path = join(stage.lab.directories.data, `host-${host.name}.json`);
    const config = JSON.parse(readFileSync(path, 'utf8')) as Record<'peer' | 'lanes', object>;
    writeFileSync(path, JSON.stringify({
      ...config, peer: { ...config.peer, address }, lanes: { ...config.lanes, address }, ...more }));
    const hosts = join(stage.lab.directories.data, 'hosts');
    writeFileSync(hosts, `127.0.0.1 localhost\n${stage.lab.host(2).migrationAddress} h2.lab.test\n`);
    const runner = stage.process(`host-${host.name}`);
    await runner.kill();
    await stage.lab.start({ ...runner.spec, command: ['unshare', '--mount', 'sh', '-ec',
      'mount --bind "$0" /etc/hosts; exec "$@"', hosts, ...runner.spec.command] });
  }

  it('keep a guest in the DMZ apart from the office, before and after a migration', async () => {
    const office = await stage.guest({ name: 'office', octet: 140 });
    const spec = stage.spec({ name: 'exposed', octet: 141 });
    const { outcome } = await runLifecycle(stage.client, { step: 'create', input: {
      version: 1, spec: { ...spec, nics: spec.nics.map((nic) => ({ ...nic, segment: 'dmz' })) },
      host: hostName('h1'), request: stage.freshRequest(), start: true } });
    expect(outcome).toMatchObject({ kind: 'completed' });
    const answers = async (bridge: string, address: string): Promise<boolean> => /reply/.test(
      await shell(stage.lab.host(1).namespace, `busybox arping -D -c 2 -w 2 -I ${bridge} ${address} || true`));
    async function expectApart(): Promise<void> {
      await until('the guest in the DMZ answers there',
        async () => await answers('br-dmz', '198.18.1.141') || null, 120_000);
      expect(await Promise.all([answers(vmBridge, '198.18.1.141'), answers('br-dmz', office.address),
        answers(vmBridge, office.address)])).toEqual([false, false, true]);
    }
    await expectApart();
    const migration = await stage.move({ vm: vmName('exposed'), target: 'h2' });
    expect(await migration.outcome).toMatchObject({ kind: 'completed' });
    await expectApart();
    await office.discard();
  });

  it('carry a guest to a name behind NAT, and back to a host that listens on a wildcard', async () => {
    const [first, second] = [stage.lab.host(1), stage.lab.host(2)];
    await shell(second.namespace, `ip address add 198.19.0.1/32 dev lo
      nft 'add table ip outside; add chain ip outside in { type nat hook prerouting priority -100; }'
      nft 'add rule ip outside in ip daddr ${second.migrationAddress} dnat to 198.19.0.1'`);
    await restartWith(second, '198.19.0.1', { advertiseAddress: 'h2.lab.test' });
    await restartWith(first, '0.0.0.0');
    expect((await stage.ledger.listHosts()).map(({ facts }) => facts.migrationAddress).toSorted())
      .toEqual([first.managementAddress, 'h2.lab.test']);
    const guest = await stage.guest({ name: 'traveller', octet: 142 });
    await guest.moveAndExpect();
    await guest.moveAndExpect();
  });
});
