/**
 * Gets the keys of encrypted VMs into their vaults. They come from the ledger. A VM with local
 * autonomy must boot without it, so its key is also sealed by the host's TPM, if there is one.
 */
import { existsSync } from 'node:fs';
import { readFile, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { LedgerKeeping } from '../../../contracts/ledger-group.ts';
import { isAutonomous } from '../../../contracts/runner.ts';
import { unclaimedFolder } from '../disk/vm-origin.ts';
import { writeDurably } from '../durable-file.ts';
import type { HypervisorConfig } from '../hypervisor-config.ts';
import { runProgram } from '../run-program.ts';
import { readSpec, vmPaths, type VmPaths } from '../vm-directory.ts';
import {
  isEncrypted, isLocked, openVault, vaultPaths, type VaultKey, type VaultPaths,
} from './vault.ts';

export type KeySource = LedgerKeeping['readVmKey'];

export const readKeyId = ({ keyId }: VaultPaths): Promise<string> => readFile(keyId, 'utf8');

export const sealedKeyPath = ({ directory }: VmPaths): string => join(directory, 'key.sealed');

export class VmKeys {
  readonly #config: HypervisorConfig;
  readonly #unlocking = new Map<VmName, Promise<void>>();
  /** VMs whose wait for the key is in the log. */
  readonly #waiting = new Set<VmName>();
  #source: KeySource | null = null;

  constructor(config: HypervisorConfig) {
    this.#config = config;
  }

  useSource(source: KeySource): void {
    this.#source = source;
  }

  /** Without `keyId`, the key for new files. Failures: vm/locked, ownership/unreachable. */
  async fetch(vm: VmName, keyId?: string): Promise<VaultKey> {
    if (this.#source === null) throw new CodedError('vm/locked', `nothing has the key of ${vm}`);
    return { ...await this.#source(vm, keyId), folder: this.#folderOf(vm) };
  }

  /** Checks that the key which another host would get opens the VM's files. Failures as `fetch`. */
  async requireCurrent(vm: VmName): Promise<void> {
    if ((await this.fetch(vm)).id === await readKeyId(this.#paths(vm))) return;
    throw new CodedError('vm/locked', `the files of ${vm} on ${this.#config.host} have another key `
      + 'than the ledger gives for it now; start it and migrate it live, which encrypts it again');
  }

  /** Gives root the key of files that were set aside as `VM.TIME`, and returns its path. */
  async unlockUnclaimed(name: string): Promise<string> {
    const paths = vaultPaths(join(unclaimedFolder(this.#config.vmsDirectory), name));
    if (!isEncrypted(paths)) {
      throw new CodedError('input/invalid', `${paths.directory} holds no encrypted VM`);
    }
    const { key } = await this.fetch(name.split('.')[0] as VmName, await readKeyId(paths));
    await openVault(paths, { key, folder: this.#folderOf(name) }, 0);
    return paths.key;
  }

  /** No effect on a VM that is not encrypted. Failures as `fetch`. */
  async unlock(vm: VmName): Promise<void> {
    if (!isLocked(this.#paths(vm))) return;
    const unlocking = this.#unlocking.get(vm)
      ?? this.#unlock(vm).finally(() => this.#unlocking.delete(vm));
    this.#unlocking.set(vm, unlocking);
    await unlocking;
  }

  async #unlock(vm: VmName): Promise<void> {
    const paths = this.#paths(vm);
    const unsealed = await this.#unseal(vm);
    const key = unsealed ?? await this.fetch(vm, await readKeyId(paths)).catch((error: unknown) => {
      if (!this.#waiting.has(vm)) {
        this.#config.logger.warn({ vm, error: String(error) }, 'the VM waits for its key');
      }
      this.#waiting.add(vm);
      throw error;
    });
    this.#waiting.delete(vm);
    // The TPM has refused it, as after a change of Secure Boot's settings. A start seals it again.
    if (unsealed === null) await rm(sealedKeyPath(paths), { force: true });
    // The directory's group is the VM's user.
    await openVault(paths, key, (await stat(paths.directory)).gid);
  }

  /** Prepares an unlocked VM with local autonomy for a boot without the ledger. Never fails. */
  async seal(vm: VmName): Promise<void> {
    const paths = this.#paths(vm);
    if (!isEncrypted(paths) || existsSync(sealedKeyPath(paths))) return;
    try {
      const spec = await readSpec(paths);
      if (spec === null || !isAutonomous(spec)) return;
      await writeDurably(sealedKeyPath(paths),
        await this.#askTpm(vm, ['--with-key=tpm2', '--tpm2-pcrs=7', 'encrypt', paths.key]));
    } catch (error) {
      this.#config.logger.warn({ vm, error: String(error) },
        'its key is not sealed, so after a reboot of this host the VM waits for the ledger');
    }
  }

  async #unseal(vm: VmName): Promise<Omit<VaultKey, 'id'> | null> {
    const path = sealedKeyPath(this.#paths(vm));
    if (!existsSync(path)) return null;
    try {
      return { key: await this.#askTpm(vm, ['decrypt', path]), folder: this.#folderOf(vm) };
    } catch (error) {
      if (!this.#waiting.has(vm)) {
        this.#config.logger.warn({ vm, error: String(error) }, 'the TPM does not release its key');
      }
      return null;
    }
  }

  async #askTpm(vm: VmName, words: readonly string[]): Promise<string> {
    const { tpmDevice = null } = this.#config;
    if (tpmDevice === null || (tpmDevice.startsWith('/') && !existsSync(tpmDevice))) {
      throw new CodedError('vm/locked', `${this.#config.host} has no TPM`);
    }
    return runProgram(
      ['systemd-creds', `--name=${vm}`, `--tpm2-device=${tpmDevice}`, ...words, '-'],
      { failure: 'vm/locked', failureText: 'systemd-creds' });
  }

  #paths(vm: VmName): VmPaths {
    return vmPaths(this.#config.vmsDirectory, vm);
  }

  #folderOf(name: string): string {
    return join(this.#config.memoryDirectory, '.vaults', name);
  }
}
