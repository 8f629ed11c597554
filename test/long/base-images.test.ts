/** A real guest whose disk was made of an image: what hosts have of that is not sent. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { makeImages } from '../../lab/bench/disk/series.ts';
import { systemQemuProgram } from '../../lab/guest-image.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { lightLoad, MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';

/** Random, and three times what the guest's memory takes on the link. */
const fileBytes = 160 * mib;
const sizeBytes = 512 * mib;

describeInLab('base images', () => {
  let stage: MoveStage;
  let directory: string;
  let images: ReadonlyMap<string, string>;
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), 'novacron-region-'));
    const regionalCache = { directory, bytesMax: 2 * sizeBytes };
    stage = await MoveStage.raise(
      { hostCount: 2, hostSettings: { baseImages: true, regionalCache } });
    ({ byFormat: images } = await makeImages({ lab: stage.lab, program: systemQemuProgram },
      { usedBytes: fileBytes + 64 * mib, sizeBytes, formats: ['raw', 'qcow2'] }));
  }, stageMsMax);
  afterAll(async () => {
    await stage.lower();
    rmSync(directory, { recursive: true });
  }, stageMsMax);

  const cached = (): string | null =>
    readdirSync(directory).find((name) => !name.includes('partial')) ?? null;

  describe.each([['raw', 151], ['qcow2', 152]] as const)('in %s', (format, octet) => {
    let guest: StageGuest;
    const image = (): string => images.get(format) ?? '';
    beforeAll(async () => {
      guest = await stage.guest({
        name: `made-${octet}`, octet, commandLine: 'novacron.disk=4M',
        disk: { format, sizeBytes, sourceImage: image() },
      });
    }, stageMsMax);
    afterAll(() => guest.discard(), stageMsMax);

    async function movedBytes(): Promise<number> {
      const { figures, exactness } = await guest.moveAndExpect({
        load: { ...lightLoad, diskBytesPerSecond: 250_000 },
        policy: { bandwidthBytesPerSecond: 12_500_000, exactness: 'before-resume' },
      });
      console.info(`${format}: ${(figures.bytesOnWire / 1e6).toFixed(1)} MB`);
      expect(exactness?.kind).toBe('exact');
      return figures.bytesOnWire;
    }

    it('that both hosts have are not sent', async () => {
      expect(await movedBytes()).toBeLessThan(fileBytes * 0.7);
    });

    it('are found in the regional cache', async () => {
      await until('it is cached', cached, stageMsMax);
      rmSync(image());
      expect(await movedBytes()).toBeLessThan(fileBytes * 0.7);
    });

    it('that are damaged there cost bytes, and go', async () => {
      writeFileSync(join(directory, cached() ?? ''), randomBytes(2 * fileBytes), { flag: 'r+' });
      expect(await movedBytes()).toBeGreaterThan(fileBytes);
      expect(cached()).toBeNull();
    });
  });
});
