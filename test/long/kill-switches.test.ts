/** A real guest with a disk, on a link that asks for encoding, between hosts that may do none of it. */
import { expect, it } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { hostConfig } from '../../runners/config.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage } from '../support/move-stage.ts';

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
