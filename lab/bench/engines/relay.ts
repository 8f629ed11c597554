/**
 * `novacron-relay` at both ends of a QEMU migration: the QEMUs migrate by unix sockets on their
 * hosts, the relays talk over the migration network (docs/guides/libvirt.md).
 */
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { nativeProgram } from '../../../lib/installation.ts';
import { createAuthority, issueCertificate } from '../../../lib/pki/certificates.ts';
import { requireBuilt } from '../../installed-files.ts';
import type { Lab } from '../../lab.ts';
import type { LabHost } from '../../network/plan.ts';

/** What both ends are. */
export const relayProgram = nativeProgram('relay');
/** First port on the target's migration address; each engine has one of its own. */
const firstPort = 4_600;

/** The way of one migration. */
export interface RelayedWay {
  /** Where the source's QEMU migrates to, and where the target's waits. */
  readonly sourceUri: string;
  readonly targetUri: string;
  readonly end: () => Promise<void>;
}

/** Configuration file with the credentials of a host; issued at the first call. */
async function credentialsOf(lab: Lab, host: LabHost): Promise<string> {
  const name = `relay-${host.name}`;
  const path = join(lab.directories.data, `${name}.json`);
  if (existsSync(path)) return path;
  const dir = join(lab.directories.data, 'relay-certificates');
  await mkdir(dir, { recursive: true });
  const nowMs = Date.now();
  await createAuthority({ dir, nowMs });
  const { certPath, keyPath, caPath } = await issueCertificate({
    dir, identity: { role: 'host', name: host.name }, addresses: [], nowMs });
  return lab.writeConfig(name, { tls: { certPath, keyPath, caPath } });
}

/** Starts both relays; the target's QEMU may begin to wait later. */
export async function openRelayedWay({ lab, source, target, index, environment }: {
  readonly lab: Lab;
  readonly source: LabHost;
  readonly target: LabHost;
  /** Distinguishes engines that live side by side; 0 to 9. */
  readonly index: number;
  /** Marks the processes as the engine's. */
  readonly environment: Readonly<Record<string, string>>;
}): Promise<RelayedWay> {
  requireBuilt(relayProgram);
  const endpoint = `${target.migrationAddress}:${firstPort + index}`;
  const socketOf = (end: string): string => join(lab.directories.runtime, `r${index}-${end}`);
  const start = async (
    end: 'source' | 'target', host: LabHost, words: readonly string[],
  ): ReturnType<Lab['start']> => await lab.start({
    name: `relay${index}-${end}`, namespace: host.namespace, ready: 'line', environment,
    command: [
      relayProgram, end, '--host', await credentialsOf(lab, host),
      '--socket', socketOf(end), '--json',
      ...words,
    ],
  });
  const incoming = await start('target', target, ['--from', source.name, '--listen', endpoint]);
  const outgoing = await start('source', source, ['--to', `${target.name}=${endpoint}`]);
  return {
    sourceUri: `unix:${socketOf('source')}`,
    targetUri: `unix:${socketOf('target')}`,
    // Each has ended by itself after a migration that ended.
    end: async () => { await Promise.all([incoming.kill(), outgoing.kill()]); },
  };
}
