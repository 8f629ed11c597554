/**
 * Boots libguestfs's appliance, without a NIC, on the disks of a point. Only its kernel reads their
 * file systems. What it writes, such as a replayed journal, goes to temporary overlays.
 */
import { randomUUID } from 'node:crypto';
import { chmodSync, chownSync, existsSync, globSync, mkdirSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import type { Point } from '../../contracts/recovery/repository.ts';
import { probeUncached } from '../kvm/accelerator.ts';
import type { PointWriter } from '../repository/point-writer.ts';
import type { Repository } from '../repository/repository.ts';
import { Guestfish, type Launch } from './guestfish.ts';
import { rawOf } from './names.ts';
import { createOverlay, saveOverlay, type Overlay } from './overlay.ts';
import { withScratchFolder } from './scratch-folder.ts';

/** The user and group of the helper when root starts it. They own nothing else. */
const helperId = 60_901;
const pinMs = 30 * 60_000;
const searchPath = ['/usr/local/bin', '/usr/bin', '/usr/sbin', '/bin', '/sbin'];
const passedVariable = /^(SUPERMIN_\w+|LIBGUESTFS_(MEMSIZE|PATH))$/;

type Accelerator = 'kvm' | 'tcg';

export interface HelperOptions {
  readonly repository: Repository;
  readonly point: Point;
  /** Default: `kvm` if a test guest boots with it. libguestfs only checks that /dev/kvm opens. */
  readonly accelerator?: Accelerator | undefined;
  readonly signal: AbortSignal;
  /** Default: one of this helper alone. */
  readonly pinHolder?: string;
  /** Its draft gets the blocks that the helper has written, once `use` has succeeded. */
  readonly changesTo?: PointWriter | undefined;
}

const isRoot = (): boolean => process.getuid?.() === 0;

export function requireLibguestfs(): void {
  if (!searchPath.some((folder) => existsSync(join(folder, 'guestfish')))) {
    throw new CodedError('files/not-installed', 'this machine has no guestfish');
  }
  if ((process.env['SUPERMIN_KERNEL'] ?? process.env['LIBGUESTFS_PATH']) !== undefined) return;
  const kernels = globSync(['/boot/vmlinuz-*', '/lib/modules/*/vmlinuz']);
  if (!kernels.some((path) => statSync(path).mode & 0o004)) {
    throw new CodedError('files/not-installed', '/boot has no kernel that every user may read; '
      + 'install linux-image-amd64, or run `chmod a+r /boot/vmlinuz-*`');
  }
}

function confinedCommand(accelerator: Accelerator): Launch['command'] {
  const guestfish = ['--no-new-privs', '--pdeathsig=KILL', 'guestfish', '--no-progress-bars'];
  if (!isRoot()) return ['setpriv', ...guestfish];
  const kvmGroup = accelerator === 'kvm' && statSync('/dev/kvm', { throwIfNoEntry: false })?.gid;
  return ['unshare', '--net', 'setpriv', `--reuid=${helperId}`, `--regid=${helperId}`,
    kvmGroup ? `--groups=${kvmGroup}` : '--clear-groups', '--inh-caps=-all', ...guestfish];
}

/** The appliance is built for each run, so that one helper cannot alter that of the next. */
function prepareLaunch(folder: string, socketPath: string, accelerator: Accelerator): Launch {
  const home = join(folder, 'home');
  mkdirSync(home, 0o700);
  if (isRoot()) {
    for (const path of [home, socketPath]) chownSync(path, helperId, helperId);
    chmodSync(folder, 0o711);
  }
  const passed = Object.entries(process.env).filter(([name]) => passedVariable.test(name));
  return {
    command: confinedCommand(accelerator), errorsPath: join(folder, 'errors'),
    environment: {
      ...Object.fromEntries(passed), PATH: searchPath.join(':'), LC_ALL: 'C',
      HOME: home, TMPDIR: home, XDG_RUNTIME_DIR: home, LIBGUESTFS_BACKEND: 'direct',
      ...(accelerator === 'tcg' && { LIBGUESTFS_BACKEND_SETTINGS: 'force_tcg' }),
    },
  };
}

async function whilePinned<Result>(
  { repository, point, signal, pinHolder = `files-${randomUUID()}` }: HelperOptions,
  use: () => Promise<Result>,
): Promise<Result> {
  const { vm, branch, sequence } = point;
  const pin = { point: { vm, branch, sequence }, holder: pinHolder, ttlMs: pinMs };
  const done = new AbortController();
  const pinner = repository.withSignal(AbortSignal.any([signal, done.signal]));
  // Should all renewals fail and the point expire, reading it fails.
  const renewal = setInterval(() => void pinner.pin(pin).catch(() => undefined), pinMs / 6);
  try {
    await pinner.pin(pin);
    return await use();
  } finally {
    clearInterval(renewal);
    done.abort();
    // A pin that cannot be removed expires.
    await repository.withSignal(AbortSignal.timeout(15_000)).unpin({ vm, holder: pin.holder })
      .catch(() => undefined);
  }
}

/** In the VM's order, because its fstab may name disks by position. */
export const disksOf = ({ spec, disks }: Point): string[] =>
  [...new Set([...spec.disks.map(({ name }) => name), ...Object.keys(disks)])]
    .filter((name) => Object.hasOwn(disks, name));

async function addDisk(fish: Guestfish, { disk }: Overlay, socketPath: string): Promise<void> {
  await fish.call('add-drive', disk, 'readonly:true', 'format:raw', 'protocol:nbd',
    `server:unix:${rawOf(socketPath)}`);
}

async function addOverlay(fish: Guestfish, overlay: Overlay, socketPath: string): Promise<void> {
  await createOverlay(overlay, socketPath);
  if (isRoot()) chownSync(overlay.path, helperId, helperId);
  await fish.call('add-drive', rawOf(overlay.path), 'format:qcow2');
}

async function saveChanges(
  fish: Guestfish, overlays: readonly Overlay[], writer: PointWriter,
): Promise<void> {
  await fish.call('umount-all');
  await fish.call('shutdown');
  for (const one of overlays) await saveOverlay(one, writer, isRoot() ? helperId : undefined);
}

export function withHelperGuest<Result>(
  options: HelperOptions, use: (fish: Guestfish) => Promise<Result>,
): Promise<Result> {
  const { repository, point, signal, changesTo } = options;
  // Not /tmp, which may be in memory.
  const prefix = resolve(process.env['LIBGUESTFS_TMPDIR'] ?? '/var/tmp', 'novacron-files-');
  return whilePinned(options, () => withScratchFolder(prefix, async (folder) => {
    // The server ends when this socket is removed with the folder.
    const socketPath = join(folder, 'nbd');
    await repository.withSignal(signal).serve({ point, socketPath });
    // The cache would ignore a user's new `kvm` group for a day.
    const accelerator = options.accelerator ?? (await probeUncached({ signal })).accelerator;
    signal.throwIfAborted();
    const fish = new Guestfish(prepareLaunch(folder, socketPath, accelerator));
    const cancel = (): void => fish.abort(new CodedError('files/cancelled', point.spec.name));
    signal.addEventListener('abort', cancel);
    try {
      // Not in the helper's own folder, where it could replace them with links.
      const overlays = disksOf(point).map((disk, index) =>
        ({ disk, sizeBytes: point.disks[disk]!, path: join(folder, `overlay-${index}`) }));
      for (const one of overlays) await (changesTo ? addOverlay : addDisk)(fish, one, socketPath);
      await fish.call('run');
      const result = await use(fish);
      if (changesTo) await saveChanges(fish, overlays, changesTo);
      return result;
    } finally {
      signal.removeEventListener('abort', cancel);
      await fish.close();
    }
  }));
}
