/**
 * Debian systems for benchmarks, made of the archive's packages and kept in .cache: one that a
 * guest holds in memory and serves from, and a disk before and after an upgrade of its packages.
 */
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { cacheDirectory } from '../../lib/installation.ts';
import { runCommand } from '../command.ts';
import type { Lab } from '../lab.ts';
import type { BenchEngine } from './engine.ts';
import { meetGuest } from './measure.ts';
import { oneOf } from './options.ts';
import { tell } from './surroundings.ts';

const patiently = { timeoutMs: 1_800_000 };
/** Where lab/guest/init waits for a system. */
const systemPort = 7071;
const server = ['nginx', 'redis-tools', 'python3', 'curl', 'git', 'openssh-server', 'systemd'];
const packagesOf = {
  server,
  builder: [...server, 'g++', 'clang', 'golang-go', 'cmake'],
} as const;
export type DebianKind = keyof typeof packagesOf;

/** Adds `--debian`. */
export const withDebian = (command: Command): Command => command.option('--debian <kind>',
  'guests hold a Debian system in memory, run its nginx and have keys in Redis: server fills '
  + '512 MiB, builder 1.5 of 2 GiB', oneOf(Object.keys(packagesOf)));

/** Makes a file or folder of the cache unless it is there. */
async function cached(name: string, make: (path: string) => Promise<unknown>): Promise<string> {
  const folder = join(cacheDirectory, 'debian');
  const [path, partial] = [join(folder, name), join(folder, `partial-${name}`)];
  if (existsSync(path)) return path;
  tell(`making ${path} of Debian's packages, once: some minutes`);
  mkdirSync(folder, { recursive: true });
  rmSync(partial, { recursive: true, force: true });
  await make(partial);
  renameSync(partial, path);
  return path;
}

/** The system as a tar file. */
export const debianArchive = (kind: DebianKind): Promise<string> =>
  cached(`${kind}.tar`, (path) => runCommand([
    'mmdebstrap', '--variant=apt', `--include=${packagesOf[kind].join(',')}`, 'bookworm', path,
  ], patiently));

/** Boots an engine's guest until it answers, and gives it the system if there is to be one. */
export async function bootGuest(
  engine: BenchEngine, { lab, address, debian }: {
    readonly lab: Lab; readonly address: string; readonly debian?: DebianKind | undefined;
  },
): Promise<void> {
  await engine.boot();
  await (await meetGuest(lab, address)).close();
  if (debian === undefined) return;
  const said = await runCommand([
    'ip', 'netns', 'exec', lab.plan.clientNamespace, 'bash', '-c',
    'truncate -s %64K "$1" && exec 3<>"$0" && { stat -c %s "$1"; cat "$1"; } >&3 && head -n 1 <&3',
    `/dev/tcp/${address}/${systemPort}`, await debianArchive(debian),
  ], patiently);
  if (said.trim() !== 'ready') {
    throw new CodedError('vm/start-failed', `--debian ${debian}: ${said}; give it more --memory`);
  }
}

/** Size of the disks of `upgradedDisks`. */
export const debianDiskBytes = 2 ** 30;
/** In a mount namespace of its own, so that nothing stays mounted. */
const upgradeScript = `set -e; cd "$0"; mkdir packages
echo 'Package: *\nPin: release l=Debian-Security\nPin-Priority: -1' >pin
mmdebstrap --variant=apt --include="$1" --setup-hook='cp pin "$1/etc/apt/preferences"' \\
  --customize-hook='rm "$1/etc/apt/preferences"; APT_CONFIG=$MMDEBSTRAP_APT_CONFIG \\
    apt-get -y --download-only -o "Dir::Cache::Archives=$PWD/packages" upgrade' bookworm tree
mke2fs -q -t ext4 -d tree before.raw "$2"; cp --sparse=always before.raw after.raw
rm -r tree; mkdir tree; mount -o loop after.raw tree
mount --bind packages tree/mnt; mount -t proc proc tree/proc
printf '#!/bin/sh\\nexit 101\\n' >tree/usr/sbin/policy-rc.d; chmod +x tree/usr/sbin/policy-rc.d
DEBIAN_FRONTEND=noninteractive chroot tree sh -c 'dpkg --force-depends -i /mnt/*.deb'
umount -R tree`;

/** Raw images of one ext4 disk: the last point release, and that with its security updates. */
export async function upgradedDisks(): Promise<Readonly<Record<'before' | 'after', string>>> {
  const packages = [...server, 'mariadb-server-core', 'nodejs', 'php-cli'].join(',');
  const folder = await cached('upgrade', (path) => {
    mkdirSync(path);
    return runCommand([
      'unshare', '--mount', 'sh', '-c', upgradeScript, path, packages, `${debianDiskBytes / 1024}k`,
    ], patiently);
  });
  return { before: join(folder, 'before.raw'), after: join(folder, 'after.raw') };
}
