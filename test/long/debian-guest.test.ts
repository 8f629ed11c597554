/** The Debian guest boots from its own disk, is configured by cloud-init, and migrates. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import { OutsideClient } from '../../lab/client/outside-client.ts';
import { runCommand } from '../../lab/command.ts';
import { imageDirectory } from '../../lab/compose.ts';
import { debianImageBytes, placeDebianImage } from '../../lab/debian-guest/image.ts';
import { debianBootMsMax, debianSpec, labSshKey, sshCommand } from '../../lab/debian-guest/spec.ts';
import { buildMsMax } from '../../lab/machines/cached-folder.ts';
import { pollUntil } from '../../lib/poll.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { MoveStage, completed } from '../support/move-stage.ts';

describeWith('the Debian guest', [...missingForLab(), ...missingPrograms('mmdebstrap', 'ssh')], () => {
  let stage: MoveStage;
  let image: string;
  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
    image = await placeDebianImage(imageDirectory(stage.lab), console.info);
  }, buildMsMax);
  afterAll(() => stage?.lower());

  it.each([
    { firmware: 'bios', octet: 57, diskBytes: debianImageBytes },
    { firmware: 'uefi', octet: 58, diskBytes: 2 * debianImageBytes },
  ] as const)('boots by $firmware and keeps an SSH session and every write in a migration', async (
    { firmware, octet, diskBytes },
  ) => {
    const { lab, client } = stage;
    const [vm, address] = [vmName(`debian-${firmware}`), `198.18.1.${octet}`];
    const spec = debianSpec({
      name: vm, image, firmware, diskBytes, sshKey: await labSshKey(lab),
      nic: {
        macAddress: `52:54:00:12:34:${octet}`, address: `${address}/24`, gateway: '198.18.1.253',
        nameServers: ['198.18.1.252'],
      },
    });
    const created = await runLifecycle(client, {
      step: 'create',
      input: { version: 1, spec, host: hostName('h1'), request: stage.freshRequest(), start: true },
    });
    expect(created.outcome).toMatchObject({ kind: 'completed' });
    const outside = await OutsideClient.whenGuestAnswers(
      { labId: lab.id, namespace: lab.plan.clientNamespace, address }, debianBootMsMax);
    onTestFinished(() => outside.close());

    const [program = '', ...ssh] = sshCommand(lab, address);
    const inGuest = async (command: string): Promise<string> =>
      (await runCommand([program, ...ssh, command], { timeoutMs: debianBootMsMax })).trim();
    await pollUntil(() => inGuest('true').catch(() => null), { timeoutMs: 120_000, intervalMs: 1_000 });
    expect(await inGuest('systemctl is-system-running --wait || systemctl --failed')).toBe('running');
    expect(JSON.parse(await inGuest('cat /run/cloud-init/result.json')).v1)
      .toMatchObject({ datasource: expect.stringContaining('NoCloud'), errors: [] });
    expect((await inGuest('hostname; test -d /sys/firmware/efi && echo uefi || echo bios; '
      + 'ip route show default; resolvectl dns eth0; sudo qemu-ga --version; '
      + 'df --output=size -B1G / | tail -n 1')).split('\n').map((line) => line.trim())).toEqual([
      vm, firmware, expect.stringContaining('via 198.18.1.253'),
      expect.stringContaining('198.18.1.252'), expect.stringContaining('QEMU Guest Agent'),
      String(diskBytes / 2 ** 30),
    ]);

    const session = spawn(program, [...ssh, 'cat'], { stdio: ['pipe', 'pipe', 'inherit'] });
    onTestFinished(() => void session.kill());
    const lines = createInterface({ input: session.stdout });
    const echo = (text: string): Promise<unknown[]> => {
      session.stdin.write(`${text}\n`);
      return once(lines, 'line');
    };
    expect(await echo('before')).toEqual(['before']);
    await outside.startWriting();
    await completed((await stage.move({ vm, target: 'h2', policy: { deadlineMs: 300_000 } })).outcome);
    expect(await echo('after')).toEqual(['after']);
    await outside.stopWriting();
    const writes = await outside.readBack();
    expect(writes).toMatchObject({ lostWrites: 0, connectionLost: false });
    expect(writes.ackedWrites).toBeGreaterThan(0);
    expect(await outside.witness({ op: 'verify' })).toMatchObject({ selfCheckFailures: 0 });
    // Read past the guest's cache: this is the seed that the target has rebuilt.
    expect(await inGuest(`sudo dd if=/dev/vdb iflag=direct bs=2048 status=none | grep -ac ${address}/`))
      .toBe('1');

    const stopped = await runLifecycle(client, {
      step: 'stop', input: { version: 1, vm, request: stage.freshRequest(), graceMs: 120_000 } });
    expect(stopped.outcome).toMatchObject({ kind: 'completed' });
  }, 2 * debianBootMsMax);
});
