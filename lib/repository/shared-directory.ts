/**
 * Permissions of a repository in a directory. Host runners write it as root, which NFS may map to
 * nobody; the control worker and the API server write it as users of one group. The directory has
 * that group and mode 2770, so everything created in it inherits the group, on any machine.
 */
import { execFile } from 'node:child_process';
import { existsSync, type Stats } from 'node:fs';
import { readdir, realpath, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { promisify } from 'node:util';

/** The same number on every machine, because NFS compares numbers. systemd leaves it unused. */
export const repositoryGroup = { name: 'novacron-repository', gid: 60_900 } as const;

export const sharedMode = 0o2770;
/** Begins the answer of novacron-directory@.service when it lacks permission. */
export const notOwnedCause = 'root does not own it';
/** The top level of both formats. An object that is being written has `#` and a number. */
const ownEntry = /^((novacron-repository|clock)(#\d+)?|keys|locks|probes|records|vms)$/;
/** What file systems and file servers put into any directory. */
const systemEntry = /^(lost\+found|\.zfs|\.snapshot|@eaDir|#recycle)$/;

export const isSystemEntry = (name: string): boolean => systemEntry.test(name);
export const isForeignEntry = (name: string): boolean =>
  !ownEntry.test(name) && !isSystemEntry(name);

export const isShared = (directory: Stats, gid: number): boolean =>
  directory.gid === gid && (directory.mode & 0o7777) === sharedMode;

/** A mount point on which nothing is mounted looks like any other empty directory. */
export async function rootFileSystemNotices(repository: string, url: string): Promise<string[]> {
  const directory = directoryOf(url);
  if (directory === null || (await stat(directory)).dev !== (await stat('/')).dev) return [];
  return [`${directory} is on the root file system, so it can fill that and is lost with this `
    + `machine. If it should be a mount, run \`novacron repository remove ${repository}\`, `
    + 'mount it, and add it again'];
}

const run = promisify(execFile);

/** The path in a `file:` URL, as novacron-replica reads it; null for an object store. */
export const directoryOf = (url: string): string | null =>
  /^file:\/\/(.*)$/s.exec(url)?.[1] ?? null;

/**
 * Wraps a program that writes in a repository. Root gives the group its files. Another user gives
 * them to everyone, if only the owner and the group can enter: a squashed root is that owner, but
 * is not in the group. The child looks at the mode, because a dead mount would block this process.
 */
export function withSharingUmask(program: string, url: string): [string, string[]] {
  const directory = directoryOf(url);
  // The container image has no shell.
  if (directory === null || !existsSync('/bin/sh') || !existsSync(program)) return [program, []];
  const umask = process.getuid?.() === 0 ? 'umask g=rwx'
    : '[ "$(stat -Lc %a -- "$1" </dev/null 2>&1)" != 2770 ] || umask 0';
  return ['/bin/sh', ['-c', `${umask}; exec "$0"`, program, directory]];
}

const findId = (database: string, name: string) => run('getent', [database, name])
  .then(({ stdout }) => Number(stdout.split(':')[2]), () => null);

/** A parent that the group cannot enter, or null. */
export async function findClosedParent(directory: string, gid: number): Promise<string | null> {
  for (let parent = dirname(directory); parent !== '/'; parent = dirname(parent)) {
    const { mode, gid: group } = await stat(parent);
    if ((mode & (group === gid ? 0o010 : 0o001)) === 0) return parent;
  }
  return null;
}

/** Why the directory must be left as it is, or would stay out of the group's reach. */
async function obstacleOf(directory: string, gid: number): Promise<string | null> {
  const foreign = (await readdir(directory)).find(isForeignEntry);
  if (foreign !== undefined && !isShared(await stat(directory), gid)) {
    return `it also holds ${foreign}; give the repository a directory of its own`;
  }
  if (/^(\/var)?\/tmp(\/|$)/.test(directory)) return 'they have their own /tmp and /var/tmp';
  if (/^\/(usr|boot|etc)\//.test(directory)) return 'they cannot write in /usr, /boot and /etc';
  const closed = await findClosedParent(directory, gid);
  return closed && `they cannot enter ${closed}`;
}

/** Gives the directory and its content to the group. Throws with the message of `find`. */
export async function giveToGroup(directory: string, gid: number): Promise<void> {
  // A squashed root may only choose, and set the setgid bit for, a group that it is in.
  const options = { gid, cwd: '/', env: { PATH: '/usr/bin:/bin' } };
  const content = (await readdir(directory))
    .filter((name) => ownEntry.test(name))
    .map((name) => `${directory}/${name}`);
  await run('chgrp', [String(gid), directory], options);
  await run('chmod', [sharedMode.toString(8), directory], options);
  if (content.length === 0) return;
  const each = (...command: string[]): string[] => ['-execdir', ...command, '{}', '+'];
  for (const step of [
    ['!', '-gid', String(gid), ...each('chgrp', '--no-dereference', String(gid))],
    ['-type', 'd', '!', '-perm', '-2070', ...each('chmod', 'g+rwxs')],
    ['-type', 'f', '!', '-perm', '-060', ...each('chmod', 'g+rw')],
  ]) await run('find', [...content, '-ignore_readdir_race', ...step], options);
}

/**
 * Lets the control worker and the API server use a repository in a directory. Returns a sentence
 * for the operator, or null if there is nothing to do on this machine.
 */
export async function shareRepository(url: string): Promise<string | null> {
  const path = directoryOf(url);
  if (path === null || process.getuid?.() !== 0) return null;
  const gid = await findId('group', repositoryGroup.name);
  if (gid === null) {
    // Without systemd all services run as root.
    return await findId('passwd', 'novacron-control') === null ? null
      : `Warning: the group ${repositoryGroup.name} is missing. Run \`novacron services restart\`, `
        + 'which creates it, and repeat this command.';
  }
  const directory = await realpath(path);
  const obstacle = await obstacleOf(directory, gid) ?? await giveToGroup(directory, gid).then(
    () => null, ({ stderr, message }: Error & { stderr?: string }) =>
      `${(stderr || message).split('\n')[0]}. If root does not own it, add a new subdirectory`);
  return obstacle === null
    ? `${directory} is open to its owner and the group ${repositoryGroup.name} only.`
    : `Warning: the control worker and the API server were not given ${directory}: ${obstacle}.`;
}
