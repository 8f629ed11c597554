/** The stock Debian guest's agent freezes its file systems for a point, also after a migration. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import type { TakenPoint } from '../../contracts/recovery/protection.ts';
import { runCommand } from '../../lab/command.ts';
import { imageDirectory } from '../../lab/compose.ts';
import { placeDebianImage } from '../../lab/debian-guest/image.ts';
import { debianBootMsMax, debianSpec, labSshKey } from '../../lab/debian-guest/spec.ts';
import { buildMsMax } from '../../lab/machines/cached-folder.ts';
import { retryOnError } from '../../lib/poll.ts';
import { askGuestAgent } from '../../runners/hypervisor/qmp/guest-agent.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { MoveStage, until } from '../support/move-stage.ts';
import { ProtectStage } from '../support/protect-stage.ts';

const vm = vmName('debian');

describeWith('a guest with an agent', [...missingForLab(), ...missingPrograms('mmdebstrap')], () => {
  let stage: MoveStage, site: ProtectStage;
  const ask = (host: number, command: string): Promise<unknown> =>
    askGuestAgent(site.paths(stage.lab.host(host), vm).agentSocket, command, { timeoutMs: 30_000 });

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
    const spec = debianSpec({
      name: vm, image: await placeDebianImage(imageDirectory(stage.lab), console.info),
      firmware: 'uefi', sshKey: await labSshKey(stage.lab),
      nic: { macAddress: '52:54:00:12:34:59', address: '198.18.1.59/24' },
    });
    const { outcome } = await runLifecycle(stage.client, { step: 'create', input: {
      version: 1, spec: { ...spec, guestAgent: true }, host: hostName('h1'),
      request: stage.freshRequest(), start: true } });
    expect(outcome).toMatchObject({ kind: 'completed' });
    site = await ProtectStage.on(stage);
    await site.run('protect', vm, '--to', 'offsite', '--rpo', 'none');
    await retryOnError(() => ask(1, 'guest-ping'), { timeoutMs: debianBootMsMax });
  }, buildMsMax);
  afterAll(() => stage?.lower());

  it('gets application-consistent points with its boot files, and is thawed', async () => {
    const point = (await site.run('backup', vm))['point'] as TakenPoint;
    expect(point.consistency).toBe('application');
    expect(await ask(1, 'guest-fsfreeze-status')).toBe('thawed');
    const [newest] = await site.points(vm);
    expect(Object.keys(newest?.files ?? {}).toSorted()).toEqual(['firmware', 'firmware-vars', 'seed']);
  });

  it('is thawed by the next runner if its runner dies during the freeze', async () => {
    const runner = stage.process('host-h1');
    await runner.kill();
    const flag = join(site.paths(stage.lab.host(1), vm).directory, 'frozen');
    writeFileSync(flag, '');
    await ask(1, 'guest-fsfreeze-freeze');
    await stage.restart(runner);
    await until('the thaw', () => !existsSync(flag) || null, 60_000);
    expect(await ask(1, 'guest-fsfreeze-status')).toBe('thawed');
  });

  it('is thawed by its guard if its runner dies during the freeze and stays away', async () => {
    const runner = stage.process('host-h1');
    await runner.kill();
    const moduleOf = (path: string) => JSON.stringify(new URL(`../../runners/${path}`, import.meta.url));
    const said = await runCommand([process.execPath, '--input-type=module', '-e', `
      import { GuestFreeze } from ${moduleOf('host/recovery/replication/guest-freeze.ts')};
      import { askGuestAgent } from ${moduleOf('hypervisor/qmp/guest-agent.ts')};
      const paths = ${JSON.stringify(site.paths(stage.lab.host(1), vm))};
      const askAgent = (_, command) => askGuestAgent(paths.agentSocket, command, { timeoutMs: 30000 });
      await new GuestFreeze({ askAgent }, 'debian', paths).quiescer(new AbortController().signal)(async () => {
        console.log(await askAgent(null, 'guest-fsfreeze-status'));
        process.exit();
      });`]);
    expect(said.trim()).toBe('frozen');
    await expect.poll(() => ask(1, 'guest-fsfreeze-status'), { timeout: 90_000, interval: 1_000 }).toBe('thawed');
    await stage.restart(runner);
  });

  it('keeps its agent and its chain of points in a migration', async () => {
    const move = await stage.move({ vm, target: 'h2', policy: { deadlineMs: 400_000 } });
    expect(await move.outcome).toMatchObject({ kind: 'completed' });
    expect(await site.run('backup', vm)).toMatchObject({ point: { consistency: 'application' } });
    expect(site.fullPasses(stage.lab.host(2), vm)).toEqual([]);
  });
});
