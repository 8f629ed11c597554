/** What is left of a cluster: ledgers that still run, and what its hosts know. */
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { HostCopies, keepsCopies } from '../../../client/host-status/backup-copies.ts';
import type { Caller } from '../../../client/host-status/backup-copies.ts';
import { hostsAtOnce } from '../../../client/host-status/direct-reads.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { identityUri, type Identity } from '../../../contracts/identity.ts';
import { ledgerField, pathField, tlsField } from '../../../contracts/input/fields.ts';
import type { ControlMachines } from '../../../contracts/ledger/control-machines.ts';
import type { HostFacts } from '../../../contracts/runner.ts';
import { readMachineList } from '../../../lib/control-plane/machine-list.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { listCertificates } from '../../../lib/pki/certificates.ts';
import { fileIfLost } from '../../../lib/pki/record-gaps.ts';
import {
  mergeRevocations, openRevocationList, packRevocations, revokeCertificates,
} from '../../../lib/pki/revocation.ts';
import { connectTls } from '../../../lib/pki/tls.ts';
import type { ClusterSettings } from '../../../lib/rpc/authority-wire.ts';
import { addressText, credentialsDir, founderRoles } from '../config-files.ts';
import { configPath } from '../machine.ts';
import type { Layout } from '../machine.ts';

const connectMsMax = 5_000;

/** Two ledgers would each let a host run the same VM. */
export async function requireLedgerGone(
  { tls: material, revokedPath }: Caller, ledger: ClusterSettings['ledger'],
): Promise<void> {
  const revoked = openRevocationList({ path: revokedPath, caPath: material.caPath });
  const alive: string[] = [];
  await Promise.allSettled([ledger, ...ledger.others].map(async ({ address: host, port }) => {
    const socket = await connectTls(
      { host, port, material, revoked, expected: [{ role: 'ledger' }], timeoutMs: connectMsMax });
    socket.destroy();
    alive.push(addressText({ address: host, port }));
  }));
  if (alive.length === 0) return;
  throw new CodedError('backup/cluster-alive', `its ledger answers at ${alive.join(' and ')}`);
}

/** The same for the ledger that this host's runner uses, if it has one. */
export async function requireOwnLedgerGone(layout: Layout, unlessAt?: string): Promise<void> {
  const path = configPath(layout, 'host');
  if (!existsSync(path)) return;
  const schema = z.object({ ledger: ledgerField, tls: tlsField, revokedPath: pathField });
  const { ledger, ...caller } = readConfigFile({ path, schema });
  if (ledger.address === unlessAt) return;
  const listed = withListed(ledger, readMachineList(layout.etc));
  if (existsSync(caller.revokedPath)) await requireLedgerGone(caller, listed);
}

/** Any control machine may lead the ledger. */
export const withListed = (
  ledger: ClusterSettings['ledger'], list: ControlMachines | null,
): ClusterSettings['ledger'] => ({ ...ledger, others: [...ledger.others,
  ...(list?.machines ?? []).filter(({ address }) => address !== ledger.address)
    .map(({ address }) => ({ address, port: ledger.port }))] });

/** The identities that a control machine has under its own name, beside that of its host. */
export const controlIdentitiesOf = (name: string): Identity[] => founderRoles
  .flatMap((role) => (role === 'host' || role === 'api' ? [] : [{ role, name }]));

/** Revokes all certificates of those identities that have any. */
export async function revokeIssued(
  dir: string, identities: readonly Identity[], reason: string,
): Promise<void> {
  const issued =
    new Set((await listCertificates(dir)).map(({ identity }) => identityUri(identity)));
  for (const { role, name } of identities.filter((one) => issued.delete(identityUri(one)))) {
    const of = { identity: `${role}/${name}` };
    await revokeCertificates({ dir, of, reason, nowMs: Date.now() });
  }
}

/** The revocation lists of this machine, packed. They may be another cluster's. */
export const ownRevocations = (layout: Layout): string[] =>
  [credentialsDir(layout, 'host'), layout.state('authority')]
    .map((dir) => join(dir, 'revoked.json')).filter((path) => existsSync(path))
    .map((path) => packRevocations(readFileSync(path, 'utf8')));

/** Gives the authority in `dir` the hosts' revocations and certificates. Returns who answered. */
export async function learnFromHosts(
  dir: string, caller: Caller, hosts: readonly HostFacts[],
): Promise<string[]> {
  const [asked, heard] = [hosts.filter(keepsCopies), [] as string[]];
  for (let first = 0; first < asked.length; first += hostsAtOnce) {
    const answers = await Promise.all(asked.slice(first, first + hostsAtOnce).map((host) =>
      new HostCopies(caller, host, connectMsMax).credentials()
        .then((answer) => [{ ...answer, name: host.name }], () => [])));
    for (const { name, certPem, revoked } of answers.flat()) {
      try {
        await mergeRevocations({ dir, packed: revoked, nowMs: Date.now() });
        await fileIfLost(dir, new X509Certificate(certPem));
        heard.push(name);
      } catch {
        // One host's damaged files must not stop a restore; it is reported as not heard.
      }
    }
  }
  return heard;
}
