/** What the processes of a lab show to each other: an authority, and what it has issued. */
import { copyFileSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../contracts/failures.ts';
import type { Identity } from '../contracts/identity.ts';
import { createAuthority, issueCertificate } from '../lib/pki/certificates.ts';
import type { TlsMaterial } from '../lib/pki/certificates.ts';
import { createPayloadKeys } from '../lib/codec/payload-keys.ts';
import { createRevocationList } from '../lib/pki/revocation.ts';
import type { Lab } from './lab.ts';
import { storageAddress } from './network/plan.ts';
import { volumeServer } from './volumes.ts';

/** Name of the Temporal frontend in its certificate, for who reaches it by a forward. */
export const frontName = 'temporal.lab';

export interface LabCredentials {
  readonly directory: string;
  readonly revokedPath: string;
  readonly payloadKeysPath: string;
  readonly of: (identity: Identity) => TlsMaterial;
  /** A list of revoked certificates for a process that gets newer ones from the ledger. */
  readonly listFor: (process: string) => string;
}

/** `controls` and `ledgers`: names of those processes. */
export async function issueCredentials(
  lab: Lab, controls: readonly string[], ledgers: readonly string[],
): Promise<LabCredentials> {
  const directory = join(lab.directories.data, 'certificates');
  mkdirSync(directory, { recursive: true });
  const { controlAddress } = lab.plan;
  const nowMs = Date.now();
  await createAuthority({ dir: directory, nowMs });
  const revokedPath = await createRevocationList({ dir: directory, nowMs });
  const payloadKeysPath = join(directory, 'payload-keys.json');
  await createPayloadKeys(payloadKeysPath, nowMs);
  const wanted: [Identity, string[]][] = [
    [{ role: 'temporal', name: 'front' }, [controlAddress, frontName]],
    ...ledgers.map((name): [Identity, string[]] => [{ role: 'ledger', name }, [controlAddress]]),
    ...controls.map((name): [Identity, string[]] => [{ role: 'control', name }, [controlAddress]]),
    [{ role: 'volume', name: volumeServer.name }, [storageAddress]],
    [{ role: 'operator', name: 'lab' }, []],
    [{ role: 'lab', name: 'faults' }, []],
    ...lab.plan.hosts.map((host): [Identity, string[]] => [
      { role: 'host', name: host.name }, [host.managementAddress, host.migrationAddress]]),
  ];
  const materials = new Map<string, TlsMaterial>();
  for (const [identity, addresses] of wanted) {
    const { certPath, keyPath, caPath } = await issueCertificate(
      { dir: directory, identity, addresses, nowMs });
    materials.set(`${identity.role}/${identity.name}`, { certPath, keyPath, caPath });
  }
  const of = ({ role, name }: Identity): TlsMaterial => {
    const material = materials.get(`${role}/${name}`);
    if (material === undefined) throw new CodedError('internal', `${role}/${name} was not issued`);
    return material;
  };
  const listFor = (process: string): string => {
    const path = join(directory, `revoked-${process}.json`);
    copyFileSync(revokedPath, path);
    return path;
  };
  return { directory, revokedPath, payloadKeysPath, of, listFor };
}
