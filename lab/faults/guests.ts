/** The guests of a campaign: small, with a witness and Redis, and watched from a place outside. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import { vmName } from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import { specOf } from '../bench/engines/direct.ts';
import { loadRequest } from '../bench/measure.ts';
import type { GuestLoad } from '../bench/measure.ts';
import { OutsideClient } from '../client/outside-client.ts';
import type { WitnessStatus } from '../client/witness-line.ts';
import type { GuestImage } from '../guest-image.ts';
import type { Lab } from '../lab.ts';
import { sharedDisk } from '../volumes.ts';
import type { GuestKind } from './cells.ts';
import { within } from './waiting.ts';

/** Small, so that a run is short; Redis in it writes every acknowledged write to its disk. */
const guestMemoryBytes = 160 * mib;
export const guestDiskBytes = 64 * mib;
const guestPatternText = '16M';
/** A guest boots in 5 s on a quiet machine, in more than a minute beside others and a build. */
const bootMsMax = 180_000;
/**
 * Above TCP's longest wait before a retransmission, 120 s. A stop of 20 s counts as a round trip,
 * after which a segment that the switchover has lost was seen to wait for 52 s.
 */
const readBackMsMax = 150_000;
/** Temporal's client repeats a call ten times, ever more slowly. */
const clientRetriesMsMax = 120_000;

/** A guest of one run. */
export interface CampaignGuest {
  readonly vm: VmName;
  readonly address: string;
  readonly macAddress: string;
  readonly outside: OutsideClient;
}

/** What a guest is made of, and where it answers. `volume`: its disk; null: a local one. Pure. */
export function guestOf({ name, octet, image, volume, failover, diskAreaBytes = 0 }: {
  readonly name: string;
  /** Last one of its address; unique in the lab. */
  readonly octet: number;
  readonly image: GuestImage;
  readonly volume: string | null;
  readonly failover: GuestKind['failover'];
  /** Of its disk, which a load may write and check. */
  readonly diskAreaBytes?: number | undefined;
}): Omit<CampaignGuest, 'outside'> & { readonly spec: VmSpec } {
  const vm = vmName(name);
  const address = `198.18.1.${octet}`;
  const macAddress = `52:4e:43:00:03:${octet.toString(16).padStart(2, '0')}`;
  const spec = specOf({
    vm, image,
    guest: {
      vcpuCount: 1, memoryBytes: guestMemoryBytes, address: `${address}/24`, macAddress,
      commandLine: `${image.kernelCommandLine} novacron.ip=${address}/24 `
        + `novacron.pattern=${guestPatternText} novacron.stamps=/data/stamp `
        + `novacron.disk=${diskAreaBytes}`,
      diskBytes: guestDiskBytes,
    },
  });
  const disks = volume === null
    ? spec.disks : [sharedDisk({ name: volume, sizeBytes: guestDiskBytes })];
  return { vm, address, macAddress, spec: { ...spec, failover, disks } };
}

/** A client outside, once the guest answers it. Failure: host/unreachable. */
export const greet = (lab: Lab, address: string, askEveryMs?: number): Promise<OutsideClient> =>
  OutsideClient.whenGuestAnswers({
    labId: lab.id, namespace: lab.plan.clientNamespace, address,
    writeEveryMs: askEveryMs ?? 20, echoEveryMs: askEveryMs ?? 50,
  }, bootMsMax);

/** The guest lives, and every round converges. */
export const lightLoad: GuestLoad = {
  dirtyBytesPerSecond: 500_000, workingSetBytes: 4 * mib, order: 'random', pages: 'partial',
};

/** Gives a guest its load and writes from outside; answers how it is then. */
export async function putToWork(outside: OutsideClient, load: GuestLoad): Promise<WitnessStatus> {
  await outside.witness(loadRequest(load));
  await outside.witness({ op: 'start' });
  await outside.startWriting();
  await sleep(500);
  return await outside.witness({ op: 'status' });
}

/** What the guest says about itself in the end. */
export interface GuestLook {
  readonly selfCheckFailures: number;
  readonly counterWentBack: boolean;
  readonly lostWrites: number;
}

/** Checks every page of a guest that goes on, and what was acknowledged to us of any. */
export async function lookAt(
  outside: OutsideClient, before: WitnessStatus, now: WitnessStatus | null,
): Promise<GuestLook> {
  if (now === null) return { selfCheckFailures: 0, counterWentBack: false, lostWrites: 0 };
  await outside.stopWriting();
  if (now.bootId !== before.bootId) {
    const read = await within(outside.readBackAfterBoot(), bootMsMax);
    // It has stamped its disk meanwhile, which the copy before it may have had as well.
    const last = await outside.awaitAnswer(30_000);
    return {
      selfCheckFailures: last?.selfCheckFailures ?? Number.NaN, counterWentBack: false,
      lostWrites: read?.lostWrites ?? Number.NaN,
    };
  }
  await within(outside.witness({ op: 'stop' }), 10_000);
  const after = await within(outside.witness({ op: 'verify' }), 40_000);
  const readBack = await within(outside.readBack(), readBackMsMax);
  return {
    selfCheckFailures: after?.selfCheckFailures ?? Number.NaN,
    counterWentBack: (after ?? now).counter <= before.counter,
    lostWrites: readBack?.lostWrites ?? Number.NaN,
  };
}

/**
 * Ends a connection to a Temporal that is gone: its client asks again what nobody waits for any
 * more, and ends the process if it is closed by then.
 */
export function closeLater(client: Client): void {
  setTimeout(() => void client.connection.close().catch(() => undefined),
    clientRetriesMsMax).unref();
}
