/** A real guest with a disk, on a link that asks for encoding, between hosts that may do none of it. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { hostStateDirectory } from '../../lab/compose.ts';
import { hostConfig } from '../../runners/config.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';

describeInLab('a host with every kill switch set', () => {
  it('moves its VMs whole, and as they are', async () => {
    const switchedOff = hostConfig.shape.switchedOff.unwrap().element.options;
    const stage = await MoveStage.raise({ hostCount: 2, hostSettings: { switchedOff } });
    try {
      const guest = await stage.guest({
        name: 'plain', octet: 133, disk: { format: 'raw', sizeBytes: 64 * mib, sourceImage: null } });
      const { figures } = await guest.moveAndExpect({
        policy: { bandwidthBytesPerSecond: 16_000_000 } });
      expect(figures.encoding).toMatchObject({ codec: 'none', ratio: 1 });
    } finally {
      await stage.lower();
    }
  });
});

describeInLab('the flag kill-switch', () => {
  it('turns compression off on running hosts', async () => {
    const stage = await MoveStage.raise({ hostCount: 2 });
    onTestFinished(() => stage.lower(), stageMsMax);
    const guest = await stage.guest({ name: 'plain', octet: 133 });
    // This mode always compresses, however busy the machine is.
    const policy = { pathMode: 'internet', downtimeBudgetMs: 5_000 } as const;
    const migrate = async () => (await guest.moveAndExpect({ policy })).figures.encoding;
    expect((await migrate())?.ratio).toBeGreaterThan(1);

    await askOperator(stage, 'flag', 'set', 'kill-switch', 'on');
    const settingsPath = join(hostStateDirectory(stage.lab, await guest.host()), 'settings.json');
    await expect.poll(() => readFileSync(settingsPath, 'utf8'), { timeout: 60_000 }).toContain('kill-switch');
    expect(await migrate()).toMatchObject({ codec: 'none', ratio: 1 });
  });
});
