/** Both guests under TCG, started by the engines of the migration benchmark. */
import { readFile } from 'node:fs/promises';
import { CodedError } from '../../../contracts/failures.ts';
import { defaultPolicy } from '../../../contracts/migration.ts';
import { cpuSecondsOf } from '../../processes.ts';
import type { BenchEngine, GuestOrder } from '../engine.ts';
import { linkOf, markOf, pidsIn } from '../host-processes.ts';
import { makeEngine } from '../migrate-series.ts';
import { inLab, raiseCluster } from '../surroundings.ts';
import { loadedGuest } from './series.ts';
import type { GuestHost, GuestSettings } from './series.ts';
import { guestEngines } from './summary.ts';

async function smapsOf(engine: BenchEngine): Promise<string> {
  const qemu = pidsIn(new Set([linkOf(engine.host().namespace)]))
    .find((pid) => markOf(pid) === engine.mark && cpuSecondsOf(pid).guestSeconds > 0);
  if (qemu === undefined) throw new CodedError('internal', `${engine.name} has no QEMU`);
  return await readFile(`/proc/${qemu}/smaps`, 'utf8');
}

export async function onTcgHost(
  settings: GuestSettings, work: (host: GuestHost) => Promise<void>,
): Promise<void> {
  await inLab(settings, async (surroundings) => {
    const { lab, image, interrupted } = surroundings;
    const cluster = await raiseCluster(surroundings, defaultPolicy);
    const place =
      { ...surroundings, link: null, makeDirect: (guest: GuestOrder) => cluster.engine(guest) };
    const contenders = await Promise.all(guestEngines.map(async (engine, index) => {
      const guest = loadedGuest(settings.memory, image, index);
      const vm = await makeEngine(place, engine, { guest, index });
      return { engine, guest, vm, smaps: () => smapsOf(vm) };
    }));
    try {
      await work({ lab, image, contenders, bootMsMax: 180_000 });
    } finally {
      // An interrupt takes the whole lab down, guests and all.
      if (!interrupted.aborted) {
        for (const { vm } of contenders) await vm.discard().catch(() => undefined);
      }
      await cluster.close();
    }
  });
}
