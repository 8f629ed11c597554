/**
 * The keys of encrypted VMs. Each is derived from the VM's name, its creation time and one secret
 * that only the ledger reads, so a backup of the ledger also has the keys of newer VMs.
 */
import { createHmac, hash, randomBytes } from 'node:crypto';
import { CodedError } from '../../../contracts/failures.ts';
import type { HostName, VmName } from '../../../contracts/identity.ts';
import { unknownKeyText, type VmKey } from '../../../contracts/ledger-group.ts';
import type { LedgerCore } from '../core.ts';
import { mayEncrypt, mayUnlock } from '../host-sight.ts';

const root = { of: 'vm-key-root', name: 'root' } as const;

/** The first request makes it. */
async function rootSecret(core: LedgerCore): Promise<Buffer> {
  const stored = () => core.state.records.get(root.of, root.name)?.value as string | undefined;
  if (stored() === undefined) {
    const value = randomBytes(32).toString('hex');
    await core.propose(
      [{ kind: 'set-record', ...root, value, ifVersion: 0 }], { role: 'ledger', name: 'ledger' });
  }
  const secret = stored();
  if (secret !== undefined) return Buffer.from(secret, 'hex');
  throw new CodedError('ownership/unreachable', 'the secret of VM keys is not stored yet');
}

/** Part of the stored format. */
export function deriveVmKey(secret: Buffer, vm: VmName, createdAtMs: number): VmKey {
  const key = createHmac('sha256', secret).update(`${vm}@${createdAtMs}`).digest('hex');
  const digest = createHmac('sha256', key).update('id').digest('hex').slice(0, 32);
  return { key, id: `${createdAtMs}-${digest}` };
}

/**
 * Files can outlive their entry, as when a VM is deleted without its host and then recovered. Their
 * `keyId` still finds their key, and a host without them cannot know it. Failure: vm/locked.
 */
export async function vmKeyFor(
  core: LedgerCore, host: HostName, vm: VmName, keyId?: string,
): Promise<VmKey> {
  const entry = core.state.vm(vm)?.entry;
  if (keyId === undefined && entry !== undefined && mayEncrypt(host, entry)) {
    return deriveVmKey(await rootSecret(core), vm, entry.createdAtMs ?? 0);
  }
  if (keyId === undefined || !mayUnlock(core.state, host, vm, Date.now())) {
    throw new CodedError('vm/locked', `${host} neither has ${vm} nor is its migration's target`);
  }
  const found = deriveVmKey(await rootSecret(core), vm, Number.parseFloat(keyId));
  // Comparing hashes keeps the time of the answer from revealing the id.
  if (hash('sha256', found.id) === hash('sha256', keyId)) return found;
  throw new CodedError('vm/locked', `the files of ${vm} on ${host} need ${unknownKeyText}; `
    + 'they were made under another one, or their file key-id is damaged');
}
