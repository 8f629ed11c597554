/** One VM's points and the control plane's backups over 420 days, more densely than the cluster's test takes them. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { defaultRetention } from '../../../../contracts/recovery/repository.ts';
import { expiredBackups } from '../../../../infra/cluster/backup/retention.ts';
import { backupConfig } from '../../../../infra/cluster/backup/settings.ts';
import { commit, Image } from '../../../../lab/bench/repository/workload.ts';
import {
  day, hour, main, mib, openWriter, readPoint, scratch, sha256, simulatedRepository,
} from '../../../repository/fixtures.ts';

const [dayCount, passEveryDays] = [420, 5];

it('keeps a month of points in a store that stops growing, and each reads as it was written', async () => {
  const { repository, store } = await simulatedRepository();
  const [writer, image] = [await openWriter(repository), new Image(join(scratch(), 'disk'), mib)];
  onTestFinished(() => image.close());
  await image.copyTo(writer);
  const digests = new Map<number, string>();
  const sizes: { bytes: number; objectCount: number }[] = [];
  while (sizes.length < dayCount) {
    do {
      store.nowMs += 6 * hour;
      await image.change(writer, 16);
      await commit(writer, store.nowMs);
      digests.set(store.nowMs, sha256(readFileSync(image.path)));
    } while (store.nowMs % day !== 0);
    sizes.push({ bytes: store.storedBytes, objectCount: store.objects.size });
    if (sizes.length % passEveryDays > 0) continue;
    await repository.maintain({ vm: main.vm, retention: defaultRetention, sweep: false });
  }
  for (const key of ['bytes', 'objectCount'] as const) {
    const peak = (fromDay: number): number => Math.max(...sizes.slice(fromDay, fromDay + 90).map((one) => one[key]));
    console.info(`${key}: at most ${peak(60)} from day 60, and ${peak(330)} from day 330`);
    expect.soft(peak(330), key).toBeLessThan(1.2 * peak(60));
  }
  const points = await repository.listPoints({ ...main, countMax: digests.size });
  const ages = points.map(({ capturedAtMs }) => Math.floor((store.nowMs - capturedAtMs) / day));
  expect(ages).toEqual(expect.arrayContaining([...Array(30).keys()]));
  expect(ages.at(-1)).toBeLessThanOrEqual(30 * 9 / 8 + passEveryDays);
  for (const point of points) {
    expect(sha256(await readPoint(repository, point, 0, mib))).toBe(digests.get(point.capturedAtMs));
  }
});

it('keeps at most 17 of the hourly cluster backups', () => {
  const { keep } = backupConfig.parse({});
  let names: string[] = [];
  for (let ms = 0; ms < dayCount * day; ms += hour) {
    const name = `novacron-${new Date(Date.UTC(2028, 0) + ms).toISOString().replace(/[-:]/g, '')}-5c1f09ab.backup`;
    const expired = expiredBackups([...names, name], name, keep);
    names = [...names, name].filter((one) => !expired.includes(one));
    expect(names.length).toBeLessThanOrEqual(17);
  }
  expect(names.length).toBeGreaterThanOrEqual(13);
});
