/** The same guest under the product and on plain QEMU takes the same loads, in turns. */
import { mib } from '../../../contracts/units.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { runCommand } from '../../command.ts';
import type { GuestImage } from '../../guest-image.ts';
import type { Lab } from '../../lab.ts';
import { commandIn } from '../../processes.ts';
import { addressOf } from '../engine.ts';
import type { BenchEngine, GuestOrder } from '../engine.ts';
import { guestOrder, progressText, turns } from '../migrate-series.ts';
import { tell } from '../surroundings.ts';
import { guestPagesOf } from './huge-pages.ts';
import type { ProbeOrder } from './probe.ts';
import type { GuestEngine, GuestRecord, Speeds } from './summary.ts';

const workingSetShare = 0.4;

export interface GuestSettings {
  readonly memory: number;
  readonly runs: number;
  readonly seconds: number;
  /** Paths of the descriptions of the guest image and of QEMU. */
  readonly guest: string;
  readonly qemu: string;
}

export interface Contender {
  readonly engine: GuestEngine;
  readonly guest: GuestOrder;
  /** Without `rest` and `wake`, it idles between its turns. */
  readonly vm: Pick<BenchEngine, 'boot'> & Partial<Pick<BenchEngine, 'rest' | 'wake'>>;
  /** Reads /proc/PID/smaps of its QEMU. */
  readonly smaps: () => Promise<string>;
}

/** A host for both guests. */
export interface GuestHost {
  readonly lab: Lab;
  readonly image: GuestImage;
  readonly contenders: readonly Contender[];
  readonly bootMsMax: number;
}

/** It has one vCPU, because each load is one thread. Pure. */
export function loadedGuest(memoryBytes: number, image: GuestImage, index: number): GuestOrder {
  const workingSetBytes = memoryBytes * workingSetShare;
  const guest = guestOrder({
    memoryBytes, vcpuCount: 1, dataBytes: 0, compressible: false, load: { workingSetBytes },
  }, image, index);
  return { ...guest, diskBytes: 64 * mib, commandLine: `${guest.commandLine} novacron.disk=32M` };
}

async function probe(host: GuestHost, guest: GuestOrder, durationMs: number): Promise<Speeds> {
  const { lab, image: { redisPort, witnessPort }, bootMsMax } = host;
  const order: ProbeOrder =
    { address: addressOf(guest), redisPort, witnessPort, durationMs, bootMsMax };
  const command = [process.execPath, scriptPath('lab/bench/guest/probe.ts'), JSON.stringify(order)];
  return JSON.parse(await runCommand(commandIn(lab.plan.clientNamespace, command),
    { timeoutMs: 2 * bootMsMax + 3 * durationMs })) as Speeds;
}

export async function* guestRuns(
  host: GuestHost, { runs, seconds }: GuestSettings,
): AsyncGenerator<GuestRecord> {
  for (const { engine, guest, vm } of host.contenders) {
    tell(`${engine}: booting a guest and warming it up`);
    await vm.boot();
    // The first turn allocates memory and disk blocks, and translates the guest's code.
    await probe(host, guest, seconds * 1000);
    await vm.rest?.();
  }
  const order = turns(host.contenders, runs);
  const beganMs = performance.now();
  for (const [index, { engine: { engine, guest, vm, smaps }, run }] of order.entries()) {
    tell(progressText(
      { number: index + 1, total: order.length, engine, elapsedMs: performance.now() - beganMs }));
    await vm.wake?.();
    const speeds = await probe(host, guest, seconds * 1000);
    yield { engine, run, ...speeds, ...guestPagesOf(await smaps(), guest.memoryBytes) };
    await vm.rest?.();
  }
}
