/**
 * The vault of an encrypted VM: a folder in the host's memory with its key, and with what has to be
 * readable, such as its console log. `vault` and `run` in the VM's directory are links into it. A
 * reboot empties it, and the VM is locked until vm-keys.ts has its key again.
 */
import { createCipheriv, createDecipheriv, createHmac, randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { chmod, chown, mkdir, readFile, readlink, rm, statfs, symlink } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmKey } from '../../../contracts/ledger-group.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import { writeDurably } from '../durable-file.ts';

export interface VaultPaths {
  readonly directory: string;
  readonly runDirectory: string;
  readonly vault: string;
  /** In the vault: the passphrase of the VM's LUKS volumes, and swtpm's key. */
  readonly key: string;
  readonly tpmKey: string;
  /** Identifies the key. The VM's files are encrypted if this file exists. */
  readonly keyId: string;
  /** The cloud-init user data, which the stored spec then lacks. */
  readonly userData: string;
}

export const vaultPaths = (directory: string): VaultPaths => ({
  directory, runDirectory: join(directory, 'run'), vault: join(directory, 'vault'),
  key: join(directory, 'vault', 'key'), tpmKey: join(directory, 'vault', 'tpm-key'),
  keyId: join(directory, 'key-id'), userData: join(directory, 'user-data.encrypted'),
});

export interface VaultKey extends VmKey {
  /** The real path of the vault. */
  readonly folder: string;
}

const tmpfsMagic = 0x01021994;
const [nonceBytes, tagBytes] = [12, 16];

/** The labels are part of the stored format. */
export const subkey = (key: string, label: 'tpm' | 'user-data'): Buffer =>
  createHmac('sha256', key).update(label).digest();

export const isEncrypted = (paths: VaultPaths): boolean => existsSync(paths.keyId);
export const isLocked = (paths: VaultPaths): boolean =>
  isEncrypted(paths) && !existsSync(paths.key);

/** Undefined for a VM that is not encrypted. Failure: vm/locked. */
export function keyPathOf(paths: VaultPaths): string | undefined {
  if (!isEncrypted(paths)) return undefined;
  if (existsSync(paths.key)) return paths.key;
  throw new CodedError('vm/locked', `this host has no key for ${paths.directory}`);
}

/** Null for a VM that is not encrypted. Failure: vm/locked. */
export async function readKey(paths: VaultPaths): Promise<string | null> {
  const path = keyPathOf(paths);
  return path === undefined ? null : readFile(path, 'utf8');
}

/** Failure: host/files. */
export async function requireTmpfs(memoryDirectory: string): Promise<void> {
  if ((await statfs(memoryDirectory)).type === tmpfsMagic) return;
  throw new CodedError('host/files', `${memoryDirectory} is not a tmpfs, so the key and the memory `
    + 'of an encrypted VM would reach a disk; correct "memoryDir"');
}

/** Fills the vault and links it into the VM's directory. Idempotent. Failure: host/files. */
export async function openVault(
  paths: VaultPaths, { key, folder }: Omit<VaultKey, 'id'>, uid: number,
): Promise<void> {
  await mkdir(dirname(folder), { recursive: true });
  await chmod(dirname(folder), 0o711);
  await requireTmpfs(dirname(dirname(folder)));
  const run = basename(paths.runDirectory);
  const links = [[folder, paths.vault], [join(basename(paths.vault), run), paths.runDirectory]];
  for (const [target = '', path = ''] of links) {
    if (await readlink(path).catch(() => null) === target) continue;
    await rm(path, { force: true });
    await symlink(target, path);
  }
  const folders = [[folder, 0, 0o710], [join(folder, run), uid, 0o700]] as const;
  for (const [path, owner, mode] of folders) {
    await mkdir(path, { recursive: true, mode });
    await chown(path, owner, uid);
    await chmod(path, mode);
  }
  const readable = { mode: 0o440, uid: 0, gid: uid };
  await writeDurably(paths.tpmKey, subkey(key, 'tpm').toString('hex'), readable);
  await writeDurably(paths.key, key, readable);
}

/** Forgets the key. No effect on a VM that is not encrypted. */
export async function dropVault({ vault }: Pick<VaultPaths, 'vault'>): Promise<void> {
  const folder = await readlink(vault).catch(() => null);
  if (folder !== null) await rm(folder, { recursive: true, force: true });
}

const userDataOf = ({ boot, encrypted }: VmSpec): string | null =>
  (encrypted && boot.kind === 'disk' ? boot.cloudInitUserData : null);

const withUserData = (spec: VmSpec, cloudInitUserData: string): VmSpec =>
  (spec.boot.kind === 'disk' ? { ...spec, boot: { ...spec.boot, cloudInitUserData } } : spec);

/** The spec as a host may store it. The data is empty and not null, because the seed stays. */
export const withoutSecrets = (spec: VmSpec): VmSpec =>
  (userDataOf(spec) === null ? spec : withUserData(spec, ''));

/** Encrypts what `withoutSecrets` takes away. Failure: vm/locked. */
export async function storeSecrets(paths: VaultPaths, spec: VmSpec): Promise<void> {
  const [text, key] = [userDataOf(spec), await readKey(paths)];
  if (text === null || key === null) return;
  const nonce = randomBytes(nonceBytes);
  const cipher = createCipheriv('aes-256-gcm', subkey(key, 'user-data'), nonce);
  await writeDurably(paths.userData,
    Buffer.concat([nonce, cipher.update(text, 'utf8'), cipher.final(), cipher.getAuthTag()]));
}

/** Completes a stored spec, unless the VM is locked. */
export async function withSecrets(paths: VaultPaths, spec: VmSpec): Promise<VmSpec> {
  const key = userDataOf(spec) === null || isLocked(paths) ? null : await readKey(paths);
  if (key === null) return spec;
  try {
    const stored = await readFile(paths.userData);
    const cipher = createDecipheriv(
      'aes-256-gcm', subkey(key, 'user-data'), stored.subarray(0, nonceBytes));
    cipher.setAuthTag(stored.subarray(-tagBytes));
    const parts = [cipher.update(stored.subarray(nonceBytes, -tagBytes)), cipher.final()];
    return withUserData(spec, Buffer.concat(parts).toString());
  } catch (error) {
    throw new CodedError('host/files', `${paths.userData} is damaged: ${String(error)}`, error);
  }
}
