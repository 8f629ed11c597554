/** Runs guest.sh on a copy of a point's disks, in a helper guest. The point stays as it is. */
import { tmpdir } from 'node:os';
import { preparedBranch } from '../../contracts/cloud/activities.ts';
import type { CloudActivities, GuestCopy } from '../../contracts/cloud/activities.ts';
import type { GuestFacts } from '../../contracts/cloud/guest.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { Point } from '../../contracts/recovery/repository.ts';
import { CommandError, orElse, type Guestfish } from '../../lib/guest-files/guestfish.ts';
import { disksOf, requireLibguestfs, withHelperGuest } from '../../lib/guest-files/helper-guest.ts';
import { mountTree } from '../../lib/guest-files/mounts.ts';
import { textOf } from '../../lib/guest-files/names.ts';
import { describeVolumes, listDisks, listVolumes } from '../../lib/guest-files/volumes.ts';
import type { PointWriter } from '../../lib/repository/point-writer.ts';
import type { Repository } from '../../lib/repository/repository.ts';
import { guestScript, parseGuestFacts, scriptMsMax } from '../host/cloud/guest-script.ts';
import { accepted } from './download.ts';
import { guestDevicePaths } from './guest-devices.ts';
import { idOf } from './upload.ts';

/** The script needs these mount points. Others stay read-only. */
const systemPlaces = ['/', '/etc', '/usr', '/var', '/var/lib', '/boot', '/boot/efi', '/boot/grub2'];
/** These serve if they can be mounted. */
const otherPlaces = ['/efi', '/tmp', '/var/tmp', '/var/log'];
/** A command to guestfish has a limited length. */
const scriptChunk = /[^]{1,1500}/g;

export async function findHelperObstacle(): Promise<string | null> {
  try {
    requireLibguestfs();
    return null;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return `the cloud worker cannot run a helper guest (${error.detail})`;
  }
}

async function mountGuest(fish: Guestfish, point: Point): Promise<void> {
  const volumes = await listVolumes(fish, disksOf(point));
  const tree = await mountTree(fish, volumes, { volume: undefined, drive: null });
  if (tree === null || await fish.call('is-file', '/bin/sh', 'followsymlinks:true') !== 'true') {
    throw new CommandError(`no single Linux system is on ${describeVolumes(volumes)}`);
  }
  const gap = systemPlaces.find((place) => tree.gaps.has(place));
  if (gap !== undefined) throw new CommandError(`${gap}: ${tree.gaps.get(gap)}`);
  // Not as pairs, because Btrfs has several mount points on one device.
  for (const line of await fish.lines('mountpoints')) {
    const place = line.replace(/^.*?: /, '');
    if (![...systemPlaces, ...otherPlaces].includes(place)) continue;
    await fish.call('remount', place, 'rw:true');
  }
  await fish.call('sh', 'mount -n -t tmpfs tmpfs /run');
}

/** The helper has other names for the devices than the guest. */
async function uuidLines(fish: Guestfish, { spec }: Point): Promise<string[]> {
  const disks = await listDisks(fish);
  const lines = [];
  for (const device of [...disks, ...await fish.lines('list-partitions')]) {
    const [, disk = '', partition = ''] = /^(\D+)(\d*)$/.exec(device) ?? [];
    const uuid = await fish.call('vfs-uuid', device).catch(orElse(''));
    if (!/^[\w-]+$/.test(uuid)) continue;
    lines.push(...guestDevicePaths(spec.disks, disks.indexOf(disk), partition)
      .map((path) => `${path} ${uuid}`));
  }
  return lines;
}

async function runScript(
  fish: Guestfish, point: Point, { mode, hostMac = '' }: GuestCopy,
): Promise<GuestFacts> {
  await mountGuest(fish, point);
  const uuids = (await uuidLines(fish, point)).join('\n');
  const script = `COPY_UUIDS='${uuids}' HOST_MAC='${hostMac.toLowerCase()}'\n${guestScript()}`;
  for (const [chunk] of script.matchAll(scriptChunk)) {
    await fish.call('write-append', '/run/guest.sh', chunk);
  }
  if (mode === 'prepare') await fish.call('sh', 'sh /run/guest.sh prepare >/dev/null');
  const lines = await fish.lines('sh', 'sh /run/guest.sh inspect');
  return parseGuestFacts(lines.map(textOf).join('\n'));
}

async function onCopy(
  repository: Repository, input: GuestCopy, cancelled: AbortSignal, changesTo?: PointWriter,
): Promise<{ readonly point: Point; readonly guest: GuestFacts }> {
  const obstacle = await findHelperObstacle();
  if (obstacle !== null) throw new CodedError('cloud/guest', obstacle);
  const reader = await repository.openPoint(idOf(input.point));
  await reader.close();
  const { point } = reader;
  const timeout = AbortSignal.timeout(input.timeoutMs ?? scriptMsMax);
  const guest = await withHelperGuest({
    repository, point, changesTo, pinHolder: preparedBranch(input.run),
    signal: AbortSignal.any([cancelled, timeout]),
  }, (fish) => runScript(fish, point, input)).catch((error: unknown) => {
    const reason = timeout.aborted ? 'it took too long'
      : error instanceof CodedError && error.code.startsWith('files/') && error.detail.slice(-300);
    throw reason === false ? error
      : new CodedError('cloud/guest', `the helper guest could not ${input.mode} a copy: ${reason}`);
  });
  return { point, guest };
}

export const inspectCopy = async (
  repository: Repository, input: GuestCopy, signal: AbortSignal,
): Promise<GuestFacts> => (await onCopy(repository, input, signal)).guest;

export async function prepareCopy(
  repository: Repository, input: Omit<GuestCopy, 'mode'>, signal: AbortSignal,
): ReturnType<CloudActivities['prepareCopy']> {
  const branch = preparedBranch(input.run);
  const resultOf = (point: Point) =>
    ({ point: { ...input.point, ...idOf(point) }, guest: point.details!['guest'] as GuestFacts });
  // No recovery takes a salvage branch for the VM's history.
  const { writer, newest } = accepted(await repository.openWriter({
    vm: input.point.vm, branch, parent: idOf(input.point), salvage: true, epoch: 1,
    spoolDirectory: tmpdir(),
  }));
  try {
    // The blocks of two attempts would not fit together.
    if (newest?.details?.['guest'] !== undefined) return resultOf(newest);
    const { guest, point: { capturedAtMs, spec } } =
      await onCopy(repository, { ...input, mode: 'prepare' }, signal, writer);
    return resultOf(accepted(
      await writer.commit({ capturedAtMs, spec, consistency: 'crash', details: { guest } })).point);
  } finally {
    await writer.close();
  }
}

export async function discardCopy(repository: Repository, vm: string, run: string): Promise<void> {
  const branch = preparedBranch(run);
  // A helper that was cancelled or killed may have left its pin.
  await repository.unpin({ vm, holder: branch });
  await repository.deleteBranch({ vm, branch });
}
